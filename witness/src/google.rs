//! Settings and credentials for Google Cloud Storage. `object_store` reads gcloud's files itself.

use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Key};

use crate::OpenError;
use crate::bucket::{Bucket, client_settings, no_retries, secure_host};
use crate::environment::Environment;
use crate::proxy::Proxy;

const GOOGLE: &str = "https://storage.googleapis.com";

pub(crate) fn open(bucket: &str, environment: &Environment) -> Result<Bucket, OpenError> {
    let variables = environment.settings::<Key>("GOOGLE_");
    let builder = variables.fold(GoogleCloudStorageBuilder::new(), |it, (key, value)| it.with_config(key, value));
    let endpoint = builder.get_config_value(&Key::BaseUrl);
    let client = client_settings(endpoint.as_deref())?;
    let is_at_provider =
        endpoint.as_deref().map_or_else(|| !names_endpoint(&builder), |it| secure_host(it) == secure_host(GOOGLE));
    let setting = |key| builder.get_config_value(&Key::Client(key));
    let proxy = Proxy::for_server(endpoint.as_deref().unwrap_or(GOOGLE), setting);
    let builder = client.into_iter().fold(builder, |it, (key, value)| it.with_config(Key::Client(key), value));
    let store = builder.with_bucket_name(bucket).with_retry(no_retries()).build().map_err(|error| {
        let reason = OpenError::of_client(&error);
        OpenError::Settings(format!("{reason}. Check the file that GOOGLE_APPLICATION_CREDENTIALS names"))
    })?;
    Ok(Bucket { store: Box::new(store), is_at_provider, proxy })
}

/// Whether the key of the service account names an endpoint, as those for emulators do.
fn names_endpoint(builder: &GoogleCloudStorageBuilder) -> bool {
    let in_file = || std::fs::read_to_string(builder.get_config_value(&Key::ServiceAccount)?).ok();
    builder.get_config_value(&Key::ServiceAccountKey).or_else(in_file).is_some_and(|key| key.contains("gcs_base_url"))
}
