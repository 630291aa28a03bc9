//! Settings and credentials for S3, from variables and from the files of AWS' command line.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::{Certificate, ClientConfigKey, ClientOptions, CredentialProvider};

use crate::OpenError;
use crate::bucket::{Bucket, client_settings, no_retries, parse_endpoint, secure_host};
use crate::environment::{Environment, is_true};
use crate::ini::{Section, read_section};
use crate::proxy::Proxy;

/// Settings of a profile that variables can also give.
const IN_PROFILES: [(&str, Key); 5] = [
    ("region", Key::Region),
    ("endpoint_url", Key::Endpoint),
    ("web_identity_token_file", Key::WebIdentityTokenFile),
    ("role_arn", Key::RoleArn),
    ("role_session_name", Key::RoleSessionName),
];

/// Ways to get credentials that need a person, another program or a second identity.
const UNSUPPORTED: [&str; 6] =
    ["sso_session", "sso_start_url", "login_session", "credential_process", "source_profile", "credential_source"];

/// The sources of credentials besides keys and the machine's role, each with all settings that it needs.
/// With only a part of them, `object_store` would ask the machine.
const SOURCES: [&[Key]; 3] = [
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
];

pub(crate) struct Settings {
    builder: AmazonS3Builder,
    endpoint: Option<String>,
}

impl Settings {
    /// Combines the variables with the profile. Variables take precedence.
    pub(crate) fn read(environment: &Environment) -> Result<Self, OpenError> {
        let mut variables: Vec<(Key, &str)> = environment.settings("AWS_").collect();
        variables.extend(environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT").map(|it| (Key::MetadataEndpoint, it)));
        let has = |wanted: Key| variables.iter().any(|(key, _)| *key == wanted);
        let has_keys = has(Key::AccessKeyId) || has(Key::SecretAccessKey);
        let profile = Profile::new(environment);
        let values = match profile.read() {
            // The files of another user, for example, are no obstacle to keys in variables.
            Err(OpenError::File { .. }) if has_keys => Section::new(),
            values => values?,
        };
        let mut settings = Self::combine(ClientOptions::new(), &variables, &values);
        let bundle = environment.get("AWS_CA_BUNDLE").or_else(|| values.get("ca_bundle").map(String::as_str));
        if let Some(bundle) = bundle.filter(|_| settings.needs_tls()) {
            settings = Self::combine(trusting(Path::new(bundle))?, &variables, &values);
        }
        if has_keys {
            return Ok(settings);
        }
        if !has(Key::WebIdentityTokenFile) {
            if let Some(setting) = UNSUPPORTED.iter().find(|name| values.contains_key(**name)) {
                return Err(no_credentials(&format!(
                    "the profile {} uses {setting}, which a node can't",
                    profile.name
                )));
            }
            if values.contains_key("aws_access_key_id") {
                profile.keys()?;
                settings.builder = settings.builder.with_credentials(Arc::new(profile));
                return Ok(settings);
            }
        }
        settings.check_source(environment).map(|()| settings)
    }

    fn combine(client: ClientOptions, variables: &[(Key, &str)], profile: &Section) -> Self {
        let builder = AmazonS3Builder::new().with_client_options(client);
        let mut builder = variables.iter().fold(builder, |it, (key, value)| it.with_config(*key, *value));
        for (name, key) in IN_PROFILES {
            if let Some(value) = profile.get(name).filter(|_| builder.get_config_value(&key).is_none()) {
                builder = builder.with_config(key, value);
            }
        }
        let endpoint = builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint));
        Self { builder, endpoint }
    }

    fn has(&self, key: &Key) -> bool {
        self.builder.get_config_value(key).is_some()
    }

    /// Checks that a node without keys has another source of credentials, or may ask the machine.
    fn check_source(&self, environment: &Environment) -> Result<(), OpenError> {
        let is_unsigned = self.builder.get_config_value(&Key::SkipSignature).is_some_and(|it| is_true(&it));
        if is_unsigned || SOURCES.iter().any(|keys| keys.iter().all(|key| self.has(key))) {
            return Ok(());
        }
        if environment.get("AWS_EC2_METADATA_DISABLED").is_some_and(is_true) {
            let reason = "there are no credentials for S3, or only a part of the settings of a role, and \
                          AWS_EC2_METADATA_DISABLED forbids asking the machine";
            return Err(no_credentials(reason));
        }
        let may_ask_machine = self.is_amazon() || self.has(&Key::MetadataEndpoint);
        if may_ask_machine { Ok(()) } else { Err(no_credentials("there are no credentials for S3")) }
    }

    /// Whether requests go to Amazon's network, and not to another provider or to the user's own.
    pub(crate) fn is_amazon(&self) -> bool {
        let names_amazon =
            |endpoint: &str| parse_endpoint(endpoint).is_ok_and(|it| it.host_str().and_then(within_amazon).is_some());
        self.endpoint.as_deref().is_none_or(names_amazon)
    }

    /// With an endpoint without TLS, only a web identity still needs it.
    fn needs_tls(&self) -> bool {
        !self.endpoint.as_ref().is_some_and(|it| it.starts_with("http:")) || self.has(&Key::WebIdentityTokenFile)
    }

    pub(crate) fn open(self, bucket: &str) -> Result<Bucket, OpenError> {
        let mut client = client_settings(self.endpoint.as_deref())?;
        if !self.needs_tls() {
            client.push((ClientConfigKey::NoSystemCertificates, "true".to_owned())); // the system may have none
        }
        let region = self.builder.get_config_value(&Key::Region).unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = self.endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let is_at_provider = secure_host(&endpoint).is_some_and(|host| is_providers_own(&host));
        let proxy = Proxy::for_server(&endpoint, |key| self.builder.get_config_value(&Key::Client(key)));
        let builder = client.into_iter().fold(self.builder, |it, (key, value)| it.with_config(Key::Client(key), value));
        let store = builder.with_bucket_name(bucket).with_retry(no_retries()).build();
        Ok(Bucket { store: Box::new(store.map_err(|error| OpenError::of_client(&error))?), is_at_provider, proxy })
    }
}

