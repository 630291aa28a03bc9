//! Settings and credentials for Google Cloud Storage. `object_store` reads gcloud's files itself.

use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey as Key};

use crate::OpenError;
use crate::bucket::{client_settings, no_retries};
use crate::environment::Environment;

pub(crate) fn open(bucket: &str, environment: &Environment) -> Result<GoogleCloudStorage, OpenError> {
    let variables = environment.settings::<Key>("GOOGLE_");
    let builder = variables.fold(GoogleCloudStorageBuilder::new(), |it, (key, value)| it.with_config(key, value));
    let client = client_settings(builder.get_config_value(&Key::BaseUrl).as_deref())?;
    let builder = client.into_iter().fold(builder, |it, (key, value)| it.with_config(Key::Client(key), value));
    builder.with_bucket_name(bucket).with_retry(no_retries()).build().map_err(|error| {
        let reason = OpenError::of_client(&error);
        OpenError::Settings(format!("{reason}. Check the file that GOOGLE_APPLICATION_CREDENTIALS names"))
    })
}
