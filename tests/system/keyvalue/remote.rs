//! Clusters of other processes.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use std::{fs, io, thread};

use redis::{Commands as _, cmd};
use ukehi_harness::process::{PATIENCE, Processes, wait_until};
use ukehi_harness::stop::StopOnDrop;
use ukehi_harness::timeouts::Timeouts;
use ukehi_keyvalue::{Backend, RemoteBackend, RemoteOptions};

use super::contract;
use super::guest::Guest;

fn options(cluster: &Processes) -> RemoteOptions {
    RemoteOptions::new(cluster.nodes().iter().map(|node| node.client.to_string())).timeout(3 * PATIENCE)
}

fn backend(options: RemoteOptions) -> Arc<dyn Backend> {
    Arc::new(RemoteBackend::new(options).expect("the options are valid"))
}

#[test]
fn a_cluster_keeps_the_contract_and_shares_its_data_with_redis_clients() {
    // The largest batch occupies a node that is not optimised for seconds, and longer in a sandbox.
    let cluster = Processes::prepare(3, &["--engine", "native"]).with(Timeouts::VeryLong).started();
    let backend = backend(options(&cluster));
    contract::check(&backend);
    contract::check_atomicity(&vec![Arc::clone(&backend); 4]);

    let (mut guest, mut redis) = (Guest::new(&backend, "shop:"), cluster.node(2).connect());
    assert_eq!(guest.ok("increment visits 40"), "40");
    assert_eq!(redis.incr("shop:visits", 1), Ok(41));
    assert_eq!(guest.ok("increment visits 1"), "42");
    assert_eq!(redis.get("shop:visits"), Ok("42".to_owned()));
    redis.set::<_, _, ()>(b"shop:\xff", "no text").unwrap();
    assert_eq!(guest.list("list"), ["visits"]);

    let long_keys: Vec<_> = (0..80).map(|number| format!("{number:060000} x")).collect();
    long_keys.chunks(20).for_each(|keys| drop(guest.ok(&format!("set-many {}", keys.join(" ")))));
    guest.fails("list", "too many keys to be listed from a remote cluster");
}

#[test]
fn increments_are_exact_while_leaders_are_killed() {
    let mut cluster = Processes::start(3);
    let backend = backend(options(&cluster));
    let (stop, done) = (AtomicBool::new(false), AtomicU64::new(0));
    let count = || {
        let (mut guest, mut sums) = (Guest::new(&backend, "kills:"), Vec::new());
        while !stop.load(SeqCst) {
            sums.push(guest.ok("increment n 1").parse::<u64>().unwrap());
            done.fetch_add(1, SeqCst);
        }
        sums
    };
    let progress = || {
        let goal = done.load(SeqCst) + 30;
        wait_until("more increments are answered", || (done.load(SeqCst) >= goal).then_some(()));
    };
    let mut sums: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..8).map(|_| scope.spawn(count)).collect();
        let stopper = StopOnDrop(&stop);
        for _ in 0..3 {
            progress();
            let leader = cluster.leader();
            cluster.kill(leader);
            progress();
            cluster.restart(leader);
            cluster.ready(leader);
        }
        drop(stopper);
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    sums.sort_unstable();
    assert!(sums.iter().copied().eq(1..=done.load(SeqCst)), "an increment was lost, or applied twice");

    // Without a majority, errors come in time, and local reads go on.
    let hasty = || options(&cluster).timeout(Duration::from_millis(500));
    let mut guest = Guest::new(&self::backend(hasty()), "kills:");
    let mut local = Guest::new(&self::backend(options(&cluster).local_reads()), "kills:");
    cluster.settled();
    cluster.kill(1);
    cluster.kill(2);
    guest.fails("get n", "the cluster did not answer within 500ms");
    assert_eq!(local.ok("get n"), sums.len().to_string());
}

