//! Watching keys with real processes: no change is missed when nodes fail.

use redis::Commands as _;
use ukehi::client::{ClientError, Watch};
use ukehi_harness::process::{PATIENCE, Processes, wait_until};

/// One client watches while another writes, and each node in turn is killed and restarted.
#[test]
fn a_watcher_receives_every_change_once_and_in_order() {
    let mut cluster = Processes::start(3);
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.client).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there are threads");
    let open = Watch::open(nodes, &[b"PREFIX", b"job:"], None, 2 * PATIENCE);
    let mut watch = runtime.block_on(open).expect("the cluster is well");
    let watching = std::thread::spawn(move || {
        let mut seen = Vec::new();
        while seen.last() != Some(&"end".to_owned()) {
            let change = runtime.block_on(watch.next()).expect("there is always a node that answers");
            seen.push(String::from_utf8(change.value.expect("all are set").to_vec()).expect("a number"));
        }
        seen
    });
    let mut expected = Vec::new();
    for id in 1..=3 {
        cluster.kill(id);
        let other = cluster.node(id % 3 + 1).address();
        for _ in 0..20 {
            let number = expected.len().to_string();
            // A write without an answer may have been carried out, and is then reported as a change
            // too.
            let set = || other.try_connect()?.set::<_, _, ()>(format!("job:{number}"), &number).ok();
            wait_until("a write is acknowledged", set);
            expected.push(number);
        }
        cluster.restart(id);
        cluster.ready(id);
    }
    cluster.node(1).connect().set::<_, _, ()>("job:end", "end").expect("the cluster is well");
    expected.push("end".to_owned());
    let mut seen = watching.join().expect("the watcher has seen the end");
    seen.dedup();
    assert_eq!(seen, expected);
}

/// A position may belong to another cluster, or be older than the nodes' history. Then changes
/// could be missed.
#[test]
fn a_position_without_history_is_refused() {
    let cluster = Processes::start(1);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there are threads");
    let missed = runtime.block_on(async {
        let mut watch = Watch::open(vec![cluster.node(1).client], &[], Some(1 << 40), PATIENCE).await?;
        watch.next().await
    });
    assert!(matches!(missed, Err(ClientError::Missed(_))), "{missed:?}");
}
