//! The remote backend of `ukehi-keyvalue`, with the program `ukehi` as its cluster.

use std::env;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use amaters_cluster::NodeId;
use amaters_cluster::tls::NewCertificates;
use pollster::block_on;
use ukehi::client::{Client, Reply};
use ukehi_keyvalue::{Backend, Error, RemoteBackend, RemoteOptions, SetupError};

use crate::wasi_keyvalue::exercise;
use crate::{PATIENCE, wait_for};

struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The program that UKEHI names, or the one that was built with this test.
fn program() -> PathBuf {
    let built = || {
        let name = format!("ukehi{}", env::consts::EXE_SUFFIX);
        let test = env::current_exe().expect("the test has a path");
        test.ancestors().skip(1).map(|dir| dir.join(&name)).find(|path| path.is_file())
    };
    env::var_os("UKEHI").map(PathBuf::from).or_else(built).expect("build the program `ukehi`, or set UKEHI to its path")
}

/// Starts a node in `dir`, and returns its client address. It tries again if a port was taken.
fn start(dir: &Path, options: &[&str]) -> (Program, SocketAddr) {
    for attempt in 0..5 {
        let sockets = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let addresses = sockets.map(|socket| socket.local_addr().expect("it is bound"));
        let mut command = Command::new(fs::canonicalize(program()).expect("the program exists"));
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("UKEHI")) {
            command.env_remove(name);
        }
        command.current_dir(dir).args(["start", "--data-dir", &format!("data-{attempt}"), "--segment-size", "4MiB"]);
        for (flag, address) in ["--client", "--admin", "--listen"].into_iter().zip(addresses) {
            command.args([flag, &address.to_string()]);
        }
        let log = File::create(dir.join("log")).expect("a file");
        command.args(options).stdout(log.try_clone().expect("a copy")).stderr(log);
        let mut program = Program(command.spawn().expect("it is a program"));
        let look = || {
            let listens = addresses.iter().all(|address| TcpStream::connect(address).is_ok());
            (listens, program.0.try_wait().expect("it was started"))
        };
        if wait_for("it listens", look, |(listens, end)| *listens || end.is_some()).1.is_none() {
            return (program, addresses[0]);
        }
    }
    panic!("the program does not start: {}", fs::read_to_string(dir.join("log")).unwrap_or_default());
}

fn options(address: SocketAddr) -> RemoteOptions {
    RemoteOptions::new([address.to_string()]).connections(NonZeroUsize::MIN).timeout(PATIENCE)
}

#[test]
fn a_cluster_elsewhere_is_a_backend() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let (_program, address) = start(dir.path(), &[]);
    block_on(exercise(&RemoteBackend::new(options(address))?))?;

    tokio::runtime::Runtime::new()?.block_on(async {
        let mut client = Client::open(vec![address], PATIENCE).await?;
        assert_eq!(client.read(&[b"GET", b"shop:count"]).await?, Reply::Value(Some("42".into())));
        client.write(&[b"ACL", b"SETUSER", b"shop", b"on", b">a-password", b"~shop:*", b"+@all"]).await?;
        client.close().await
    })?;
    let backend = RemoteBackend::new(options(address).login("shop", "a-password").local_reads())?;
    let count = wait_for("the user is known", || block_on(backend.get("shop:count")), Result::is_ok);
    assert_eq!(count?, Some("42".into()));
    assert_eq!(block_on(backend.clone().get("other:key")), Err(Error::AccessDenied));
    Ok(())
}

#[test]
fn a_backend_speaks_tls() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let nodes = [(NodeId(1), vec!["127.0.0.1".to_owned()])].into_iter().collect();
    NewCertificates { cluster: "orders".to_owned(), nodes, operators: vec!["ann".to_owned()], days: 90 }
        .create(&dir.path().join("tls"))?;
    let flags = ["--cluster", "orders", "--ca", "tls/ca.pem", "--cert", "tls/node-1.pem", "--key", "tls/node-1.key"];
    let (_program, address) = start(dir.path(), &flags);
    let read = |name: &str| fs::read(dir.path().join("tls").join(name));
    let options = options(address).tls(read("ca.pem")?).certificate(read("ann.pem")?, read("ann.key")?);
    assert_eq!(block_on(RemoteBackend::new(options)?.increment("visits", 1))?, 1);
    Ok(())
}

#[test]
fn invalid_options_are_refused() {
    let error = |options| RemoteBackend::new(options).expect_err("they are invalid");
    assert!(matches!(error(RemoteOptions::new(Vec::<String>::new())), SetupError::NoAddresses));
    assert!(matches!(error(RemoteOptions::new(["127.0.0.1:port"])), SetupError::Address(_)));
    assert!(matches!(error(RemoteOptions::new(["127.0.0.1:0"]).tls("no certificate")), SetupError::Tls(_)));
    crate::reads(|it: &SetupError| matches!(it, SetupError::Thread(_)));
}
