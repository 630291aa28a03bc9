//! Clients that write to real nodes in spite of faults, and record what was acknowledged.
//!
//! Each writer increments keys of its own. A write without an answer may take effect at any time,
//! even after later ones, so its key is no longer used, and another one replaces it. At the end,
//! each key must have the last acknowledged value, or the single one that was requested after it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::process::{Process, wait_for, wait_until};

/// The time limit for a connection or a reply, after which a writer switches to another node.
const PATIENCE: Duration = Duration::from_secs(3);

/// The pause after a refused request.
const PAUSE: Duration = Duration::from_millis(5);

/// One in this many requests reads the writer's own keys.
const READ_EVERY: u64 = 16;

/// Keys per request when reading back.
const BATCH: usize = 64;

/// Running writers.
pub struct RunningWriters {
    shared: Arc<WriterState>,
    writers: Vec<JoinHandle<ExpectedValues>>,
}

/// The number of writers and keys, and the size of values.
#[derive(Clone, Copy, Debug)]
pub struct LoadSize {
    /// The number of clients, each with its own thread.
    pub writers: usize,
    /// The number of keys per client.
    pub keys: usize,
    /// The minimum size of a value in bytes.
    pub value: usize,
}

#[derive(Default)]
struct WriterState {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    reads: AtomicU64,
    /// The pause after each request.
    pace: Duration,
}

/// The expected values of all keys.
#[derive(Debug, Default)]
pub struct ExpectedValues {
    keys: BTreeMap<String, ExpectedValue>,
    /// Reads that did not return the last acknowledged write.
    wrong_reads: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ExpectedValue {
    acknowledged: u64,
    /// The last requested value: the acknowledged one, or one more.
    asked: u64,
}

impl ExpectedValue {
    fn allows(self, got: Option<u64>) -> bool {
        got.is_some_and(|got| got == self.acknowledged || got == self.asked)
    }
}

impl RunningWriters {
    /// Starts writers, spread over the nodes. Each one switches to the next node if its own doesn't
    /// answer.
    pub fn start(nodes: &[Process], size: LoadSize) -> Self {
        Self::start_paced(nodes, size, Duration::ZERO)
    }

    /// Like [`RunningWriters::start`], with a pause after each request, for tests that mostly wait.
    pub fn start_paced(nodes: &[Process], size: LoadSize, pace: Duration) -> Self {
        let shared = Arc::new(WriterState { pace, ..WriterState::default() });
        let writer = |number| {
            let nodes = nodes.iter().map(Process::address).collect();
            let writer = Writer {
                number,
                nodes,
                size,
                shared: Arc::clone(&shared),
                book: ExpectedValues::default(),
                current: vec![0; size.keys],
            };
            thread::spawn(move || writer.run())
        };
        let writers = (0..size.writers).map(writer).collect();
        Self { shared, writers }
    }

    /// The number of acknowledged writes so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for `more` further acknowledged writes.
    pub fn let_them_write(&self, more: u64) {
        let goal = self.acknowledged() + more;
        wait_until("the writers get on", || (self.acknowledged() >= goal).then_some(()));
    }

    /// The number of answered reads so far.
    pub fn reads(&self) -> u64 {
        self.shared.reads.load(Ordering::Relaxed)
    }

    /// Stops the writers, and returns the expected values.
    pub fn stop(mut self) -> ExpectedValues {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut all = ExpectedValues::default();
        for writer in self.writers.drain(..) {
            let book = writer.join().expect("a writer ends");
            all.keys.extend(book.keys);
            all.wrong_reads.extend(book.wrong_reads);
        }
        all
    }
}

/// The writers of a test that has failed must not burden the others.
impl Drop for RunningWriters {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

/// Writes until `is_enough` holds, in the cheapest way to make nodes drop entries: they keep 10,000
/// before their last snapshot, whatever their size.
pub fn write_many_entries(node: &Process, what: &str, is_enough: impl Fn() -> bool) {
    let (mut client, mut writes) = (node.connect(), redis::pipe());
    (0..500).for_each(|_| _ = writes.cmd("SET").arg("filler").arg(1).ignore());
    wait_for(10 * crate::process::PATIENCE, what, || {
        // A write that fails is as good as none.
        let _ = writes.exec(&mut client);
        is_enough().then_some(())
    });
}

impl ExpectedValues {
    /// The number of keys.
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// Reads all keys from a node. Returns a message for each key with neither its last
    /// acknowledged nor its last requested value, and for each earlier wrong read.
    pub fn lost_at(&self, node: &Process) -> Vec<String> {
        let mut connection = node.connect();
        let mut lost = self.wrong_reads.clone();
        let keys: Vec<_> = self.keys.iter().collect();
        for batch in keys.chunks(BATCH) {
            let names: Vec<_> = batch.iter().map(|(key, _)| key.as_str()).collect();
            let values: Vec<Option<String>> =
                redis::cmd("MGET").arg(names).query(&mut connection).expect("the node answers a read");
            for ((key, known), value) in batch.iter().zip(values) {
                let got = value.as_deref().map_or(Some(0), |value| count_in(value, key));
                if !known.allows(got) {
                    lost.push(format!("{key} is {got:?} at node {}, expected {known:?}", node.id));
                }
            }
        }
        lost
    }
}

struct Writer {
    number: usize,
    nodes: Vec<Process>,
    size: LoadSize,
    shared: Arc<WriterState>,
    book: ExpectedValues,
    /// How many times each key was replaced.
    current: Vec<u64>,
}

impl Writer {
    fn run(mut self) -> ExpectedValues {
        for turn in (0..self.nodes.len()).cycle().skip(self.number) {
            if self.shared.stop.load(Ordering::Relaxed) {
                break;
            }
            // After any error, the writer tries another node.
            let _ = self.write_at(turn);
            thread::sleep(PAUSE);
        }
        self.book
    }

