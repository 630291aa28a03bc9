//! The crate `ukehi-apps`: a program deploys and serves apps on its own node.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use amaters_cluster::NodeId;
use serde_json::json;
use tokio::runtime::Runtime;
use ukehi_apps::{
    Accepted, AppServer, AppView, AppsView, CHUNK_BYTES, ChangeView, Deployment, Deployments, Error, LogLine, LogPage,
    MAX_COMPONENT_BYTES, Observer, ServerOptions, Settings, Traffic, VersionView, check_name, sha256,
};

use crate::{PATIENCE, builder, generated, reads, released, retry, start, wait_for};

struct Operator {
    runtime: Runtime,
    deployments: Deployments,
}

impl Operator {
    fn list(&self) -> AppsView {
        retry("a list", || self.runtime.block_on(self.deployments.list()))
    }

    fn deploy(&self, name: &str, component: &[u8], settings: Settings) -> AppView {
        let upload = |chunk| retry("an upload", || self.runtime.block_on(self.deployments.upload(chunk)));
        let chunks = component.chunks(CHUNK_BYTES).map(upload).collect();
        let deployment = Deployment { sha256: sha256(component), chunks, settings };
        self.complete(name, self.runtime.block_on(self.deployments.deploy(name, deployment)).expect("it begins"))
    }

    /// Waits until a change is complete, or was rejected.
    fn complete(&self, name: &str, accepted: Accepted) -> AppView {
        let look = || self.list().apps.into_iter().find(|app| app.name == name).expect("it is listed");
        let is_over = |it: &ChangeView| it.error.is_some() || it.switched && it.awaited.is_empty();
        let app = wait_for("the change ends", look, |app| app.change.as_ref().is_some_and(is_over));
        let change = app.change.as_ref().expect("there is one");
        assert_eq!(change.id, accepted.change);
        assert!(change.error.is_some() || app.active.as_ref().is_some_and(|it| it.number == accepted.version));
        app
    }
}

/// The body of a successful response.
fn get(address: SocketAddr, path: &str) -> String {
    let mut socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
    socket.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).expect("it reads");
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("it answers");
    let (head, body) = response.split_once("\r\n\r\n").expect("it has a head");
    assert_eq!(head.split(' ').nth(1), Some("200"), "{response}");
    body.to_owned()
}

fn pairs(name: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(name.to_owned(), value.to_owned())])
}

