mod guest_limits;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use amaters_cluster_core::{Effect, NodeId, Ticket, Timestamp, Token};

use super::super::accelerator::strings;
use super::super::{Clock, SandboxLimits, SystemClock};
use super::*;

/// Completes storage operations at once, and records other effects.
#[derive(Default)]
struct RecordingDriver {
    persisted: Option<Ticket>,
    applied: Vec<Vec<u8>>,
    served: Vec<Token>,
    /// The number of epochs that pass in each `apply`.
    slowness: u64,
}

impl Driver for RecordingDriver {
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        match effect {
            Effect::Persist { ticket, .. } => self.persisted = Some(ticket),
            Effect::Apply { commands } => {
                pass_epochs(self.slowness);
                self.applied.extend(commands.iter().map(|it| it.command.to_vec()));
            }
            Effect::ServeReads { tokens } => self.served.extend(tokens),
            _ => {}
        }
        Vec::new()
    }
}

/// Held by the tests that let epochs pass or have a short deadline, because all share one engine.
static EPOCHS: Mutex<()> = Mutex::new(());

fn pass_epochs(count: u64) {
    (0..count).for_each(|_| Sandbox::shared().component.engine().increment_epoch());
}

/// The default limits, with a deadline that no test reaches.
fn patient() -> SandboxLimits {
    Sandbox::shared().limits
}

fn engine(limits: SandboxLimits, ambient: ClockAndRandom) -> WasmEngine<RecordingDriver> {
    let sandbox = Sandbox { limits, ..Sandbox::shared() };
    WasmEngine::new(&sandbox, &Config::new(NodeId(1), vec![NodeId(1)]), RecordingDriver::default(), ambient)
        .expect("it is set up")
}

fn proposal(token: u64, command: Vec<u8>) -> Input {
    Input::Propose { token: Token(token), command: command.into(), session: None }
}

/// Runs turns until the only voter has elected itself and `done` returns true.
fn settle(engine: &mut WasmEngine<RecordingDriver>, mut inputs: Vec<Input>, done: impl Fn(&RecordingDriver) -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !done(engine.driver()) {
        assert!(Instant::now() < end, "nothing came of it in 60 s: {:?}", engine.status());
        inputs.extend(engine.driver().persisted.take().map(|ticket| Input::Persisted { ticket }));
        engine.turn(std::mem::take(&mut inputs)).expect("a turn");
    }
}

#[test]
fn a_sandboxed_node_applies_commands_and_serves_reads() {
    let mut engine = engine(patient(), ClockAndRandom::system());
    engine.start().expect("it starts");
    let proposals = vec![proposal(7, b"x=1".to_vec())];
    settle(&mut engine, proposals, |driver| driver.applied == [b"x=1"]);
    settle(&mut engine, vec![Input::Read { token: Token(8) }], |driver| driver.served == [Token(8)]);
    let status = engine.status().expect("a status");
    assert_eq!((status.state, status.leader), (amaters_cluster_core::NodeState::Leader, NodeId(1)));
}

#[test]
fn the_accelerator_limits_keys_and_validates_input() {
    let mut host = InstanceState::new(RecordingDriver::default(), ClockAndRandom::system(), 1 << 20);
    host.new_cipher(vec![1; 32]).expect_err("it is not offered");
    host.offer.open = true;
    for length in [0, 31, 33] {
        host.new_cipher(vec![1; length]).expect_err("no key");
    }
    let mac = host.new_mac(vec![1; 32]).expect("there is room");
    let mut ciphers: Vec<_> = (1..1024).map(|_| host.new_cipher(vec![1; 32]).expect("there is room")).collect();
    let error = host.new_mac(vec![1; 32]).expect_err("too many").to_string();
    assert!(error.contains("more than 1024 keys"), "{error}");
    host.forget(ciphers.pop().expect("there are some")).expect("it is there");
    let cipher = host.new_cipher(vec![1; 32]).expect("there is room again");

    let nonce_and_place = [&[0; 12][..], b"place"].concat();
    let one = |text: &[u8]| [&nonce_and_place, text].concat();
    let sealed = |lengths: &[u32], bytes: Vec<u8>| host.seal(&cipher, 5, strings(lengths, &bytes)?);
    let text = sealed(&[20], one(b"x=1")).expect("sealed");
    sealed(&[19], one(b"x=1")).expect_err("a byte too many");
    sealed(&[u32::MAX, 21], one(b"x=1")).expect_err("too few");
    sealed(&[16], vec![0; 16]).expect_err("no room for what stands before a text");
    let opened = |bytes: Vec<u8>| {
        let lengths = [u32::try_from(bytes.len()).expect("short")];
        host.open(&cipher, 5, strings(&lengths, &bytes).expect("they add up")).expect("no trap")
    };
    assert_eq!(opened(one(&text)).as_deref(), Some(&b"x=1"[..]));
    assert_eq!(opened(one(&text[1..])), None);
    assert_eq!(opened(vec![0; 3]), None);
    let chained = |previous: &[u8], lengths: &[u32]| host.chain(&mac, previous, strings(lengths, &[1])?);
    chained(&[0; 31], &[1]).expect_err("no link");
    assert_eq!(chained(&[0; 32], &[1, 0]).expect("two links").len(), 64);
}

