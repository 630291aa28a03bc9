//! Tests of watchers, with a node that has no consensus.

use std::time::Duration;

use amaters_cluster::kv::{Condition, Event, Slice, Write};
use amaters_cluster_core::LogIndex;
use bytes::Bytes;
use tokio::time::timeout;

use super::{ChangeBatch, Feed, KeyFilter, WatchError, Watcher};
use crate::resp::Backend as _;
use crate::resp::tests::FakeNode;

fn feed(node: &FakeNode) -> Feed {
    let (feed, passing_on) = Feed::new(node.clone());
    tokio::spawn(passing_on);
    feed
}

async fn set(node: &FakeNode, key: &str, value: &str) {
    let (key, value) = (Slice::new(key.as_bytes()), Slice::new(value.as_bytes()));
    let write = Write::Set { key, value, condition: Condition::Always, get: false };
    node.write(vec![write.encode()], None).await[0].as_ref().unwrap();
}

fn prefix(prefix: &'static str) -> KeyFilter {
    KeyFilter { prefixes: vec![Bytes::from_static(prefix.as_bytes())], ..KeyFilter::default() }
}

/// Waits for the expected number of changes, and returns their keys and values.
async fn next(watcher: &mut Watcher, count: usize) -> Vec<String> {
    let mut came = Vec::new();
    while came.len() < count {
        let changes =
            timeout(Duration::from_secs(60), watcher.next()).await.expect("a change should have come").unwrap();
        came.extend(changes.list.into_iter().map(|change| {
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            format!("{}={}", text(&change.key), change.value.as_ref().map(text).unwrap_or_default())
        }));
    }
    came
}

#[tokio::test]
async fn each_watcher_gets_the_changes_of_its_keys_only() {
    let node = FakeNode::default();
    let feed = feed(&node);
    set(&node, "a", "0").await;
    let key = KeyFilter { keys: vec!["a".into()], prefixes: vec!["b:".into(), "b:1".into()] };
    let mut some = feed.watch(key, None).await.unwrap();
    let mut all = feed.watch(prefix(""), None).await.unwrap();
    for (key, value) in [("a", "1"), ("b", "2"), ("b:1", "3"), ("ab", "4"), ("a", "5")] {
        set(&node, key, value).await;
    }
    assert_eq!(next(&mut some, 3).await, ["a=1", "b:1=3", "a=5"]);
    assert_eq!(next(&mut all, 5).await, ["a=1", "b=2", "b:1=3", "ab=4", "a=5"]);
    node.write(vec![Write::FlushAll.encode()], None).await;
    assert_eq!(some.next().await.unwrap().list[0].event, Event::FlushAll, "it concerns everybody");
}

#[tokio::test]
async fn a_watcher_resumes_without_loss_or_gets_an_error() {
    let node = FakeNode::default();
    let feed = feed(&node);
    let mut first = feed.watch(prefix("a"), None).await.unwrap();
    set(&node, "a", "1").await;
    next(&mut first, 1).await;
    let since = first.known();
    drop(first);
    set(&node, "a", "2").await;
    set(&node, "b", "3").await;
    let mut back = feed.watch(prefix("a"), Some(since)).await.unwrap();
    set(&node, "a", "4").await;
    assert_eq!(next(&mut back, 2).await, ["a=2", "a=4"]);

    let ahead = feed.watch(prefix("a"), Some(LogIndex(1000))).await.unwrap_err();
    assert!(matches!(ahead, WatchError::Ahead { since: LogIndex(1000), last: LogIndex(4) }), "{ahead:?}");
    for number in 0..=amaters_cluster::kv::MAX_CHANGES {
        set(&node, "c", &number.to_string()).await;
    }
    let missed = feed.watch(prefix("a"), Some(since)).await.unwrap_err();
    assert!(matches!(missed, WatchError::Missed { .. }), "{missed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_watcher_reads_missed_changes_from_the_state_machine() {
    let node = FakeNode::default();
    let feed = feed(&node);
    let mut slow = feed.watch(prefix(""), None).await.unwrap();
    let mut quick = feed.watch(prefix(""), None).await.unwrap();
    for number in 0..1000 {
        set(&node, "n", &number.to_string()).await;
        next(&mut quick, 1).await;
    }
    set(&node, "long", &"x".repeat(1 << 18)).await;
    let expected: Vec<_> = (0..1000).map(|number| format!("n={number}")).collect();
    assert_eq!(next(&mut slow, 1001).await[..1000], expected);
    let ChangeBatch { list, up_to, .. } = slow.now().await.unwrap();
    assert!(list.is_empty() && up_to == LogIndex(1001), "{up_to}");
}

/// A burst of writes costs one query for any number of watchers.
#[tokio::test]
async fn watchers_add_no_load_per_write() {
    let node = FakeNode::default();
    let feed = feed(&node);
    let mut watchers = Vec::new();
    for _ in 0..100 {
        watchers.push(feed.watch(prefix("a"), None).await.unwrap());
    }
    let queries = |node: &FakeNode| node.runs.lock().unwrap().iter().filter(|(kind, _)| *kind == 'l').count();
    let before = queries(&node);
    for number in 0..50 {
        set(&node, "a", &number.to_string()).await;
    }
    for watcher in &mut watchers {
        assert_eq!(next(watcher, 50).await.len(), 50);
    }
    assert!(queries(&node) - before <= 50, "{} queries", queries(&node) - before);
}
