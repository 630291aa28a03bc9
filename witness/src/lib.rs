//! Witnesses for two Ukehi nodes in S3, GCS, Azure or an HTTP server.
//!
//! ```no_run
//! use amaters_cluster::{RaftConfig, RaftNode};
//! use ukehi_witness::RemoteWitness;
//!
//! let peers = [(1, "10.0.0.1:7101"), (2, "10.0.0.2:7101")];
//! let witness = RemoteWitness::open(&"s3://my-bucket/ukehi".parse()?)?;
//! let builder = RaftNode::builder(RaftConfig::with_addresses(1, peers)).witness(witness);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | URL | credentials, from the first source that has them |
//! |---|---|
//! | `s3://BUCKET/NAME` | `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; the profile `AWS_PROFILE` in `~/.aws`; the role of the pod, container or machine. `AWS_ENDPOINT_URL` names another provider, or your own server, and `AWS_CA_BUNDLE` a private authority |
//! | `gs://BUCKET/NAME` | `GOOGLE_APPLICATION_CREDENTIALS`; gcloud's default credentials; the machine's service account |
//! | `az://CONTAINER/NAME` | `AZURE_STORAGE_CONNECTION_STRING`, or `AZURE_STORAGE_ACCOUNT` with a key, a SAS token or a service principal; `~/.azure/config`; the managed identity |
//! | `https://HOST/PATH`, `http://HOST/PATH` | `USER:PASSWORD@` before the host, or a query |
//!
//! No failed request is repeated here: a repeated write could create an object again that was deleted in
//! the meantime. Errors contain no credentials.

mod aws;
mod azure;
mod bucket;
mod conditions;
mod environment;
mod error;
mod google;
mod http;
mod ini;
mod proxy;
#[cfg(test)]
mod tests;
mod url;

use std::fmt;
use std::time::Duration;

use amaters_cluster::witness::{Witness, WitnessError, WitnessObject, WriteOutcome};

use bucket::{Bucket, BucketObject};
use conditions::Checked;
use environment::Environment;
pub use error::OpenError;
use http::HttpObject;
use proxy::Proxy;
use url::Scheme;
pub use url::WitnessUrl;

/// How long an idle connection is kept. The requests of one failover share a connection, but none
/// waits for one that a router has forgotten in the meantime.
const IDLE_CONNECTION: Duration = Duration::from_secs(2);

/// A larger object belongs to another program, and is not downloaded.
const MAX_OBJECT_BYTES: u64 = 1024;

/// The witness at a [`WitnessUrl`].
pub struct RemoteWitness {
    url: WitnessUrl,
    object: Object,
    proxy: Proxy,
}

enum Object {
    /// At Amazon, Cloudflare, Google or Microsoft, which are known to honour conditions.
    Cloud(BucketObject),
    /// At another server with one of their protocols.
    OtherBucket(Checked<BucketObject>),
    Http(Checked<HttpObject>),
}

impl RemoteWitness {
    /// Prepares requests to this URL, with the settings and credentials that the variables of the
    /// process name. Sends no request yet.
    ///
    /// # Errors
    /// Settings or credentials are incomplete, or their files can't be read.
    pub fn open(url: &WitnessUrl) -> Result<Self, OpenError> {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Self::open_with(url, std::env::vars_os().filter_map(text))
    }

    /// Like [`RemoteWitness::open`], with these variables instead of those of the process.
    ///
    /// # Errors
    /// As [`RemoteWitness::open`].
    pub fn open_with(
        url: &WitnessUrl,
        variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Self, OpenError> {
        let environment = Environment::new(variables);
        let Bucket { store, is_at_provider, proxy } = match url.scheme() {
            Scheme::S3 => aws::Settings::read(&environment)?.open(url.bucket())?,
            Scheme::Google => google::open(url.bucket(), &environment)?,
            Scheme::Azure => azure::open(url.bucket(), &environment)?,
            Scheme::Http => {
                let object = Object::Http(Checked::new(HttpObject::new(url)?, http::WRONG_VERSION));
                return Ok(Self { url: url.clone(), object, proxy: Proxy::for_server(&url.to_string(), |_| None) });
            }
        };
        let object = BucketObject::new(store, url)?;
        let object = if is_at_provider {
            Object::Cloud(object)
        } else {
            Object::OtherBucket(Checked::new(object, bucket::WRONG_VERSION))
        };
        Ok(Self { url: url.clone(), object, proxy })
    }
}

impl Witness for RemoteWitness {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        let found = match &self.object {
            Object::Cloud(object) => object.read().await,
            Object::OtherBucket(object) => object.read().await,
            Object::Http(object) => object.read().await,
        };
        found.map_err(|error| self.proxy.explain(error))
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        let outcome = match &self.object {
            Object::Cloud(object) => object.write(replaces, bytes).await.or_else(error::busy_as_conflict),
            Object::OtherBucket(object) => object.write(replaces, bytes).await,
            Object::Http(object) => object.write(replaces, bytes).await,
        };
        outcome.map_err(|error| self.proxy.explain(error))
    }

    fn is_known_to_be_atomic(&self) -> bool {
        matches!(self.object, Object::Cloud(_))
    }
}

impl fmt::Debug for RemoteWitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteWitness").field(&self.url).finish()
    }
}
