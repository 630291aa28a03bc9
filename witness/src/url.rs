//! The address of a witness.

use std::fmt;
use std::str::FromStr;

use reqwest::Url;

use crate::OpenError;

/// `s3://BUCKET/NAME`, `gs://BUCKET/NAME`, `az://CONTAINER/NAME`, `https://HOST/PATH` or
/// `http://HOST/PATH`.
///
/// It is displayed without user, password and query, which may be secret.
#[derive(Clone, PartialEq, Eq)]
pub struct WitnessUrl {
    scheme: Scheme,
    url: Url,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    S3,
    Google,
    Azure,
    Http,
}

impl WitnessUrl {
    pub(crate) fn scheme(&self) -> Scheme {
        self.scheme
    }

    pub(crate) fn bucket(&self) -> &str {
        self.url.host_str().unwrap_or_default()
    }

    pub(crate) fn with_secrets(&self) -> &Url {
        &self.url
    }
}

impl FromStr for WitnessUrl {
    type Err = OpenError;

    fn from_str(text: &str) -> Result<Self, OpenError> {
        let url = Url::parse(text).map_err(|error| OpenError::Url(format!("it is no URL: {error}")))?;
        let scheme = match url.scheme() {
            "s3" => Scheme::S3,
            "gs" => Scheme::Google,
            "az" => Scheme::Azure,
            "http" | "https" => Scheme::Http,
            _ => return Err(OpenError::Url("it begins with none of them".to_owned())),
        };
        let has_extras = url.port().is_some() || url.authority().contains('@') || url.query().is_some();
        let fault = if url.host_str().is_none_or(str::is_empty) {
            "it names no bucket"
        } else if url.fragment().is_some() {
            "it contains a #: write that as %23"
        } else if scheme != Scheme::Http && has_extras {
            "it has a user, a port or a query: name servers and credentials by variables, such as AWS_ENDPOINT_URL"
        } else if scheme != Scheme::Http && url.path().trim_matches('/').is_empty() {
            "it names no object in the bucket"
        } else {
            return Ok(Self { scheme, url });
        };
        Err(OpenError::Url(fault.to_owned()))
    }
}

impl fmt::Display for WitnessUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self.url.port().map(|port| format!(":{port}")).unwrap_or_default();
        write!(f, "{}://{}{port}{}", self.url.scheme(), self.bucket(), self.url.path())
    }
}

impl fmt::Debug for WitnessUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_secrets() {
        for (text, shown) in [
            ("s3://bucket/a/b", "s3://bucket/a/b"),
            (" S3://bucket/name/\r\n", "s3://bucket/name/"),
            ("https://user:secret@[::1]:8443/pair?token=secret", "https://[::1]:8443/pair"),
        ] {
            let url: WitnessUrl = text.parse().expect(text);
            assert_eq!((url.to_string(), format!("{url:?}")), (shown.to_owned(), shown.to_owned()));
        }
    }

    #[test]
    fn a_wrong_url_is_explained_without_secrets() {
        for (text, reason) in [
            ("bucket/secret", "it is no URL"),
            ("ftp://user:secret@host/name", "none of them"),
            ("s3:///secret", "no bucket"),
            ("gs://bucket/", "no object"),
            ("s3://key:secret@bucket/name", "AWS_ENDPOINT_URL"),
            ("s3://localhost:9000/bucket/name", "AWS_ENDPOINT_URL"),
            ("az://container/name#secret", "%23"),
        ] {
            let said = text.parse::<WitnessUrl>().expect_err(text).to_string();
            assert!(said.contains(reason) && said.contains("s3://BUCKET/NAME") && !said.contains("secret"), "{said}");
        }
    }
}
