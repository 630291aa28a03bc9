//! TLS with the node's certificate. Unlike the node's other ports, this one offers HTTP/2, and asks
//! for no client certificate, which browsers would make their users choose.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use amaters_cluster::tls::{TlsFiles, provider};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use crate::lock;

/// Minimum time between two reads of the files.
const RELOAD: Duration = Duration::from_secs(1);

type Error = Box<dyn std::error::Error + Send + Sync>;

pub(crate) fn acceptor(files: TlsFiles) -> Result<TlsAcceptor, Error> {
    let current = Mutex::new((read(&files)?, Instant::now()));
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(RenewedCertificate { files, current }));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// The certificate in the files, and when they were last read.
#[derive(Debug)]
struct RenewedCertificate {
    files: TlsFiles,
    current: Mutex<(Arc<CertifiedKey>, Instant)>,
}

impl ResolvesServerCert for RenewedCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut current = lock(&self.current);
        if current.1.elapsed() > RELOAD {
            // The node reports invalid files. They may also be half replaced.
            *current = (read(&self.files).unwrap_or_else(|_| current.0.clone()), Instant::now());
        }
        Some(current.0.clone())
    }
}

fn read(files: &TlsFiles) -> Result<Arc<CertifiedKey>, Error> {
    let chain = CertificateDer::pem_file_iter(&files.cert)?.collect::<Result<_, _>>()?;
    Ok(Arc::new(CertifiedKey::from_der(chain, PrivateKeyDer::from_pem_file(&files.key)?, &provider())?))
}
