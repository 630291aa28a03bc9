//! The proxy on the way to a server. If it is down, errors would otherwise seem to be the server's.

use amaters_cluster::witness::WitnessError;
use hyper_util::client::proxy::matcher::Matcher;
use object_store::ClientConfigKey;

use crate::error::Unreached;

/// Host and port of a proxy, if requests take one.
#[derive(Debug)]
pub(crate) struct Proxy(Option<String>);

impl Proxy {
    /// The proxy for a server, as the HTTP client chooses it: by its settings, or else by the
    /// variables of the process.
    pub(crate) fn for_server(url: &str, setting: impl Fn(ClientConfigKey) -> Option<String>) -> Self {
        let excluded = setting(ClientConfigKey::ProxyExcludes).unwrap_or_default();
        let named = setting(ClientConfigKey::ProxyUrl).map(|proxy| Matcher::builder().all(proxy).no(excluded).build());
        let proxy = url.parse().ok().and_then(|url| named.unwrap_or_else(Matcher::from_env).intercept(&url));
        Self(proxy.and_then(|proxy| Some(proxy.uri().authority()?.to_string())))
    }

    /// Names the proxy in the error of a request that has not reached the server.
    pub(crate) fn explain(&self, error: WitnessError) -> WitnessError {
        match self.0.as_ref().filter(|_| error.is::<Unreached>()) {
            Some(proxy) => {
                format!("{error}. Requests go through the proxy {proxy}: check it, or add the server to NO_PROXY")
                    .into()
            }
            None => error,
        }
    }
}