    fn write_at(&mut self, turn: usize) -> redis::RedisResult<()> {
        let client = redis::Client::open(format!("redis://{}", self.nodes[turn].client))?;
        let mut connection = client.get_connection_with_timeout(PATIENCE)?;
        connection.set_read_timeout(Some(PATIENCE))?;
        connection.set_write_timeout(Some(PATIENCE))?;
        for request in 0.. {
            if self.shared.stop.load(Ordering::Relaxed) {
                break;
            }
            let slot = fastrand::usize(..self.size.keys);
            let key = format!("soak:{}:{slot}:{}", self.number, self.current[slot]);
            if request % READ_EVERY == 0 {
                self.read(&mut connection, &key)?;
            } else {
                self.write(&mut connection, &key, slot)?;
            }
            thread::sleep(self.shared.pace);
        }
        Ok(())
    }

    fn write(&mut self, connection: &mut redis::Connection, key: &str, slot: usize) -> redis::RedisResult<()> {
        let known = self.book.keys.entry(key.to_owned()).or_default();
        let next = known.acknowledged + 1;
        let value = format!("{next}:{key}:{:x<1$}", "", self.size.value);
        match redis::cmd("SET").arg(key).arg(value).exec(connection) {
            Ok(()) => {
                *known = ExpectedValue { acknowledged: next, asked: next };
                self.shared.acknowledged.fetch_add(1, Ordering::Relaxed);
                Ok(())
            }
            // The write was not carried out.
            Err(error) if matches!(error.code(), Some("CLUSTERDOWN" | "TRYAGAIN")) => Err(error),
            Err(error) => {
                known.asked = next;
                self.current[slot] += 1;
                Err(error)
            }
        }
    }

    fn read(&mut self, connection: &mut redis::Connection, key: &str) -> redis::RedisResult<()> {
        let value: Option<String> = redis::cmd("GET").arg(key).query(connection)?;
        let known = self.book.keys.get(key).copied().unwrap_or_default();
        let got = value.as_deref().map_or(Some(0), |value| count_in(value, key));
        if got != Some(known.acknowledged) {
            self.book.wrong_reads.push(format!("{key} was read as {got:?}, expected {}", known.acknowledged));
        }
        self.shared.reads.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// The count in a value, if it belongs to this key.
fn count_in(value: &str, key: &str) -> Option<u64> {
    let (count, rest) = value.split_once(':')?;
    rest.strip_prefix(key)?.strip_prefix(':').filter(|rest| rest.bytes().all(|byte| byte == b'x'))?;
    count.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_other_keys_are_ignored() {
        assert_eq!(count_in("7:soak:1:2:0:xxx", "soak:1:2:0"), Some(7));
        assert_eq!(count_in("7:soak:1:2:0:xxx", "soak:1:3:0"), None);
        assert_eq!(count_in("7:soak:1:2:0:xyx", "soak:1:2:0"), None);
    }

    #[test]
    fn a_key_must_have_its_last_acknowledged_or_requested_value() {
        let known = ExpectedValue { acknowledged: 7, asked: 8 };
        let allowed: Vec<u64> = (0..20).filter(|got| known.allows(Some(*got))).collect();
        assert_eq!(allowed, [7, 8]);
        assert!(!known.allows(None), "a value that is none of the key's");
    }
}
