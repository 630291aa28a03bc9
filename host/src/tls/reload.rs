//! Reloads changed certificate files, and warns before certificates expire.

use std::sync::{Arc, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use super::config::{PemFiles, TlsConfigs};
use super::error::{TlsError, in_words};
use super::{EXPIRES_SOON, SharedTls, TlsFiles};

/// How often the files are checked for changes.
const PAUSE: Duration = Duration::from_secs(1);

/// How often the warning about a certificate that expires soon is repeated.
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The state of the watching thread.
struct Reloader {
    in_use: [u8; 32],
    /// The hash of files that can't be used, and whether this was logged. A change may be half
    /// done, so the error is logged only if it remains at the next check.
    unusable: Option<(Option<[u8; 32]>, bool)>,
    warned: Option<(Instant, bool)>,
}

/// Starts the watching thread. It ends when the certificates are dropped.
pub(super) fn begin(shared: &Arc<SharedTls>, in_use: [u8; 32]) -> Result<(), TlsError> {
    let mut watch = Reloader { in_use, unusable: None, warned: None };
    watch.tell(shared);
    let weak: Weak<SharedTls> = Arc::downgrade(shared);
    let look = move || {
        loop {
            thread::sleep(PAUSE);
            let Some(shared) = weak.upgrade() else { return };
            watch.look(&shared);
            watch.tell(&shared);
        }
    };
    let begun = thread::Builder::new().name("tls files".to_owned()).spawn(look);
    begun.map(drop).map_err(|error| TlsError::Cryptography(format!("no thread can be started: {error}")))
}

impl Reloader {
    fn look(&mut self, shared: &SharedTls) {
        let text = shared.files.read();
        let found = text.as_ref().ok().map(PemFiles::fingerprint);
        if found == Some(self.in_use) {
            self.unusable = None;
            return;
        }
        match (text.and_then(|text| shared.load(&text)), found) {
            (Ok(loaded), Some(found)) => {
                *shared.now.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
                (self.in_use, self.unusable, self.warned) = (found, None, None);
                tracing::info!("new certificates are in use for new connections, for {}", in_words(shared.holds_for()));
            }
            (Err(error), _) => match self.unusable {
                Some((before, told)) if before == found => {
                    if !told {
                        tracing::warn!("the new certificates can't be used, so the old ones stay in use: {error}");
                    }
                    self.unusable = Some((found, true));
                }
                _ => self.unusable = Some((found, false)),
            },
            (Ok(_), None) => {}
        }
    }

    fn tell(&mut self, shared: &SharedTls) {
        let expires = shared.now().expires.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        shared.expires.set(expires.as_secs().try_into().unwrap_or(i64::MAX));
        let has_expired = shared.holds_for().is_zero();
        if self.warned.is_some_and(|(at, had_expired)| at.elapsed() < DAY && had_expired == has_expired) {
            return;
        }
        let authority = shared.now().authority_expires.duration_since(SystemTime::now()).unwrap_or_default();
        for warning in warnings(&shared.files, shared.holds_for(), authority) {
            self.warned = Some((Instant::now(), has_expired));
            tracing::warn!("{warning}");
        }
    }
}

/// The warnings for a certificate and an authority that are valid for the given times.
fn warnings(files: &TlsFiles, certificate: Duration, authority: Duration) -> Vec<String> {
    let (own, ca) = (files.cert.display(), files.ca.display());
    let mut warnings = Vec::new();
    if certificate.is_zero() {
        warnings.push(format!("the certificate in {own} has expired: no new connection is accepted. Renew it"));
    } else if certificate < EXPIRES_SOON {
        warnings.push(format!("the certificate in {own} expires in {}: renew it", in_words(certificate)));
    }
    if authority < EXPIRES_SOON {
        warnings.push(format!(
            "the authority in {ca} expires in {}, and then its certificates are rejected: create a new authority \
             and new certificates in another directory",
            in_words(authority)
        ));
    }
    warnings
}

impl SharedTls {
    pub(super) fn holds_for(&self) -> Duration {
        self.now().expires.duration_since(SystemTime::now()).unwrap_or_default()
    }

    fn load(&self, text: &PemFiles) -> Result<TlsConfigs, TlsError> {
        let loaded = text.load(&self.files)?;
        if loaded.identity == self.identity {
            return Ok(loaded);
        }
        let (certificate, expected) = (self.files.cert.clone(), self.identity.clone());
        Err(TlsError::WrongOwner { certificate, came: loaded.identity, expected })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::renew_certificates;
    use super::super::tests::{certificates, open};
    use super::*;

    #[test]
    fn a_certificate_that_does_not_fit_its_key_is_not_used_until_it_is_replaced() {
        let dir = certificates("prod", 10);
        let tls = open(&dir, "node-1");
        let (shared, cert) = (&tls.0, dir.path().join("node-1.pem"));
        let (before, in_use) = (shared.now(), shared.files.read().expect("they are there").fingerprint());
        let mut reloader = Reloader { in_use, unusable: None, warned: None };
        fs::rename(&cert, dir.path().join("own.pem")).expect("ours");
        fs::rename(dir.path().join("node-2.pem"), &cert).expect("ours");
        for is_logged in [false, true] {
            reloader.look(shared);
            assert!(Arc::ptr_eq(&before, &shared.now()));
            assert_eq!(reloader.unusable.map(|(_, told)| told), Some(is_logged));
        }
        fs::rename(dir.path().join("own.pem"), &cert).expect("ours");
        renew_certificates(dir.path(), 100).expect("all is there");
        reloader.look(shared);
        assert_eq!((reloader.unusable, shared.holds_for().as_secs() / DAY.as_secs()), (None, 99));
    }

    #[test]
    fn an_expiring_authority_causes_a_warning() {
        let files = TlsFiles { ca: "ca.pem".into(), cert: "node-1.pem".into(), key: "node-1.key".into() };
        let said = |certificate, authority| warnings(&files, DAY * certificate, DAY * authority).join("; ");
        assert_eq!(said(40, 400), "");
        assert!(said(19, 400).ends_with("node-1.pem expires in 19 days: renew it"));
        assert!(said(40, 20).starts_with("the authority in ca.pem expires in 20 days"));
        assert!(said(0, 0).contains("has expired") && said(0, 0).contains("ca.pem"));
    }
}
