//! Settings and credentials for S3, from variables and from the files of AWS' command line.

use std::path::PathBuf;
use std::sync::Arc;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::{ClientConfigKey, CredentialProvider};

use crate::OpenError;
use crate::bucket::{client_settings, no_retries, parse_endpoint};
use crate::environment::Environment;
use crate::ini::{Section, read_section};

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

/// Settings that name a source of credentials, or say that none are needed.
const SOURCES: [Key; 7] = [
    Key::AccessKeyId,
    Key::SecretAccessKey,
    Key::WebIdentityTokenFile,
    Key::ContainerCredentialsRelativeUri,
    Key::ContainerCredentialsFullUri,
    Key::MetadataEndpoint,
    Key::SkipSignature,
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
        let mut builder =
            variables.iter().fold(AmazonS3Builder::new(), |it, (key, value)| it.with_config(*key, *value));
        for (name, key) in IN_PROFILES {
            if let Some(value) = values.get(name).filter(|_| builder.get_config_value(&key).is_none()) {
                builder = builder.with_config(key, value);
            }
        }
        let endpoint = builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint));
        let mut settings = Self { builder, endpoint };
        let may_ask_machine = settings.is_amazon()
            && !environment.get("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        if has_keys || has(Key::WebIdentityTokenFile) {
            return Ok(settings);
        }
        if let Some(setting) = UNSUPPORTED.iter().find(|name| values.contains_key(**name)) {
            return Err(no_credentials(&format!("the profile {} uses {setting}, which a node can't", profile.name)));
        }
        if values.contains_key("aws_access_key_id") {
            profile.keys()?;
            settings.builder = settings.builder.with_credentials(Arc::new(profile));
        } else if !may_ask_machine && !SOURCES.into_iter().any(has) && !values.contains_key("web_identity_token_file") {
            return Err(no_credentials("there are no credentials for S3"));
        }
        Ok(settings)
    }

    /// Whether requests go to Amazon, and not to another provider or to the user's own server.
    pub(crate) fn is_amazon(&self) -> bool {
        let is_amazons = |host: &str| host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn");
        let names_amazon =
            |endpoint: &str| parse_endpoint(endpoint).is_ok_and(|it| it.host_str().is_some_and(is_amazons));
        self.endpoint.as_deref().is_none_or(names_amazon)
    }

    pub(crate) fn open(self, bucket: &str) -> Result<AmazonS3, OpenError> {
        let mut client = client_settings(self.endpoint.as_deref())?;
        // Only a web identity would still need TLS, so a system without certificates is no obstacle.
        if self.endpoint.is_some_and(|endpoint| endpoint.starts_with("http:"))
            && self.builder.get_config_value(&Key::WebIdentityTokenFile).is_none()
        {
            client.push((ClientConfigKey::NoSystemCertificates, "true".to_owned()));
        }
        let builder = client.into_iter().fold(self.builder, |it, (key, value)| it.with_config(Key::Client(key), value));
        builder.with_bucket_name(bucket).with_retry(no_retries()).build().map_err(|error| OpenError::of_client(&error))
    }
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
