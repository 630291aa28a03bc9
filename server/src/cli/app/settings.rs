//! The component and the settings of a deployment, from flags and a TOML file.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use clap::Args;
use toml::{Table, Value};
use ukehi_apps::{MAX_COMPONENT_BYTES, Settings};

use crate::cli::Advice;

/// Maximum size of the settings' file and of a secret's file, in bytes.
const TEXT_BYTES: usize = 1 << 20;

/// Flags of `ukehi app deploy`.
#[derive(Args, Debug)]
#[command(after_help = "The settings can also stand in a TOML file: see docs/apps.md. A flag goes before the file. \
                        A version has only the settings of its own deployment.")]
pub(super) struct DeployArgs {
    /// A component that exports wasi:http/incoming-handler
    #[arg(value_name = "FILE.wasm")]
    component: PathBuf,
    /// The app's name [default: that of the file]
    #[arg(long, value_parser = super::name)]
    name: Option<String>,
    /// Reads settings from a TOML file [default: FILE.toml beside the component, if it exists]
    #[arg(long, value_name = "FILE.toml")]
    settings: Option<PathBuf>,
    /// The app serves this path and all below it [default: /NAME]
    #[arg(long, value_name = "PATH")]
    route: Option<String>,
    /// Removes the route from the paths that the app sees
    #[arg(long)]
    strip_route: bool,
    /// Commits each operation by itself instead of each request, so the app can stream and call
    /// other services
    #[arg(long)]
    single_operations: bool,
    /// Maximum memory of a request's instance [default: 128MiB]
    #[arg(long, value_name = "SIZE")]
    memory: Option<String>,
    /// Maximum memory of all the app's requests on a node [default: 512MiB]
    #[arg(long, value_name = "SIZE")]
    total_memory: Option<String>,
    /// Time limit of a request [default: 10s]
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
    /// Maximum number of requests at a time on a node; further ones wait [default: 128]
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// Maximum size of a request's body [default: 8MiB]
    #[arg(long, value_name = "SIZE")]
    max_request_body: Option<String>,
    /// Maximum size of a response's body [default: 8MiB]
    #[arg(long, value_name = "SIZE")]
    max_response_body: Option<String>,
    /// Maximum number of keys in a transaction [default: 1000]
    #[arg(long, value_name = "N")]
    max_keys: Option<u32>,
    /// A service that the app may call, such as api.example.com; can be repeated
    #[arg(long, value_name = "HOST")]
    outgoing_host: Vec<String>,
    /// A further bucket: the keys with this prefix; can be repeated
    #[arg(long, value_name = "NAME=PREFIX", value_parser = pair)]
    bucket: Vec<(String, String)>,
    /// A bucket that the app may only read; can be repeated
    #[arg(long, value_name = "NAME=PREFIX", value_parser = pair)]
    read_only_bucket: Vec<(String, String)>,
    /// A value of wasi:config; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    config: Vec<(String, String)>,
    /// A value of wasi:config that is never shown, from env:VARIABLE or file:PATH; can be repeated
    #[arg(long, value_name = "NAME=SOURCE", value_parser = pair)]
    secret: Vec<(String, String)>,
}

/// A checked deployment.
pub(super) struct NewApp {
    pub(super) name: String,
    pub(super) component: Vec<u8>,
    pub(super) settings: Settings,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or("expected a name, =, and a value")
}