#[test]
fn a_call_out_of_order_is_refused_with_a_reason() {
    let mut engine = engine(patient(), ClockAndRandom::system());
    let trap = engine.turn(Vec::new()).expect_err("it is not started").to_string();
    assert!(trap.contains("the host called a node that is not started"), "{trap}");
    let mut engine = self::engine(patient(), ClockAndRandom::system());
    engine.start().expect("it starts");
    let refused = engine.start().expect_err("twice").to_string();
    assert_eq!(refused, "the component rejected its settings: `start` belongs after `configure`, once");
    engine.turn(Vec::new()).expect("a refusal does no harm");
}

#[test]
fn an_invalid_journal_is_refused_with_the_guests_reason() {
    let mut engine = engine(patient(), ClockAndRandom::system());
    let refused =
        engine.recover(vec![Operation::HardState(b"not a hard state".to_vec())]).expect_err("refused").to_string();
    assert!(refused.starts_with("the journal belongs to another node, or is incomplete: "), "{refused}");
}

#[test]
fn memory_is_limited() {
    let limits = SandboxLimits { memory: 4 << 20, ..patient() };
    let mut engine = engine(limits, ClockAndRandom::system());
    engine.start().expect("it starts");
    let proposals = (0..8).map(|token| proposal(token, vec![0; 1 << 20])).collect();
    let trap = engine.turn(proposals).expect_err("8 MiB in 4").to_string();
    assert!(trap.contains("bytes of memory, and its limit is 4194304"), "{trap}");
}

#[test]
fn time_in_the_state_machine_does_not_count_against_the_guest() {
    let _epochs = EPOCHS.lock().unwrap_or_else(PoisonError::into_inner);
    let limits = SandboxLimits { call_deadline: Duration::from_secs(1), ..patient() };
    let mut engine = engine(limits, ClockAndRandom::system());
    engine.start().expect("it starts");
    engine.driver().slowness = 30; // three times the deadline
    settle(&mut engine, vec![proposal(7, b"x=1".to_vec())], |driver| driver.applied == [b"x=1"]);
    assert!(engine.status().is_ok(), "the instance lives on");
}

/// A clock that uses up the deadline of the guest's call.
#[test]
fn a_call_that_exceeds_its_deadline_is_interrupted() {
    struct SlowClock(SystemClock, AtomicU64);
    impl Clock for SlowClock {
        fn now(&self) -> amaters_cluster_core::Instant {
            pass_epochs(self.1.swap(0, Ordering::Relaxed));
            self.0.now()
        }

        fn wall_time(&self) -> Timestamp {
            self.0.wall_time()
        }
    }
    let _epochs = EPOCHS.lock().unwrap_or_else(PoisonError::into_inner);
    let limits = SandboxLimits { call_deadline: Duration::from_secs(1), ..patient() };
    let clock = Arc::new(SlowClock(SystemClock::default(), AtomicU64::new(0)));
    let mut engine = engine(limits, ClockAndRandom { clock: Arc::clone(&clock) as Arc<dyn Clock>, seed: None });
    engine.start().expect("it starts");
    clock.1.store(10, Ordering::Relaxed);
    engine.turn(Vec::new()).expect("ten epochs of 100 ms are within the deadline");
    clock.1.store(11, Ordering::Relaxed);
    let trap = engine.turn(Vec::new()).expect_err("eleven are not").to_string();
    assert_eq!(trap, "the component trapped: a call did not return within 1000 ms");
}

#[test]
fn the_status_shows_that_the_wall_clock_was_set_back() {
    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    struct SetClock(SystemClock, AtomicU64);
    impl Clock for SetClock {
        fn now(&self) -> amaters_cluster_core::Instant {
            self.0.now()
        }

        fn wall_time(&self) -> Timestamp {
            Timestamp(self.0.wall_time().0 - self.1.load(Ordering::Relaxed))
        }
    }
    let clock = Arc::new(SetClock(SystemClock::default(), AtomicU64::new(0)));
    let mut engine = engine(patient(), ClockAndRandom { clock: Arc::clone(&clock) as Arc<dyn Clock>, seed: None });
    engine.start().expect("it starts");
    settle(&mut engine, vec![proposal(7, b"x=1".to_vec())], |driver| driver.applied == [b"x=1"]);
    let skew = engine.status().expect("a status").clock_skew_ms;
    assert!(skew.unsigned_abs() < MINUTE, "{skew}");
    clock.1.store(HOUR, Ordering::Relaxed);
    engine.turn(Vec::new()).expect("a turn");
    let skew = engine.status().expect("a status").clock_skew_ms;
    assert!(skew.unsigned_abs().abs_diff(HOUR) < MINUTE && skew < 0, "{skew}");
}