#[test]
fn a_write_whose_answer_is_lost_is_applied_once() {
    let cluster = Processes::start(1);
    let mut redis = cluster.node(1).connect();
    let (proxy, to_lose) = losing_proxy(cluster.node(1).client);
    let options = RemoteOptions::new([format!("redis://{proxy}/")]).connections(NonZeroUsize::MIN);
    let mut guest = Guest::new(&backend(options.clone().timeout(PATIENCE)), "");

    to_lose.store(2, SeqCst);
    assert_eq!(guest.ok("increment a 777777"), "777777");
    assert_eq!((to_lose.load(SeqCst), redis.get("a")), (0, Ok(777_777)));

    // A swap that was applied again would fail, on its own value.
    guest.ok("cas a");
    to_lose.store(1, SeqCst);
    assert_eq!(guest.ok("swap new"), "done");
    assert_eq!((to_lose.load(SeqCst), redis.get("a")), (0, Ok("new".to_owned())));

    to_lose.store(u64::MAX, SeqCst);
    let mut guest = Guest::new(&backend(options.timeout(Duration::from_secs(5))), "");
    guest.fails("increment b 777777", "UNCERTAIN the write may or may not be applied");
    assert_eq!(guest.ok("increment b 1"), "777778");
}

/// Forwards connections to a node. While the counter is positive, an answer with `777777` in it
/// lowers the counter and ends its connection instead.
fn losing_proxy(node: SocketAddr) -> (SocketAddr, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let (address, to_lose) = (listener.local_addr().expect("it is bound"), Arc::new(AtomicU64::new(0)));
    let counter = Arc::clone(&to_lose);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let counter = Arc::clone(&counter);
            thread::spawn(move || forward(client, node, &counter));
        }
    });
    (address, to_lose)
}

fn forward(mut client: TcpStream, node: SocketAddr, to_lose: &AtomicU64) -> io::Result<()> {
    let mut node = TcpStream::connect(node)?;
    let (mut requests, mut to_node) = (client.try_clone()?, node.try_clone()?);
    thread::spawn(move || io::copy(&mut requests, &mut to_node).and_then(|_| to_node.shutdown(Shutdown::Both)));
    let mut buffer = [0; 4096];
    loop {
        let length = node.read(&mut buffer)?;
        let is_marked = String::from_utf8_lossy(&buffer[..length]).contains("777777");
        if length == 0 || is_marked && to_lose.fetch_update(SeqCst, SeqCst, |count| count.checked_sub(1)).is_ok() {
            return client.shutdown(Shutdown::Both);
        }
        client.write_all(&buffer[..length])?;
    }
}

#[test]
fn a_host_logs_in_over_tls_and_has_the_rights_of_its_user() {
    let cluster = Processes::start_secured(1, &[]);
    let rules = ["on", ">secret", "~shop:*", "+@read", "+@write", "+@connection", "+session"];
    cmd("ACL").arg("SETUSER").arg("shop").arg(&rules).exec(&mut cluster.node(1).connect()).unwrap();
    let files = cluster.certificates().files("operator");
    let [authority, certificate, key] = [files.ca, files.cert, files.key].map(|file| fs::read(file).unwrap());
    let secured = options(&cluster).tls(["\u{feff}".as_bytes(), &authority].concat());

    let shop = backend(secured.clone().login("shop", "secret"));
    assert_eq!(Guest::new(&shop, "shop:").ok("increment n 1"), "1");
    assert_eq!(Guest::new(&shop, "shop:").list("list"), ["n"]);
    Guest::new(&shop, "other:").fails("set n 1", "access-denied");
    Guest::new(&backend(secured.clone().login("shop", "wrong")), "shop:").fails("get n", "access-denied");
    Guest::new(&backend(secured.clone()), "shop:").fails("get n", "access-denied");
    assert_eq!(Guest::new(&backend(secured.certificate(certificate, key)), "shop:").ok("increment n 1"), "2");
}

#[test]
fn wrong_options_are_refused_at_once() {
    let error = |options| RemoteBackend::new(options).unwrap_err().to_string();
    assert!(error(RemoteOptions::new([""; 0])).starts_with("the list of addresses is empty"));
    assert!(error(RemoteOptions::new(["redis://shop:secret@127.0.0.1:port"])).ends_with(r#"got "127.0.0.1:port""#));
    assert!(error(RemoteOptions::new(["127.0.0.1:6391"]).tls("ca.pem")).contains("expected the content"));
}