impl DeployArgs {
    pub(super) fn resolve(&self) -> Result<NewApp> {
        let component = read_component(&self.component)?;
        let file =
            self.settings.clone().or_else(|| Some(self.component.with_extension("toml")).filter(|it| it.exists()));
        let mut table = match &file {
            Some(file) => read_text(file)?.parse().with_context(|| format!("{} is not TOML", file.display()))?,
            None => Table::new(),
        };
        self.override_settings(&mut table)?;
        let name = match (&self.name, table.remove("name")) {
            (Some(name), _) => name.clone(),
            (None, Some(Value::String(name))) => name,
            (None, Some(other)) => bail!("name is {other}: expected a text in quotes"),
            (None, None) => self.component.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        };
        ukehi_apps::check_name(&name).map_err(|reason| anyhow!(reason).context(Advice("choose one with --name")))?;
        let invalid = || file.as_ref().map_or_else(String::new, |file| format!(" (flags, and {})", file.display()));
        let invalid =
            |reason: String| anyhow!("invalid settings{}: {}", invalid(), reason.trim_end().replace('\n', " "));
        let mut settings: Settings = table.try_into().map_err(|error| invalid(error.to_string()))?;
        for (secret, source) in &mut settings.secrets {
            let is_flag = self.secret.iter().any(|(name, _)| name == secret);
            let directory = file.as_deref().filter(|_| !is_flag).and_then(Path::parent).unwrap_or(Path::new(""));
            *source = read_secret(source, directory).with_context(|| format!("the secret {secret:?} can't be read"))?;
        }
        Ok(NewApp { settings: settings.checked(&name).map_err(invalid)?, name, component })
    }

    /// Adds the flags to the settings of the file.
    fn override_settings(&self, table: &mut Table) -> Result<()> {
        let text = |text: &Option<String>| text.clone().map(Value::from);
        let values = [
            ("route", text(&self.route)),
            ("strip-route", self.strip_route.then_some(true.into())),
            ("single-operations", self.single_operations.then_some(true.into())),
            ("memory", text(&self.memory)),
            ("total-memory", text(&self.total_memory)),
            ("timeout", text(&self.timeout)),
            ("concurrency", self.concurrency.map(Value::from)),
            ("max-request-body", text(&self.max_request_body)),
            ("max-response-body", text(&self.max_response_body)),
            ("max-keys", self.max_keys.map(Value::from)),
            ("outgoing-hosts", (!self.outgoing_host.is_empty()).then(|| self.outgoing_host.clone().into())),
        ];
        table.extend(values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        let tables = [
            ("buckets", &self.bucket),
            ("read-only-buckets", &self.read_only_bucket),
            ("config", &self.config),
            ("secrets", &self.secret),
        ];
        for (key, pairs) in tables {
            let entries = table.entry(key).or_insert_with(|| Table::new().into()).as_table_mut();
            let entries =
                entries.ok_or_else(|| anyhow!("{key} is not a table: expected [{key}], then NAME = \"…\""))?;
            for (_, value) in entries.iter_mut().filter(|(_, it)| it.is_integer() || it.is_float() || it.is_bool()) {
                *value = value.to_string().into();
            }
            entries.extend(pairs.iter().map(|(name, value)| (name.clone(), value.clone().into())));
        }
        Ok(())
    }
}

fn read_component(path: &Path) -> Result<Vec<u8>> {
    let bytes = read(path, MAX_COMPONENT_BYTES)?;
    match bytes.get(..8) {
        Some([0, b'a', b's', b'm', _, _, 1, 0]) => Ok(bytes),
        Some([0, b'a', b's', b'm', ..]) => {
            let advice = Advice("build it for wasm32-wasip2, or wrap it with `wasm-tools component new`");
            Err(anyhow!("{} is a core module: expected a component", path.display()).context(advice))
        }
        _ => bail!("{} is not WebAssembly: expected a component", path.display()),
    }
}

/// Errors never show the source, which may be the secret itself.
fn read_secret(source: &str, directory: &Path) -> Result<String> {
    match source.split_once(':') {
        Some(("env", variable)) => std::env::var(variable).map_err(|_| anyhow!("{variable} is not set to a text")),
        Some(("file", path)) => Ok(read_text(&directory.join(path))?.trim_end_matches(['\r', '\n']).to_owned()),
        _ => bail!("expected env:VARIABLE or file:PATH, so that the value is not in a command line or in the settings"),
    }
}

fn read_text(path: &Path) -> Result<String> {
    let text = String::from_utf8(read(path, TEXT_BYTES)?).map_err(|_| anyhow!("{} is not UTF-8", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn read(path: &Path, limit: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    if read.with_context(|| format!("{} can't be read", path.display()))? > limit {
        bail!("{} is too large: expected at most {} MiB", path.display(), limit >> 20);
    }
    Ok(bytes)
}
