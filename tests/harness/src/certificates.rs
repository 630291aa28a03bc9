//! Certificates for test clusters, and clients that use them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use amaters_cluster::NodeId;
use amaters_cluster::tls::{NewCertificates, Tls, TlsFiles, provider};
use redis::{ClientTlsConfig, TlsCertificates};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

/// A directory created by `ukehi cert create`.
#[derive(Clone, Debug)]
pub struct Certificates(PathBuf);

impl Certificates {
    /// Creates certificates for an operator and for nodes with these ids, all on this machine. They
    /// are valid for `days` days.
    pub fn create(directory: &Path, cluster: &str, nodes: impl IntoIterator<Item = u64>, days: u32) -> Self {
        let nodes = nodes.into_iter().map(|id| (NodeId(id), Vec::new())).collect();
        let wanted = NewCertificates { cluster: cluster.to_owned(), nodes, days, ..NewCertificates::default() };
        wanted.create(directory).expect("the directory is new");
        Self(directory.to_owned())
    }

    /// Opens an existing directory.
    pub fn of(directory: &Path) -> Self {
        Self(directory.to_owned())
    }

    /// The path of the directory.
    pub fn directory(&self) -> &Path {
        &self.0
    }

    /// The files of `node-1`, `operator` and so on.
    pub fn files(&self, owner: &str) -> TlsFiles {
        let file = |name: &str| self.0.join(name);
        TlsFiles { ca: file("ca.pem"), cert: file(&format!("{owner}.pem")), key: file(&format!("{owner}.key")) }
    }

    /// The files as command-line flags.
    pub fn flags(&self, owner: &str) -> Vec<String> {
        let TlsFiles { ca, cert, key } = self.files(owner);
        let flag = |name: &str, file: PathBuf| [name.to_owned(), file.display().to_string()];
        [flag("--ca", ca), flag("--cert", cert), flag("--key", key)].concat()
    }

    /// The files, loaded.
    pub fn open(&self, owner: &str) -> Tls {
        Tls::open(self.files(owner)).expect("they are good")
    }

    /// An HTTP client with the operator's certificate.
    pub fn agent(&self, patience: Duration) -> ureq::Agent {
        let files = self.files("operator");
        let [ca, cert] = [&files.ca, &files.cert].map(|path| Certificate::from_pem(&read(path)).expect("one is there"));
        let key = PrivateKey::from_pem(&read(&files.key)).expect("one is there");
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&[ca]))
            .client_cert(Some(ClientCert::new_with_certs(&[cert], key)))
            .unversioned_rustls_crypto_provider(provider());
        ureq::Agent::config_builder().timeout_global(Some(patience)).tls_config(tls.build()).build().new_agent()
    }

    /// A Redis client with the operator's certificate.
    pub fn redis(&self, address: impl std::fmt::Display) -> redis::Client {
        self.redis_of(Some("operator"), address)
    }

    /// A Redis client with the certificate of `operator`, `node-1` and so on, or without one. The
    /// address may begin with `user:password@`.
    pub fn redis_of(&self, owner: Option<&str>, address: impl std::fmt::Display) -> redis::Client {
        let files = owner.map(|owner| self.files(owner));
        let client_tls =
            files.map(|files| ClientTlsConfig { client_cert: read(&files.cert), client_key: read(&files.key) });
        let certificates = TlsCertificates { client_tls, root_cert: Some(read(&self.0.join("ca.pem"))) };
        redis::Client::build_with_tls(format!("rediss://{address}"), certificates).expect("the address is valid")
    }
}

fn read(path: &Path) -> Vec<u8> {
    std::fs::read(path).expect("it was made")
}
