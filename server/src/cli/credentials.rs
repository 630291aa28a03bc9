//! Credentials that commands use for a cluster: a certificate, a user with its password, both or
//! neither.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use amaters_cluster::tls::{self, Tls, TlsFiles};
use anyhow::{Context as _, Result, anyhow, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ureq::config::{Config, ConfigBuilder};
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, Request};
use ureq::middleware::MiddlewareNext;
use ureq::tls::{Certificate, ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, SendBody};

use super::Advice;
use super::options::{AccessArgs, Credentials, Login, local_admin};
use crate::client::Nodes;

/// The process's credentials for admin ports: a command accesses a single cluster.
static ADMIN_CREDENTIALS: OnceLock<AdminCredentials> = OnceLock::new();

struct AdminCredentials {
    tls: Option<TlsConfig>,
    /// The header `Authorization`.
    login: Option<HeaderValue>,
}

/// Sets the credentials from flags, variables or the configuration file.
pub(super) fn apply(access: &AccessArgs) -> Result<()> {
    apply_resolved(&access.find(&variable)?)
}

/// Admin addresses for commands without `--admin`: that of the node on this machine, as the
/// environment or the file that `UKEHI_CONFIG` names sets it.
pub(super) fn default_admin() -> Vec<String> {
    local_admin(&variable).unwrap_or_else(|| vec!["127.0.0.1:8091".to_owned()])
}

/// An address of `--admin`. It may be the URL of a node's page, as a browser shows it. The
/// URL's path is ignored.
pub(super) fn admin_address(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    match text.split_once("://") {
        None => Ok(text.trim_end_matches('/').to_owned()),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => {
            Ok(rest.split(['/', '?', '#']).next().unwrap_or(rest).to_owned())
        }
        // Whether TLS is used depends on `--ca`. Ignoring `https://` could send a password without it.
        Some(_) => Err("expected HOST:PORT, such as 10.0.0.4:8091. For TLS, leave out https://, and add --ca FILE.pem"),
    }
}

/// The addresses of `--admin`, without the empty one after a trailing comma.
pub(super) fn without_trailing_comma(admin: &[String]) -> &[String] {
    match admin {
        [addresses @ .., last] if last.is_empty() && !addresses.is_empty() => addresses,
        addresses => addresses,
    }
}

/// An environment variable.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// As [`apply`], with resolved credentials.
pub(super) fn apply_resolved(credentials: &Credentials) -> Result<()> {
    let tls = credentials.ca.as_ref().map(|ca| tls_config(ca, credentials.certificate.as_ref())).transpose()?;
    let login = credentials.login.as_ref().map(authorization).transpose()?;
    let _ = ADMIN_CREDENTIALS.set(AdminCredentials { tls, login }); // set once per process
    Ok(())
}

/// An HTTP client for admin ports, with this timeout.
pub(super) fn agent(patience: Duration) -> Agent {
    let agent = Agent::config_builder().timeout_global(Some(patience)).http_status_as_error(false).proxy(None);
    let Some(AdminCredentials { tls, login }) = ADMIN_CREDENTIALS.get() else { return agent.build().into() };
    let agent = match tls {
        Some(tls) => agent.tls_config(tls.clone()),
        None => agent,
    };
    match login {
        Some(login) => logged_in(agent, login.clone()).into(),
        None => agent.build().into(),
    }
}

fn logged_in(agent: ConfigBuilder<ureq::typestate::AgentScope>, login: HeaderValue) -> Config {
    let log_in = move |mut request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        request.headers_mut().insert(AUTHORIZATION, login.clone());
        next.handle(request)
    };
    agent.middleware(log_in).build()
}

/// URL of a path at an admin port.
pub(super) fn url(address: &str, path: &str) -> String {
    let has_tls = ADMIN_CREDENTIALS.get().is_some_and(|shown| shown.tls.is_some());
    format!("{}://{address}/{path}", if has_tls { "https" } else { "http" })
}

/// The ports for clients at these addresses, with the credentials in `access`.
pub(super) fn nodes(addresses: Vec<SocketAddr>, access: &AccessArgs) -> Result<Nodes> {
    let Credentials { ca, certificate, login } = access.find(&variable)?;
    let nodes = match (ca, certificate) {
        (Some(_), None) => {
            let advice = Advice("add an operator's certificate: --cert FILE.pem --key FILE.key");
            return Err(anyhow!("this command needs a client certificate").context(advice));
        }
        (_, Some(files)) => Nodes::from(addresses).tls(Tls::open(files)?),
        (None, None) => addresses.into(),
    };
    Ok(match login {
        Some(login) => nodes.user(&login.user, &password(&login)?),
        None => nodes,
    })
}

fn authorization(login: &Login) -> Result<HeaderValue> {
    let pair = BASE64_STANDARD.encode(format!("{}:{}", login.user, password(login)?));
    let mut value = HeaderValue::from_str(&format!("Basic {pair}"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Reads the password from the first line of the file.
fn password(login: &Login) -> Result<String> {
    let path = &login.password_file;
    let text = String::from_utf8(read(path)?).with_context(|| format!("{} is not UTF-8 text", path.display()))?;
    match text.lines().next() {
        Some(line) if !line.is_empty() => Ok(line.to_owned()),
        _ => bail!("{}: expected a password in the first line", path.display()),
    }
}

fn tls_config(ca: &Path, certificate: Option<&TlsFiles>) -> Result<TlsConfig> {
    let authorities = certificates(ca)?;
    if authorities.is_empty() {
        bail!("{} has no certificate: expected ca.pem of `ukehi cert create`", ca.display());
    }
    let config = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&authorities))
        .unversioned_rustls_crypto_provider(tls::provider());
    let Some(files) = certificate else { return Ok(config.build()) };
    Tls::open(files.clone())?; // reports invalid files in detail
    let key = PrivateKey::from_pem(&read(&files.key)?)?;
    Ok(config.client_cert(Some(ClientCert::new_with_certs(&certificates(&files.cert)?, key))).build())
}

fn certificates(path: &Path) -> Result<Vec<Certificate<'static>>> {
    let items = parse_pem(&read(path)?).collect::<Result<Vec<_>, _>>()?;
    Ok(items.into_iter().filter_map(|it| if let PemItem::Certificate(it) = it { Some(it) } else { None }).collect())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("{} can't be read", path.display()))
}
