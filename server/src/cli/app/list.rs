//! `ukehi app list`.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use bytesize::ByteSize;
use comfy_table::{Table, presets};
use ukehi_apps::{AppView, VersionView};

use super::admin_ports::AdminPorts;

pub(super) fn run(cluster: &AdminPorts, json: bool) -> Result<()> {
    let view = cluster.apps()?;
    if json {
        println!("{}", serde_json::to_string_pretty(&view)?);
        return Ok(());
    }
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["app", "route", "version", "kept", "commits", "size", "sha256", "deployed"]);
    table.add_rows(view.apps.iter().filter_map(|app| Some(row(app, app.active.as_ref()?))));
    if table.is_empty() {
        println!("no app is deployed: see `ukehi app deploy --help`");
    } else {
        println!("{table}");
    }
    if !view.served {
        println!("no running node serves apps: start {}", nodes(&view.down));
    }
    for (app, change) in view.apps.iter().filter_map(|app| Some((app, app.change.as_ref()?))) {
        let name = &app.name;
        match &change.error {
            Some(error) if app.active.is_none() => {
                println!("{name} was rejected by {error}. `ukehi app remove {name}` removes this line");
            }
            Some(error) => println!("{name}: the last change was rejected by {error}"),
            None if !change.switched => println!("{name}: a change waits for {}", nodes(&change.awaited)),
            None => {}
        }
    }
    Ok(())
}

fn row(app: &AppView, active: &VersionView) -> [String; 8] {
    [
        app.name.clone(),
        active.settings.route.clone(),
        active.number.to_string(),
        joined(&app.versions),
        if active.settings.single_operations { "operations" } else { "requests" }.to_owned(),
        ByteSize(active.bytes).to_string(),
        active.sha256.chars().take(12).collect(),
        humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(active.deployed_at)).to_string(),
    ]
}

/// Names nodes: `node 1, 3`.
pub(super) fn nodes(ids: &[u64]) -> String {
    if ids.is_empty() { "a node with --http".to_owned() } else { format!("node {}", joined(ids)) }
}

fn joined(numbers: &[u64]) -> String {
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}
