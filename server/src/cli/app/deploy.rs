//! `ukehi app deploy` and `ukehi app rollback`.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use serde_json::{Value, json};
use ukehi_apps::{Accepted, CHUNK_BYTES, Deployment, Settings, sha256};

use super::admin_ports::AdminPorts;
use super::list::nodes;
use super::settings::NewApp;
use crate::cli::Advice;
use crate::cli::wait_notice::with_wait_notice;

/// Interval at which the progress of a change is requested.
const POLL: Duration = Duration::from_millis(50);

/// Time after which the command says which nodes it waits for, and again after each such time.
const NOTICE: Duration = Duration::from_secs(5);

pub(super) fn deploy(cluster: &AdminPorts, app: NewApp) -> Result<()> {
    let NewApp { name, component, settings } = app;
    let before = cluster.apps()?.apps.into_iter().find(|app| app.name == name).and_then(|app| app.active);
    with_wait_notice("the upload", || component.chunks(CHUNK_BYTES).try_for_each(|chunk| cluster.upload(chunk)))?;
    let notes = before.map(|before| dropped(&before.settings, &settings)).unwrap_or_default();
    let chunks = component.chunks(CHUNK_BYTES).map(sha256).collect();
    let deployment = Deployment { sha256: sha256(&component), chunks, settings };
    await_switch(cluster, &name, &cluster.order(&format!("apps/{name}/deploy"), &deployment)?)?;
    if !notes.is_empty() {
        eprintln!("warning: a version inherits no settings, so this one lacks {}", notes.join(", "));
    }
    Ok(())
}

pub(super) fn roll_back(cluster: &AdminPorts, name: &str, to: Option<u64>) -> Result<()> {
    await_switch(cluster, name, &cluster.order(&format!("apps/{name}/rollback"), &json!({ "to": to }))?)
}

/// The settings of the last version that the new one does not have.
fn dropped(old: &Settings, new: &Settings) -> Vec<String> {
    let mut notes: Vec<_> = (old.route != new.route).then(|| format!("the route {}", old.route)).into_iter().collect();
    let values = old.config.keys().chain(old.secrets.keys());
    let values = values.filter(|name| !new.config.contains_key(*name) && !new.secrets.contains_key(*name));
    notes.extend(values.map(|name| format!("the value {name:?}")));
    let buckets = old.buckets.keys().chain(old.read_only_buckets.keys());
    let buckets = buckets.filter(|name| !new.buckets.contains_key(*name) && !new.read_only_buckets.contains_key(*name));
    notes.extend(buckets.map(|name| format!("the bucket {name:?}")));
    let hosts = old.outgoing_hosts.iter().filter(|host| !new.outgoing_hosts.contains(host));
    notes.extend(hosts.map(|host| format!("the outgoing host {host}")));
    notes.extend(back_to_default(old, new).iter().map(|name| format!("the setting {name}")));
    notes
}

/// The names of the switches and limits that the last version had changed, and the new one has not.
fn back_to_default(old: &Settings, new: &Settings) -> Vec<String> {
    let [old, new, default] = [old, new, &Settings::default()].map(|settings| json!(settings));
    let is_dropped = |(name, value): &(&String, &Value)| {
        !value.is_array() && !value.is_object() && old[name.as_str()] != **value && new[name.as_str()] == **value
    };
    default.as_object().into_iter().flatten().filter(is_dropped).map(|(name, _)| name.clone()).collect()
}

/// Waits until all nodes that run serve the version.
fn await_switch(cluster: &AdminPorts, name: &str, accepted: &Accepted) -> Result<()> {
    let mut noticed = Instant::now();
    loop {
        let view = cluster.apps().map_err(|error| error.context(Advice("the nodes go on: see `ukehi app list`")))?;
        let app = view.apps.iter().find(|app| app.name == name);
        let Some(change) = app.and_then(|app| app.change.as_ref()).filter(|change| change.id == accepted.change) else {
            bail!("another command has changed {name} in the meantime: see `ukehi app list`");
        };
        if let Some(error) = &change.error {
            let outcome = if app.is_some_and(|app| app.active.is_some()) { "is unchanged" } else { "is not deployed" };
            return Err(anyhow!("{error}").context(format!("{name} {outcome}")));
        }
        if let Some(active) = app.and_then(|app| app.active.as_ref())
            && change.switched
            && change.awaited.is_empty()
        {
            println!("{name}: version {} serves {}", active.number, active.settings.route);
            if !view.down.is_empty() {
                println!("not running, and switching after a restart: {}", nodes(&view.down));
            }
            return Ok(());
        }
        if noticed.elapsed() > NOTICE {
            noticed = Instant::now();
            eprintln!("waiting for {} to compile version {}", nodes(&change.awaited), accepted.version);
        }
        sleep(POLL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_switches_limits_and_hosts_are_named_and_changed_ones_are_not() {
        let plain = Settings { route: "/shop".to_owned(), ..Settings::default() };
        let outgoing_hosts = vec!["example.com".to_owned()];
        let old = Settings { strip_route: true, concurrency: 5, memory: 1 << 20, outgoing_hosts, ..plain.clone() };
        let mut notes = dropped(&old, &Settings { concurrency: 6, ..plain });
        notes.sort();
        assert_eq!(notes, ["the outgoing host example.com", "the setting memory", "the setting strip-route"]);
    }
}
