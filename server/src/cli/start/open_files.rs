//! The limit of open files. Terminals and services often have a low one that a process may raise.

/// Files and sockets that a node uses besides its clients' connections: those of other nodes,
/// operators and clients that have yet to log in, the journal and snapshots.
const OTHERS: u64 = 2048;

/// Raises the limit for this number of clients at each of `ports`. Returns the number for which
/// there is room.
#[cfg(unix)]
pub(super) fn limit_clients(max_clients: usize, ports: usize) -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = ((max_clients * ports) as u64).saturating_add(OTHERS);
    let Some(current) = current.filter(|current| *current < wanted) else { return max_clients };
    let raised = maximum.map_or(wanted, |maximum| wanted.min(maximum));
    // Some systems have a lower maximum than they report, so common limits are tried as well.
    let raise = |limit: &u64| setrlimit(Resource::Nofile, Rlimit { current: Some(*limit), maximum }).is_ok();
    let limit = [raised, 10_240, 4096].into_iter().filter(|limit| *limit > current).find(raise).unwrap_or(current);
    let clients = clients_within(limit, max_clients * ports).div_ceil(ports);
    if clients < max_clients {
        tracing::warn!(
            "at most {clients} clients can connect instead of {max_clients}, since the process may open {limit} files. \
             Raise the limit (`ulimit -n`, or LimitNOFILE= of a systemd unit), or set --max-clients {clients}"
        );
    }
    clients
}

/// The number of clients that the limit allows. [`OTHERS`] files are reserved for other uses, but
/// at most half of the limit.
#[cfg(unix)]
fn clients_within(limit: u64, max_clients: usize) -> usize {
    let left = limit - OTHERS.min(limit / 2);
    usize::try_from(left).unwrap_or(usize::MAX).clamp(1, max_clients)
}

/// Other systems have no such limit.
#[cfg(not(unix))]
pub(super) fn limit_clients(max_clients: usize, _ports: usize) -> usize {
    max_clients
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_files_for_the_rest_of_the_node() {
        assert_eq!(clients_within(20_000, 10_000), 10_000);
        assert_eq!(clients_within(4096, 10_000), 2048);
        assert_eq!(clients_within(1024, 10_000), 512);
        assert_eq!(clients_within(1, 10_000), 1);
    }
}
