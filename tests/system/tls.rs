//! Clusters with TLS: real clients, attackers, and renewed certificates.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use amaters_cluster::tls::renew_certificates;
use redis::Commands as _;
use ukehi::client::{Client, Nodes, Reply, Watch};
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{PATIENCE, Processes, said, ukehi, wait_until};
use ukehi_harness::stop::StopOnDrop;

mod attacker;
mod attacks;
mod users;

#[test]
fn clients_operators_and_new_nodes_connect_with_certificates() {
    let mut cluster = Processes::start_secured(3, &[]);
    for node in cluster.nodes() {
        node.connect().set::<_, _, ()>(format!("node:{}", node.id), "x".repeat(300_000)).expect("it takes writes");
    }
    cluster.join(4);
    let value: String = cluster.node(4).connect().get("node:1").expect("it has caught up");
    assert_eq!(value.len(), 300_000);

    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.client).collect();
    let nodes = Nodes::from(nodes).tls(cluster.certificates().open("operator"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let count = runtime.block_on(async {
        let mut client = Client::open(nodes.clone(), PATIENCE).await.expect("a session");
        client.write(&[b"INCR", b"visits"]).await.expect("it is carried out");
        client.write(&[b"INCR", b"visits"]).await.expect("it is carried out")
    });
    assert_eq!(count, Reply::Integer(2));
    let change = runtime.block_on(async {
        let wanted: [&[u8]; 2] = [b"KEY", b"visits"];
        let mut watch = Watch::open(nodes, &wanted, Some(0), PATIENCE).await.expect("it is let in as well");
        watch.next().await.expect("there is one")
    });
    assert_eq!((&change.event[..], change.value.as_deref()), (&b"incrby"[..], Some(&b"1"[..])));

    let (done, words) = cluster.member(&["list"]);
    assert!(done && words.matches("voter").count() == 4, "{words}");
    let admin = cluster.node(1).admin.to_string();
    let (done, words) = said(ukehi().args(["status", "--admin", &admin]));
    assert!(!done && words.contains("this port speaks TLS"), "{words}");
    let status = cluster.node(1).awaited_status();
    let certificate = status.certificate.expect("it has one");
    assert_eq!((certificate.name.as_str(), certificate.expires_soon), ("ukehi://ukehi/node/1", false));
    assert!(cluster.node(1).metric("amaters_cluster_certificate_expiry_timestamp_seconds").is_some_and(|at| at > 1e9));
}

/// redis-cli and redis-py connect as documented. Each one is skipped if it is not installed.
#[test]
#[ignore = "needs redis-cli and redis-py"]
fn redis_cli_and_redis_py_connect_with_tls() {
    let cluster = Processes::start_secured(1, &[]);
    let (files, port) = (cluster.certificates().files("operator"), cluster.node(1).client.port().to_string());
    let mut cli = Command::new("redis-cli");
    cli.args(["--tls", "-p", &port, "--cacert"]).arg(&files.ca).arg("--cert").arg(&files.cert);
    cli.arg("--key").arg(&files.key).args(["SET", "from", "redis-cli"]);
    match cli.output() {
        Ok(output) => assert_eq!(String::from_utf8_lossy(&output.stdout), "OK\n", "{output:?}"),
        Err(error) => skip("redis-cli", &error.to_string()),
    }
    if !Command::new("python3").args(["-c", "import redis"]).status().is_ok_and(|status| status.success()) {
        return skip("redis-py", "it is not installed");
    }
    let program = "import redis, sys
ca, cert, key, port = sys.argv[1:]
client = redis.Redis('localhost', int(port), ssl=True, ssl_ca_certs=ca, ssl_certfile=cert, ssl_keyfile=key)
client.set('from', 'redis-py' * 100_000)
print(len(client.get('from')))
client.acl_setuser('cart', enabled=True, passwords=['+secret'], keys=['cart:*'], categories=['+@read', '+@write'])
cart = redis.Redis('localhost', int(port), username='cart', password='secret', ssl=True, ssl_ca_certs=ca)
print(cart.set('cart:1', 'a'), 'cart:*' in str(client.acl_getuser('cart')['keys']))
try:
    redis.Redis('localhost', int(port), ssl=True, ssl_ca_certs=ca).ping()
except redis.AuthenticationError as error:
    print('refused')
";
    let files = [&files.ca, &files.cert, &files.key];
    let (done, words) = said(Command::new("python3").args(["-c", program]).args(files).arg(&port));
    assert!(done && words == "800000\nTrue True\nrefused\n", "{words}");
}

#[test]
fn certificates_can_be_renewed_under_load() {
    let cluster = Processes::start_secured(3, &[]);
    let directory = cluster.certificates().directory();
    let left = |id| cluster.node(id).status().map(|status| status.certificate.expect("it has one").days_left);
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let stopping = StopOnDrop(&stop);
        let writers: Vec<_> = cluster
            .nodes()
            .iter()
            .map(|node| {
                let (node, stop) = (node.address(), &stop);
                scope.spawn(move || {
                    let (mut kept, mut writes) = (node.connect(), 0_u32);
                    while !stop.load(Ordering::Relaxed) {
                        kept.set::<_, _, ()>(format!("kept:{}", node.id), writes).expect("the connection goes on");
                        let mut fresh = node.try_connect().expect("a new one is made at once");
                        fresh.set::<_, _, ()>(format!("fresh:{}", node.id), writes).expect("and serves");
                        writes += 1;
                        thread::sleep(Duration::from_millis(50)); // the test mostly waits for the reload
                    }
                })
            })
            .collect();
        for days in [20, 700] {
            renew_certificates(directory, days).expect("the authority is there");
            let expected = Some(u64::from(days) - 1);
            (1..=3).for_each(|id| wait_until("the new one is used", || (left(id) == expected).then_some(())));
            let mut status = ukehi();
            status.args(["status", "--admin", &cluster.node(2).admin.to_string()]);
            status.args(cluster.certificates().flags("operator"));
            wait_until("the status warns of the short one only", || {
                let (_, words) = said(&mut status);
                (words.contains("node 2: its certificate expires in 19 days") == (days == 20)).then_some(())
            });
            for (node, writer) in cluster.nodes().iter().zip(&writers) {
                let mut client = node.connect();
                let mut writes = || client.get::<_, Option<u32>>(format!("fresh:{}", node.id)).expect("a read");
                let before = writes();
                // A writer only ends early if it fails, which `join` reports.
                wait_until("the writer gets on", || (writes() > before || writer.is_finished()).then_some(()));
            }
        }
        drop(stopping);
        writers.into_iter().for_each(|writer| writer.join().expect("no write failed"));
    });
    assert!(cluster.log(1).contains("expires in 19 days: renew it"), "it is a warning in the log");
}
