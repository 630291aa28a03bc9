//! The settings of an app, and their valid ranges.

pub(crate) mod hosts;
mod units;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use ukehi_keyvalue::Buckets;

use hosts::AllowedHost;

/// Maximum size of the settings as JSON, in bytes.
const MAX_BYTES: usize = 48 << 10;

/// The settings of one version of an app. In TOML and JSON, names have hyphens, and sizes and times
/// may be texts such as `64MiB` and `500ms`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// The app serves this path and all below it. Empty for `/` and the app's name.
    pub route: String,
    /// Whether the route is removed from the path that the app sees.
    pub strip_route: bool,
    /// Whether each operation is committed by itself, instead of each request.
    pub single_operations: bool,
    /// Maximum memory of one instance, in bytes.
    #[serde(deserialize_with = "units::size")]
    pub memory: u64,
    /// Maximum memory of all instances and buffered bodies on one node, in bytes.
    #[serde(deserialize_with = "units::size")]
    pub total_memory: u64,
    /// Time limit of a request, without its commit.
    #[serde(with = "units::time")]
    pub timeout: Duration,
    /// Maximum number of requests at a time on one node. Further ones wait.
    pub concurrency: u32,
    /// Maximum size of a request's body, in bytes.
    #[serde(deserialize_with = "units::size")]
    pub max_request_body: u64,
    /// Maximum size of a response's body, in bytes.
    #[serde(deserialize_with = "units::size")]
    pub max_response_body: u64,
    /// Maximum number of keys that one transaction reads or writes.
    pub max_keys: u32,
    /// The services that the app may call, such as `https://api.example.com`.
    pub outgoing_hosts: Vec<String>,
    /// Buckets besides the app's own: their names and the prefixes of their keys.
    pub buckets: BTreeMap<String, String>,
    /// The same, for buckets that the app may only read.
    pub read_only_buckets: BTreeMap<String, String>,
    /// Values of `wasi:config`.
    pub config: BTreeMap<String, String>,
    /// Values of `wasi:config` that are never shown.
    pub secrets: BTreeMap<String, String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            route: String::new(),
            strip_route: false,
            single_operations: false,
            memory: 128 << 20,
            total_memory: 512 << 20,
            timeout: Duration::from_secs(10),
            concurrency: 128,
            max_request_body: 8 << 20,
            max_response_body: 8 << 20,
            max_keys: 1000,
            outgoing_hosts: Vec::new(),
            buckets: BTreeMap::new(),
            read_only_buckets: BTreeMap::new(),
            config: BTreeMap::new(),
            secrets: BTreeMap::new(),
        }
    }
}

impl Settings {
    /// Checks the settings of the app `name`, and gives the route its usual form.
    ///
    /// # Errors
    /// The first invalid setting, with the expected values.
    pub fn checked(mut self, name: &str) -> Result<Self, String> {
        check_name(name)?;
        self.route = usual_route(if self.route.is_empty() { name } else { &self.route })?;
        check_range("memory", ByteSize(self.memory), ByteSize::mib(1), ByteSize::gib(4))?;
        check_range("total-memory", ByteSize(self.total_memory), ByteSize(self.memory), ByteSize::tib(1))
            .map_err(|error| format!("{error}, so that it has room for the memory of one instance"))?;
        check_range("max-request-body", ByteSize(self.max_request_body), ByteSize(0), ByteSize::tib(1))?;
        check_range("max-response-body", ByteSize(self.max_response_body), ByteSize(0), ByteSize::tib(1))?;
        check_range("concurrency", self.concurrency, 1, 512)?;
        check_range("max-keys", self.max_keys, 1, 20_000)?;
        if !(Duration::from_millis(10)..=Duration::from_secs(24 * 3600)).contains(&self.timeout) {
            return Err(format!("timeout is {}: expected 10ms to 24h", humantime::format_duration(self.timeout)));
        }
        if !self.allowed_hosts()?.is_empty() && !self.single_operations {
            return Err("a request that calls other services can't be repeated, so it can't be a transaction: set \
                        single-operations together with outgoing-hosts"
                .to_owned());
        }
        if let Some(name) = self.secrets.keys().find(|name| self.config.contains_key(*name)) {
            return Err(format!("{name:?} is both in config and in secrets: remove one"));
        }
        if let Some(name) = self.buckets.keys().find(|name| self.read_only_buckets.contains_key(*name)) {
            return Err(format!("{name:?} is both in buckets and in read-only-buckets: remove one"));
        }
        let bytes = serde_json::to_vec(&self).map_or(0, |json| json.len());
        if bytes > MAX_BYTES {
            return Err(format!("the settings have {bytes} bytes: expected at most {MAX_BYTES}"));
        }
        Ok(self)
    }