/// The part of a host's name before Amazon's domain.
fn within_amazon(host: &str) -> Option<&str> {
    host.strip_suffix(".amazonaws.com").or_else(|| host.strip_suffix(".amazonaws.com.cn"))
}

/// Whether a host is S3 itself, or Cloudflare's R2. Customers' machines and load balancers have names
/// in Amazon's domain, too: there, the label before the region names another service.
fn is_providers_own(host: &str) -> bool {
    let is_s3 = |label: &str| label == "s3" || label.starts_with("s3-") || label.starts_with("s3express-");
    let is_region = |label: &str| label.ends_with(|it: char| it.is_ascii_digit()) && !label.starts_with("compute-");
    let mut labels = within_amazon(host).unwrap_or_default().rsplit('.');
    let service = labels.find(|label| is_s3(label) || !is_region(label) && !["vpce", "dualstack"].contains(label));
    service.is_some_and(is_s3) || host.ends_with(".r2.cloudflarestorage.com")
}

/// Settings of a client that trusts the authorities in this file, besides those of the system.
fn trusting(bundle: &Path) -> Result<ClientOptions, OpenError> {
    let unusable = |reason: String| {
        let what = format!("{} (AWS_CA_BUNDLE, or ca_bundle in the profile)", bundle.display());
        OpenError::Settings(format!("expected certificates in PEM format in {what}, but {reason}"))
    };
    let text = std::fs::read(bundle).map_err(|error| unusable(format!("it can't be read: {error}")))?;
    let certificates = Certificate::from_pem_bundle(&text).ok().filter(|found| !found.is_empty());
    let certificates = certificates.ok_or_else(|| unusable("it has none, or a damaged one".to_owned()))?;
    Ok(certificates.into_iter().fold(ClientOptions::new(), ClientOptions::with_root_certificate))
}

/// A profile in `~/.aws/config` and `~/.aws/credentials`.
#[derive(Debug)]
struct Profile {
    name: String,
    /// Whether `AWS_PROFILE` names it, so that it must exist.
    is_named: bool,
    config: Option<PathBuf>,
    credentials: Option<PathBuf>,
}

impl Profile {
    fn new(environment: &Environment) -> Self {
        let name = environment.get("AWS_PROFILE");
        Self {
            name: name.unwrap_or("default").to_owned(),
            is_named: name.is_some(),
            config: environment.path("AWS_CONFIG_FILE", ".aws/config"),
            credentials: environment.path("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        }
    }

    /// The values of both files. Those of the credentials take precedence.
    fn read(&self) -> Result<Section, OpenError> {
        let name = &self.name;
        let mut sections = Vec::new();
        if let Some(file) = &self.config {
            sections.extend(if name == "default" { read_section(file, name)? } else { None });
            sections.extend(read_section(file, &format!("profile {name}"))?);
        }
        if let Some(file) = &self.credentials {
            sections.extend(read_section(file, name)?);
        }
        if sections.is_empty() && self.is_named {
            let files = [&self.credentials, &self.config].map(|file| file.as_ref().map(|it| it.display().to_string()));
            let files = files.map(|file| file.unwrap_or_else(|| "a home directory".to_owned())).join(" or ");
            return Err(OpenError::Settings(format!("AWS_PROFILE is {name}: expected a profile in {files}")));
        }
        Ok(sections.into_iter().flatten().collect())
    }

    fn keys(&self) -> Result<AwsCredential, OpenError> {
        let mut values = self.read()?;
        let mut required = |key: &str| {
            values.remove(key).ok_or_else(|| OpenError::Settings(format!("the profile {} has no {key}", self.name)))
        };
        let (key_id, secret_key) = (required("aws_access_key_id")?, required("aws_secret_access_key")?);
        Ok(AwsCredential { key_id, secret_key, token: values.remove("aws_session_token") })
    }
}

/// Reads the files for each request, so that renewed keys need no restart.
#[async_trait::async_trait]
impl CredentialProvider for Profile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let failed = |error| {
            let source = amaters_cluster::error::with_causes(&error).into();
            object_store::Error::Generic { store: "S3", source }
        };
        self.keys().map(Arc::new).map_err(failed)
    }
}

fn no_credentials(reason: &str) -> OpenError {
    OpenError::Settings(format!(
        "{reason}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put both keys into ~/.aws/credentials"
    ))
}
