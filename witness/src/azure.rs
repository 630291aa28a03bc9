//! Settings and credentials for Azure Blob Storage, from variables and from the file of Azure's
//! command line.

use std::collections::BTreeMap;

use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};

use crate::OpenError;
use crate::bucket::{Bucket, client_settings, no_retries, secure_host};
use crate::environment::{Environment, is_true};
use crate::ini::read_section;
use crate::proxy::Proxy;

/// The domains of Microsoft's own endpoints.
const DOMAINS: [&str; 3] = [".blob.core.windows.net", ".blob.core.usgovcloudapi.net", ".blob.core.chinacloudapi.cn"];

/// Settings of the command line: `NAME` in the section `storage`, or `AZURE_STORAGE_NAME`.
const OF_COMMAND_LINE: [(&str, Key); 3] =
    [("account", Key::AccountName), ("key", Key::AccessKey), ("sas_token", Key::SasKey)];

pub(crate) fn open(container: &str, environment: &Environment) -> Result<Bucket, OpenError> {
    let in_variables = |name: &str| environment.get(&format!("AZURE_STORAGE_{}", name.to_ascii_uppercase()));
    let builder = with_command_line(MicrosoftAzureBuilder::new(), in_variables);
    let mut builder =
        environment.settings::<Key>("AZURE_").fold(builder, |it, (key, value)| it.with_config(key, value));
    if let Some(endpoint) = environment.get("IDENTITY_ENDPOINT") {
        builder = builder.with_config(Key::MsiEndpoint, endpoint);
    }
    // The file's key belongs to the file's account, so the two sources are not mixed.
    if builder.get_config_value(&Key::AccountName).is_none()
        && let Some(directory) = environment.path("AZURE_CONFIG_DIR", ".azure")
        && let Some(values) = read_section(&directory.join("config"), "storage")?
    {
        builder = with_command_line(builder, |name| values.get(name).map(String::as_str));
    }
    let Some(account) = builder.get_config_value(&Key::AccountName) else {
        let reason = "no storage account is named: set AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING";
        return Err(OpenError::Settings(reason.to_owned()));
    };
    let endpoint = builder.get_config_value(&Key::Endpoint);
    let client = client_settings(endpoint.as_deref())?;
    let endpoint = endpoint.unwrap_or_else(|| format!("https://{account}{}", DOMAINS[0]));
    let is_at_provider = secure_host(&endpoint).is_some_and(|host| DOMAINS.iter().any(|it| host.ends_with(it)))
        && !builder.get_config_value(&Key::UseEmulator).is_some_and(|it| is_true(&it));
    let proxy = Proxy::for_server(&endpoint, |key| builder.get_config_value(&Key::Client(key)));
    let builder = client.into_iter().fold(builder, |it, (key, value)| it.with_config(Key::Client(key), value));
    let store = builder.with_container_name(container).with_retry(no_retries()).build().map_err(|error| {
        let reason = OpenError::of_client(&error);
        OpenError::Settings(format!("{reason}. Check the variables that begin with AZURE_"))
    })?;
    Ok(Bucket { store: Box::new(store), is_at_provider, proxy })
}

fn with_command_line<'a>(
    builder: MicrosoftAzureBuilder,
    setting: impl Fn(&str) -> Option<&'a str>,
) -> MicrosoftAzureBuilder {
    let single = OF_COMMAND_LINE.into_iter().filter_map(|(name, key)| Some((key, setting(name)?.to_owned())));
    let settings = single.chain(setting("connection_string").map(connection_settings).unwrap_or_default());
    settings.fold(builder, |it, (key, value)| it.with_config(key, value))
}

/// The settings in a text such as `AccountName=a;AccountKey=b;EndpointSuffix=core.windows.net`.
fn connection_settings(text: &str) -> Vec<(Key, String)> {
    let pairs = text.split(';').filter_map(|part| part.split_once('='));
    let parts: BTreeMap<_, _> = pairs.map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim())).collect();
    let part = |name: &str| parts.get(name).map(|value| (*value).to_owned());
    let endpoint = part("blobendpoint").or_else(|| {
        let scheme = part("defaultendpointsprotocol").unwrap_or_else(|| "https".to_owned());
        Some(format!("{scheme}://{}.blob.{}", part("accountname")?, part("endpointsuffix")?))
    });
    // With a SAS token, the account's name is only the beginning of the host's.
    let account =
        part("accountname").or_else(|| Some(endpoint.as_deref()?.split_once("://")?.1.split('.').next()?.to_owned()));
    let settings = [
        (Key::AccountName, account),
        (Key::AccessKey, part("accountkey")),
        (Key::SasKey, part("sharedaccesssignature")),
        (Key::Endpoint, endpoint),
    ];
    settings.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}
