//! A node's settings for `/config`, without secrets.

use std::collections::BTreeMap;
use std::path::Path;

use amaters_cluster::durable::own_key_file;

use super::{EncryptionChoice, EngineChoice, LogFormat, StartOptions, parse};
use crate::cli::key::KeyOrigin;

impl StartOptions {
    /// The settings in effect, by the names of their flags. Keys, passwords and the arguments of a key
    /// command are not among them: only the files that have them.
    #[must_use]
    pub fn summary(&self) -> BTreeMap<String, String> {
        let peers: Vec<_> = self.peers.iter().map(|(id, address)| format!("{id}={address}")).collect();
        let corruption_policy = |name: &&&str| parse::corruption_policy(name) == Some(self.on_corruption);
        let on_corruption = ["refuse", "repair", "read-only", "cut"].iter().find(corruption_policy);
        let mut settings = vec![
            ("id", self.id.to_string()),
            ("cluster", self.cluster.clone()),
            ("data-dir", name(&self.data_dir)),
            ("listen", self.listen.to_string()),
            ("client", self.client.to_string()),
            ("admin", self.admin.to_string()),
            ("http", self.http.map(|it| it.to_string()).unwrap_or_default()),
            ("peer", peers.join(",")),
            ("join", self.join.join(",")),
            ("advertise", self.advertise.clone()),
            ("insecure", self.insecure.to_string()),
            self.encryption(),
            ("aes", if self.aes_in_sandbox { "sandbox" } else { "host" }.to_owned()),
            ("engine", if self.engine == EngineChoice::Wasm { "wasm" } else { "native" }.to_owned()),
            ("log-format", if self.log_format == LogFormat::Json { "json" } else { "human" }.to_owned()),
            ("log-level", self.log_filter.clone()),
            ("memory-limit", self.memory_limit.to_string()),
            ("segment-size", self.segment_size.to_string()),
            ("archive", self.archive.as_deref().map(name).unwrap_or_default()),
            ("on-corruption", on_corruption.copied().unwrap_or_default().to_owned()),
            ("max-clients", self.max_clients.to_string()),
            ("client-idle-timeout", format!("{:?}", self.client_idle_timeout)),
        ];
        settings.extend(self.core_settings());
        settings.extend(self.witness.summary());
        if let Some(files) = &self.tls {
            settings.extend([("ca", name(&files.ca)), ("cert", name(&files.cert)), ("key", name(&files.key))]);
        }
        if let Some(login) = &self.login {
            settings.extend([("user", login.user.clone()), ("password-file", name(&login.password_file))]);
        }
        settings.into_iter().map(|(flag, value)| (flag.to_owned(), value)).collect()
    }

    fn core_settings(&self) -> [(&'static str, String); 13] {
        let (core, failure, snapshots) = (&self.core, &self.core.failure, &self.core.snapshots);
        [
            ("election-timeout-min", format!("{:?}", core.election_timeout_min)),
            ("election-timeout-max", format!("{:?}", core.election_timeout_max)),
            ("heartbeat-interval", format!("{:?}", core.heartbeat_interval)),
            ("disk-stall-timeout", format!("{:?}", core.disk_stall_timeout)),
            ("lease-reads", core.lease_reads.to_string()),
            ("max-clock-drift", format!("{}%", core.max_clock_drift)),
            ("failure-threshold", failure.threshold.to_string()),
            ("failure-pause", format!("{:?}", failure.acceptable_pause)),
            ("failure-min-deviation", format!("{:?}", failure.min_deviation)),
            ("failure-window", failure.window.to_string()),
            ("snapshot-every-bytes", snapshots.policy.bytes.unwrap_or_default().to_string()),
            ("snapshot-every-entries", snapshots.policy.entries.unwrap_or_default().to_string()),
            ("snapshots-kept", snapshots.keep.to_string()),
        ]
    }

    fn encryption(&self) -> (&'static str, String) {
        match &self.encryption {
            EncryptionChoice::Off => ("no-encryption", "true".to_owned()),
            EncryptionChoice::OwnKeys => {
                ("key-file", own_key_file(&self.data_dir).as_deref().map(name).unwrap_or_default())
            }
            EncryptionChoice::Keys(KeyOrigin::File(path)) => ("key-file", name(path)),
            EncryptionChoice::Keys(KeyOrigin::Variable(variable)) => ("key-env", variable.clone()),
            EncryptionChoice::Keys(KeyOrigin::Credential(credential)) => ("key-credential", credential.clone()),
            // Its arguments may have a token.
            EncryptionChoice::Keys(KeyOrigin::Command(command)) => ("key-command", command.program().to_owned()),
        }
    }
}

fn name(path: &Path) -> String {
    path.display().to_string()
}
