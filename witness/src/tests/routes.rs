//! The way to a server: endpoints, private authorities and proxies.

use std::sync::Arc;

use amaters_cluster::NodeId;
use amaters_cluster::tls::{NewCertificates, provider};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::server::{Fault, Server};
use super::*;

fn open_s3(endpoint: &str, variables: &[(&str, &str)]) -> Result<RemoteWitness, OpenError> {
    let usual = [("AWS_ENDPOINT_URL", endpoint), ("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    RemoteWitness::open_with(&"s3://bucket/pair".parse().expect("it is valid"), [&usual, variables].concat())
}

/// Opening sends no request.
#[test]
fn only_the_providers_own_endpoints_are_not_checked() {
    for (endpoint, is_own) in [
        ("", true),
        ("https://s3.amazonaws.com", true),
        ("https://bucket.s3.dualstack.eu-central-1.amazonaws.com", true),
        ("https://s3-eu-west-1.amazonaws.com", true),
        ("https://bucket.vpce-1a2b.s3.cn-north-1.vpce.amazonaws.com.cn", true),
        ("https://account.r2.cloudflarestorage.com", true),
        ("https://ec2-192-0-2-1.compute-1.amazonaws.com", false),
        ("https://s3-gateway-12.eu-central-1.elb.amazonaws.com", false),
        ("https://s3-gateway-12.elb.eu-central-1.amazonaws.com", false),
        ("https://s3.amazonaws.com.example.com", false),
    ] {
        assert_eq!(open_s3(endpoint, &[]).expect(endpoint).is_known_to_be_atomic(), is_own, "{endpoint}");
    }
    let key = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    let of_emulator = key.replace('}', r#", "gcs_base_url": "https://localhost:4443"}"#);
    for (url, variable, value, is_own) in [
        ("gs://b/n", "GOOGLE_SERVICE_ACCOUNT_KEY", key, true),
        ("gs://b/n", "GOOGLE_SERVICE_ACCOUNT_KEY", &of_emulator, false),
        ("az://b/n", "AZURE_STORAGE_CONNECTION_STRING", "AccountName=a;AccountKey=a2V5", true),
        (
            "az://b/n",
            "AZURE_STORAGE_CONNECTION_STRING",
            "AccountName=a;AccountKey=a2V5;EndpointSuffix=example.com",
            false,
        ),
    ] {
        let witness = RemoteWitness::open_with(&url.parse().expect("it is valid"), [(variable, value)]).expect(value);
        assert_eq!(witness.is_known_to_be_atomic(), is_own, "{value}");
    }
}

#[tokio::test]
async fn a_private_authority_is_trusted_if_it_is_named() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
    let nodes = vec![(NodeId(1), vec!["127.0.0.1".to_owned()])];
    NewCertificates { nodes, ..NewCertificates::default() }.create(directory.path()).expect("they can be written");
    let certificate = CertificateDer::from_pem_file(file("node-1.pem")).expect("it is valid");
    let key = PrivateKeyDer::from_pem_file(file("node-1.key")).expect("it is valid");
    let tls = rustls::ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let tls = tls.and_then(|it| it.with_no_client_auth().with_single_cert(vec![certificate], key)).expect("it fits");
    let server = Server::start_with(Fault::None, Some(Arc::new(tls)));

    for scheme in ["s3", "http"] {
        let said = failure(&open(scheme, &server)).await;
        assert!(said.contains("unknown authority") && said.contains("AWS_CA_BUNDLE"), "{said}");
    }
    std::fs::write(file("config"), format!("[default]\nca_bundle={}", file("ca.pem"))).expect("it can be written");
    for (variable, name) in [("AWS_CA_BUNDLE", "ca.pem"), ("AWS_CONFIG_FILE", "config")] {
        let witness = open_s3(&server.url, &[(variable, &file(name))]).expect(variable);
        assert_eq!(witness.read().await.expect(variable), None);
    }
    for (name, reason) in [("absent.pem", "it can't be read"), ("node-1.key", "it has none")] {
        let said = open_s3(&server.url, &[("AWS_CA_BUNDLE", &file(name))]).expect_err(name).to_string();
        assert!(said.contains("AWS_CA_BUNDLE") && said.contains(reason), "{said}");
    }
}

#[tokio::test]
async fn a_dead_proxy_is_named_without_its_password() {
    let server = Server::start(Fault::None);
    // The port is this test's, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port is free");
    let address = socket.local_addr().expect("it is bound");
    let witness = open_s3(&server.url, &[("AWS_PROXY_URL", &format!("http://user:secret@{address}"))]);
    let said = failure(&witness.expect("the settings are complete")).await;
    assert!(said.contains(&format!("through the proxy {address}: check it")) && !said.contains("secret"), "{said}");
}
