//! `ukehi app logs`: the lines of all nodes, in the order of their times.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write as _};
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use ukehi_apps::{Error, LogLine, LogPage};

use super::admin_ports::{AdminPorts, Unavailable};
use crate::cli::nodes::{ask_all, statuses};

/// Interval at which new lines are requested.
const POLL: Duration = Duration::from_millis(250);

/// Interval at which the command looks for nodes that have started.
const SEARCH: Duration = Duration::from_secs(5);

pub(super) fn run(cluster: &AdminPorts, name: &str, follows: bool) -> Result<()> {
    let mut unchecked = match cluster.apps() {
        Ok(view) if view.apps.iter().any(|app| app.name == name) => None,
        Ok(_) => return Err(Error::NoSuchApp(name.to_owned()).into()),
        // Logs are local to each node, so they can be read without a majority.
        Err(error) if error.is::<Unavailable>() => Some(error),
        Err(error) => return Err(error),
    };
    cluster.silent.iter().for_each(|node| eprintln!("warning: the lines of a node are missing: {node}"));
    let (mut nodes, mut searched) = (running_nodes(cluster), Instant::now());
    let mut positions = BTreeMap::new();
    loop {
        let mut lines = Vec::new();
        for (id, address) in &nodes {
            let position = positions.get(id).copied().unwrap_or(0);
            if let Some(page) = cluster.get_at::<LogPage>(address, &format!("apps/{name}/logs?since={position}"))? {
                positions.insert(*id, page.next);
                lines.extend(page.lines.into_iter().map(|line| (*id, line)));
            }
        }
        match unchecked.take() {
            Some(error) if positions.is_empty() => return Err(error), // no node has logs, either
            Some(error) => eprintln!("warning: the app's name can't be checked: {error}"),
            None => {}
        }
        lines.sort_by_key(|(_, line)| line.at);
        match lines.iter().try_for_each(|(id, line)| print(*id, line)) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()), // as after `| head`
            printed => printed?,
        }
        if !follows {
            return Ok(());
        }
        sleep(POLL);
        if searched.elapsed() > SEARCH {
            (nodes, searched) = (running_nodes(cluster), Instant::now());
        }
    }
}

fn running_nodes(cluster: &AdminPorts) -> BTreeMap<u64, String> {
    statuses(&ask_all(&cluster.addresses)).map(|(address, status)| (status.id, address.to_owned())).collect()
}

fn print(id: u64, LogLine { at, source, text }: &LogLine) -> io::Result<()> {
    let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(*at));
    writeln!(io::stdout(), "{time} node {id} [{source}] {text}")
}