#[test]
fn apps_are_deployed_served_and_removed() -> Result<(), Box<dyn std::error::Error>> {
    let node = start(builder());
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (address, registry) = (listener.local_addr()?, prometheus::Registry::new());
    let options = ServerOptions { id: NodeId(1), listener, tls: None, max_connections: 64 };
    let server = AppServer::start(node.handle(), options, &registry)?;
    let observer: Observer = server.observer();
    let operator = Operator { runtime: Runtime::new()?, deployments: Deployments::new(node.handle()) };
    let (runtime, deployments) = (&operator.runtime, operator.deployments.clone());
    wait_for("a node serves apps", || operator.list(), |it| it.served && it.down.is_empty() && it.apps.is_empty());

    let shop = std::fs::read(released("data/data/shop-1.wasm"))?;
    let settings = |currency| Settings {
        timeout: PATIENCE,
        buckets: pairs("places", "where:"),
        read_only_buckets: pairs("late", "late:"),
        config: pairs("currency", currency),
        secrets: pairs("token", "a-secret"),
        ..Settings::default()
    };
    let first = operator.deploy("shop", &shop, settings("EUR"));
    let active: VersionView = first.active.unwrap_or_else(|| panic!("{:?}", first.change));
    assert_eq!((active.number, &active.sha256, active.bytes), (1, &sha256(&shop), shop.len() as u64));
    assert!(
        active.deployed_at > 0 && active.settings.route == "/shop" && active.settings.secrets["token"] != "a-secret"
    );
    wait_for("it is ready", || observer.is_ready(), |ready| *ready);
    for (path, answer) in [
        ("/shop/add/default/visits", "1"),
        ("/shop/set/places/home/Kyoto", "ok"),
        ("/shop/swap/places/home/Nara", "ok"),
        ("/shop/list/places", "home"),
        ("/shop/set/late/key/value", "no"),
        ("/shop/config/token", "a-secret"),
    ] {
        assert_eq!(get(address, path), answer, "{path}");
    }
    assert_eq!((node.query("GET shop:visits")?, node.query("GET where:home")?), ("1".into(), "Nara".into()));
    let counted = |it: &Option<Traffic>| it.is_some_and(|it| it.requests >= 6 && it.failures == 0);
    wait_for("the requests are counted", || observer.traffic("shop"), counted);
    assert!(observer.traffic("none").is_none() && observer.log("none", 0).lines.is_empty());
    assert!(!registry.gather().is_empty());

    assert_eq!(operator.deploy("shop", &shop, settings("JPY")).versions, [1, 2]);
    assert_eq!(get(address, "/shop/config/currency"), "JPY");
    operator.complete("shop", runtime.block_on(deployments.roll_back("shop", None))?);
    assert_eq!(get(address, "/shop/config/currency"), "EUR");

    let all = operator.deploy("all-imports", &generated("app.wasm"), Settings::default());
    assert!(all.active.is_some(), "{:?}", all.change);
    let broken = operator.deploy("broken", b"no component", Settings::default());
    assert!(broken.active.is_none() && broken.change.is_some_and(|it| it.error.is_some()));

    assert!(matches!(runtime.block_on(deployments.upload(&[])), Err(Error::Invalid(_))));
    assert!(matches!(runtime.block_on(deployments.roll_back("shop", Some(9))), Err(Error::Refused(_))));
    runtime.block_on(deployments.remove("shop"))?;
    assert!(matches!(runtime.block_on(deployments.remove("shop")), Err(Error::NoSuchApp(name)) if name == "shop"));
    runtime.block_on(server.stop());
    Ok(())
}

#[test]
fn settings_have_their_names() -> Result<(), Box<dyn std::error::Error>> {
    let settings: Settings = serde_json::from_value(json!({
        "route": "/store/...", "strip-route": true, "single-operations": true, "timeout": "20s", "concurrency": 64,
        "memory": "32MiB", "total-memory": "256MiB", "max-request-body": "1MiB", "max-response-body": 2048,
        "max-keys": 500, "outgoing-hosts": ["api.example.com"], "buckets": { "places": "where:" },
        "read-only-buckets": { "late": "late:" }, "config": { "currency": "EUR" }, "secrets": { "token": "t" },
    }))?;
    let it = settings.checked("store")?;
    assert!(it.route == "/store" && it.strip_route && it.single_operations);
    assert_eq!((it.timeout, it.concurrency, it.max_keys), (Duration::from_secs(20), 64, 500));
    assert_eq!((it.memory, it.total_memory), (32 << 20, 256 << 20));
    assert_eq!((it.max_request_body, it.max_response_body), (1 << 20, 2048));
    assert_eq!(it.outgoing_hosts, ["api.example.com"]);
    let prefixes = it.prefixes("store");
    assert_eq!((&prefixes["default"], &prefixes["late"]), (&("store:".into(), true), &("late:".into(), false)));
    assert_eq!(serde_json::from_value::<Settings>(serde_json::to_value(&it)?)?, it);
    assert!(Settings { concurrency: 0, ..it }.checked("store").is_err());
    assert!(check_name("shop-2").is_ok() && check_name("a/b").is_err());
    assert_eq!(sha256(b""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    assert!(MAX_COMPONENT_BYTES >= 64 << 20);

    reads(|it: &Error| matches!(it, Error::Unavailable(_) | Error::Uncertain(_)));
    reads(|it: &AppView| it.traffic.map(|it| it.conflicts));
    reads(|it: &LogPage| (it.next, it.lines.iter().map(|it: &LogLine| (it.at, &it.source, &it.text)).count()));
    Ok(())
}