    /// The buckets of the app `name`: the prefix of each, and whether the app may write.
    #[must_use]
    pub fn prefixes(&self, name: &str) -> BTreeMap<String, (String, bool)> {
        let writable = self.buckets.iter().map(|(bucket, prefix)| (bucket.clone(), (prefix.clone(), true)));
        let readable = self.read_only_buckets.iter().map(|(bucket, prefix)| (bucket.clone(), (prefix.clone(), false)));
        let mut all: BTreeMap<_, _> = writable.chain(readable).collect();
        let own = all.get("default").or_else(|| all.get("")).cloned().unwrap_or_else(|| (format!("{name}:"), true));
        for bucket in ["", "default"] {
            all.entry(bucket.to_owned()).or_insert_with(|| own.clone());
        }
        all
    }

    pub(crate) fn allowed_buckets(&self, name: &str) -> Buckets {
        self.prefixes(name).into_iter().fold(Buckets::new(), |buckets, (bucket, (prefix, is_writable))| {
            if is_writable { buckets.allow(bucket, prefix) } else { buckets.allow_reading(bucket, prefix) }
        })
    }

    pub(crate) fn allowed_hosts(&self) -> Result<Vec<AllowedHost>, String> {
        self.outgoing_hosts.iter().map(|host| host.parse()).collect()
    }

    /// The settings with the names of the secrets, but without their values.
    pub(crate) fn without_secrets(&self) -> Self {
        let secrets = self.secrets.keys().map(|name| (name.clone(), "(hidden)".to_owned())).collect();
        Self { secrets, ..self.clone() }
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("route", &self.route).finish_non_exhaustive()
    }
}

/// Checks the name of an app.
///
/// # Errors
/// The expected form.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() <= 64 && name.starts_with(|it: char| it.is_ascii_alphanumeric()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!("the name is {name:?}: expected a letter or digit, then up to 63 letters, digits, '.', '_' or '-'"))
}

/// The route with a slash at its start, and none at its end. Spin's `/shop/...` is `/shop`.
fn usual_route(route: &str) -> Result<String, String> {
    let path = route.strip_suffix("/...").or_else(|| route.strip_suffix("/*")).unwrap_or(route).trim_matches('/');
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~%@+".contains(&byte);
    let is_segment = |segment: &str| !matches!(segment, "" | "." | "..") && segment.bytes().all(is_allowed);
    if path.len() < 256 && (path.is_empty() || path.split('/').all(is_segment)) {
        return Ok(format!("/{path}"));
    }
    Err(format!("route is {route:?}: expected a path such as /shop or /, with other characters than ASCII as %C3%A9"))
}

#[expect(clippy::needless_pass_by_value, reason = "all are numbers")]
fn check_range<T: PartialOrd + Display>(setting: &str, value: T, min: T, max: T) -> Result<(), String> {
    if min <= value && value <= max { Ok(()) } else { Err(format!("{setting} is {value}: expected {min} to {max}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(json: &str) -> Result<Settings, String> {
        serde_json::from_str::<Settings>(json).map_err(|error| error.to_string())?.checked("shop")
    }

    #[test]
    fn routes_get_their_usual_form() {
        for (given, route) in [("", "/shop"), ("/", "/"), ("a/b/", "/a/b"), ("/a/...", "/a"), ("/*", "/")] {
            assert_eq!(checked(&format!(r#"{{"route": "{given}"}}"#)).unwrap().route, route);
        }
    }

    #[test]
    fn settings_are_read_back_as_they_are_stored() {
        let settings = checked(r#"{"memory": "64MiB", "timeout": "1500ms", "max-request-body": 10}"#).unwrap();
        assert_eq!((settings.memory, settings.timeout.as_millis(), settings.max_request_body), (64 << 20, 1500, 10));
        assert_eq!(checked(&serde_json::to_string(&settings).unwrap()), Ok(settings));
    }

    #[test]
    fn invalid_settings_are_explained() {
        for (json, words) in [
            (r#"{"route": "/a?b"}"#, "expected a path"),
            (r#"{"route": "/a/../b"}"#, "expected a path"),
            (r#"{"memory": "1GiB"}"#, "total-memory is 512.0 MiB: expected 1.0 GiB to"),
            (r#"{"memory": "much"}"#, "expected a size"),
            (r#"{"timeout": "0s"}"#, "expected 10ms to 24h"),
            (r#"{"concurrency": 0}"#, "expected 1 to 512"),
            (r#"{"outgoing-hosts": ["example.com"]}"#, "set single-operations"),
            (r#"{"config": {"a": "1"}, "secrets": {"a": "2"}}"#, "remove one"),
            (r#"{"rout": "/"}"#, "unknown field"),
        ] {
            let error = checked(json).unwrap_err();
            assert!(error.contains(words), "{json}: {error}");
        }
    }

    #[test]
    fn both_names_of_the_own_bucket_have_one_prefix() {
        let own = |json| checked(json).unwrap().prefixes("shop").into_values().collect::<Vec<_>>();
        assert_eq!(own("{}"), vec![("shop:".to_owned(), true); 2]);
        assert_eq!(own(r#"{"read-only-buckets": {"default": "old:"}}"#), vec![("old:".to_owned(), false); 2]);
    }
}
