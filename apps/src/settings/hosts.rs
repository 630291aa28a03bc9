//! The services that an app may call.

use std::str::FromStr;

use reqwest::Url;

/// A scheme, a host and a port. Without a scheme it is `https`; `*.example.com` is any host below
/// `example.com`.
#[derive(Clone, Debug)]
pub(crate) struct AllowedHost {
    url: Url,
    is_wildcard: bool,
}

impl AllowedHost {
    pub(crate) fn allows(&self, url: &Url) -> bool {
        let is_below = |(host, parent): (&str, &str)| host.strip_suffix(parent).is_some_and(|it| it.ends_with('.'));
        let host_matches = if self.is_wildcard {
            url.domain().zip(self.url.domain()).is_some_and(is_below)
        } else {
            url.host() == self.url.host()
        };
        host_matches
            && url.scheme() == self.url.scheme()
            && url.port_or_known_default() == self.url.port_or_known_default()
    }
}

impl FromStr for AllowedHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
        let (is_wildcard, host) = rest.strip_prefix("*.").map_or((false, rest), |parent| (true, parent));
        let is_origin = |url: &Url| {
            matches!(url.scheme(), "http" | "https")
                && !host.trim_end_matches('/').contains(['/', '?', '#', '@', '*'])
                && (!is_wildcard || url.domain().is_some())
        };
        let url = Url::parse(&format!("{scheme}://{host}")).ok().filter(is_origin).ok_or_else(|| {
            format!(
                "an outgoing host is {text:?}: expected one such as api.example.com, *.example.com or \
                 http://10.0.0.5:9000, without a path"
            )
        })?;
        Ok(Self { url, is_wildcard })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_host_and_port_must_match() {
        for (host, url, is_allowed) in [
            ("Example.com", "https://example.COM:443/a?b", true),
            ("https://example.com/", "http://example.com:443/", false),
            ("example.com", "https://example.com:8443/", false),
            ("example.com", "https://a.example.com/", false),
            ("example.com", "https://example.com@other.test/", false),
            ("*.example.com", "https://a.b.example.com/", true),
            ("*.example.com", "https://example.com/", false),
            ("*.example.com", "https://anexample.com/", false),
            ("http://[::1]:9000", "http://[::1]:9000/", true),
        ] {
            assert_eq!(host.parse::<AllowedHost>().unwrap().allows(&url.parse().unwrap()), is_allowed, "{host} {url}");
        }
    }

    #[test]
    fn only_origins_are_accepted() {
        for text in ["", "*", "example.com/api", "ftp://example.com", "a@example.com", "*.10.0.0.1", "example.com:*"] {
            assert!(text.parse::<AllowedHost>().is_err(), "{text}");
        }
    }
}
