//! Clusters of real `ukehi` processes on the loopback interface.

mod lifecycle;
mod membership;
mod node;
mod ports;
mod program;
mod usage;
mod wait;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use amaters_cluster::encryption::create_key_file;
use ukehi::admin::RoleView;

pub use node::{Process, Version};
use ports::Reservation;
pub use ports::{consecutive_free_ports, free_ports, many_connections};
pub use program::{restore, said, ukehi, warm_cache, write_script};
use usage::bytes_below;
pub use usage::memory;
pub use wait::{PATIENCE, wait_for, wait_until};

use crate::certificates::Certificates;
use crate::slow_link::SlowLink;
use crate::timeouts::Timeouts;

/// Processes with their own data directories, which are killed on drop.
pub struct Processes {
    directory: tempfile::TempDir,
    nodes: Vec<Process>,
    /// Flags for every node, in addition to its id and addresses.
    flags: Vec<String>,
    /// The encryption flags of each node: by default, the cluster's own key file.
    encryption: Vec<String>,
    /// `None` without TLS.
    certificates: Option<Certificates>,
    /// Additional environment variables of each node.
    environment: Vec<(&'static str, OsString)>,
    timeouts: Timeouts,
    /// The ports of the nodes, also of former ones.
    ports: Vec<Reservation>,
}

impl Processes {
    /// Starts a cluster, and waits until all nodes serve clients.
    pub fn start(count: u64) -> Self {
        Self::start_with(count, &[])
    }

    /// Like [`Processes::start`], with additional flags for all nodes.
    pub fn start_with(count: u64, flags: &[&str]) -> Self {
        Self::prepare(count, flags).started()
    }

    /// Replaces the timeouts of a prepared cluster, which are [`Timeouts::Long`] otherwise.
    #[must_use]
    pub fn with(mut self, timeouts: Timeouts) -> Self {
        self.timeouts = timeouts;
        self.nodes.iter_mut().for_each(|node| node.patience = timeouts.of_clients());
        self
    }

    /// Starts all nodes of a prepared cluster, and waits until they serve clients.
    #[must_use]
    pub fn started(mut self) -> Self {
        let ids: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        ids.iter().for_each(|id| self.restart(*id));
        ids.iter().for_each(|id| self.ready(*id));
        self
    }

    /// The timeouts of the nodes.
    pub fn timeouts(&self) -> Timeouts {
        self.timeouts
    }

    /// A free port that is reserved as long as this cluster exists.
    pub fn free_port(&mut self) -> SocketAddr {
        let reservation = Reservation::any();
        let address = reservation.address;
        self.ports.push(reservation);
        address
    }

    /// Adds a node, without starting it.
    fn add_node(&mut self, id: u64) -> &mut Process {
        let addresses = [(); 3].map(|()| self.free_port());
        self.nodes.push(Process::new(id, addresses, self.timeouts.of_clients()));
        self.slot(id)
    }

    /// Like [`Processes::start_with`], with TLS on all ports.
    pub fn start_secured(count: u64, flags: &[&str]) -> Self {
        let cluster = Self::prepare(count, flags).secured().started();
        cluster.leader();
        cluster
    }

    /// Gives a prepared cluster new certificates, for TLS on all ports.
    #[must_use]
    pub fn secured(mut self) -> Self {
        self.secure(Certificates::create(&self.directory.path().join("certs"), "ukehi", 1..=7, 365));
        self
    }

    /// Enables TLS for all nodes that are started from now on.
    pub fn secure(&mut self, certificates: Certificates) {
        self.nodes.iter_mut().for_each(|node| node.certificates = Some(certificates.clone()));
        self.certificates = Some(certificates);
    }

    /// The certificates of a cluster with TLS.
    pub fn certificates(&self) -> &Certificates {
        self.certificates.as_ref().expect("it was started with TLS")
    }

    /// Prepares a cluster without starting any node.
    pub fn prepare(count: u64, flags: &[&str]) -> Self {
        Self::prepare_in(&std::env::temp_dir(), count, flags)
    }

    /// Like [`Processes::prepare`], with the data below `home`, to choose the disk.
    pub fn prepare_in(home: &Path, count: u64, flags: &[&str]) -> Self {
        let directory = tempfile::tempdir_in(home).expect("a temporary directory can be made");
        let mut cluster = Self {
            directory,
            nodes: Vec::new(),
            flags: Vec::new(),
            encryption: Vec::new(),
            certificates: None,
            environment: Vec::new(),
            timeouts: Timeouts::default(),
            ports: Vec::new(),
        };
        (1..=count).for_each(|id| _ = cluster.add_node(id));
        create_key_file(&cluster.key_file()).expect("the directory is new");
        cluster.set_encryption(&["--key-file", &cluster.key_file().display().to_string()]);
        cluster.set_flags(flags);
        cluster
    }

    /// The path of the cluster's key file.
    pub fn key_file(&self) -> PathBuf {
        self.directory.path().join("log.keys")
    }

    /// Replaces the encryption flags of nodes that are started from now on.
    pub fn set_encryption(&mut self, flags: &[&str]) {
        self.encryption = flags.iter().map(|flag| (*flag).to_owned()).collect();
    }

    /// Adds environment variables for all nodes that are started from now on.
    pub fn add_environment(&mut self, variables: impl IntoIterator<Item = (&'static str, OsString)>) {
        self.environment.extend(variables);
    }

    /// Inserts links between all nodes, whose speed can be limited. Must be called before the nodes
    /// are started.
    pub fn slow_links(&mut self) -> Vec<SlowLink> {
        let links: Vec<_> = self.nodes.iter().map(|node| SlowLink::to(node.listen)).collect();
        self.nodes.iter_mut().zip(&links).for_each(|(node, link)| node.reached = link.address);
        links
    }

    /// A directory that is removed with the cluster.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Replaces the flags of nodes that are started from now on.
    pub fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    }

    /// Starts a single-node cluster from a backup, with the keys of the old cluster.
    pub fn restored(backup: &Path, key_file: &Path) -> Self {
        let mut cluster = Self::prepare(1, &[]);
        cluster.set_encryption(&["--key-file", &key_file.display().to_string()]);
        let (done, said) = restore(backup, &cluster.data_dir(1), key_file);
        assert!(done, "{said}");
        cluster.started()
    }

    /// The node with this id.
    pub fn node(&self, id: u64) -> &Process {
        self.nodes.iter().find(|node| node.id == id).expect("the id is one of the cluster's")
    }

    /// All nodes.
    pub fn nodes(&self) -> &[Process] {
        &self.nodes
    }

    /// The path of a node's data directory.
    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("node-{id}"))
    }

    /// The command-line arguments that start a node.
    pub fn arguments(&self, id: u64) -> Vec<String> {
        let node = self.node(id);
        let flag = |name: &str, value: &dyn std::fmt::Display| [format!("--{name}"), value.to_string()];
        let founders = self.nodes.iter().filter(|peer| !peer.joins);
        let peers = founders.map(|peer| format!("{}={}", peer.id, peer.reached));
        let mut arguments = vec!["start".to_owned()];
        arguments.extend(flag("id", &id));
        arguments.extend(flag("data-dir", &self.data_dir(id).display()));
        arguments.extend(flag("listen", &node.listen));
        arguments.extend(flag("client", &node.client));
        arguments.extend(flag("admin", &node.admin));
        arguments.extend(self.encryption.iter().chain(&self.flags).cloned());
        arguments.extend(self.timeouts.flags());
        // A node writes its segments in advance, which takes time that only benchmarks need to spend.
        if self.timeouts != Timeouts::Product && !self.flags.iter().any(|flag| flag == "--segment-size") {
            arguments.extend(flag("segment-size", &"4MiB"));
        }
        arguments.extend(node.certificates.iter().flat_map(|them| them.flags(&format!("node-{id}"))));
        if node.joins {
            arguments.extend(flag("join", &self.admin_addresses()));
        } else {
            arguments.extend(peers.flat_map(|peer| ["--peer".to_owned(), peer]));
        }
        arguments
    }

    /// The administration addresses of the initial members, as commands take them.
    pub fn admin_addresses(&self) -> String {
        self.nodes.iter().filter(|node| !node.joins).map(|node| node.admin.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Runs `ukehi key …` for this cluster. Returns whether it succeeded, and its output.
    pub fn key(&self, arguments: &[&str]) -> (bool, String) {
        said(ukehi().arg("key").args(arguments).args(["--admin", &self.admin_addresses()]))
    }

    /// Adds a version to the cluster's key file, and changes the log's key to it.
    pub fn rotate_key(&self) {
        let (done, words) = said(ukehi().args(["key", "add-version", "--key-file"]).arg(self.key_file()));
        assert!(done, "{words}");
        let (done, words) = self.key(&["rotate"]);
        assert!(done, "{words}");
    }

    /// Changes a node's address for peers from its next start on.
    pub fn relocate(&mut self, id: u64) {
        let address = self.free_port();
        let node = self.slot(id);
        (node.listen, node.reached) = (address, address);
    }

    /// The disk usage of a node's files in bytes.
    pub fn disk_bytes(&self, id: u64) -> u64 {
        bytes_below(&self.data_dir(id))
    }

    /// Waits until a majority agrees on a leader, and returns its id.
    pub fn leader(&self) -> u64 {
        wait_until("a majority names one leader", || {
            let statuses: Vec<_> = self.nodes.iter().filter_map(Process::status).collect();
            let leader = statuses.iter().find(|status| status.role == RoleView::Leader)?.id;
            let agreed = statuses.iter().filter(|status| status.leader == Some(leader)).count();
            (agreed > self.nodes.len() / 2).then_some(leader)
        })
    }

    /// Waits until a node is ready, like an operator before the next restart.
    pub fn ready(&self, id: u64) {
        wait_until("the node is ready", || self.node(id).is_ready().then_some(()));
    }

    /// Waits until all nodes have the same entries, and have applied them all.
    pub fn settled(&self) {
        wait_until("all nodes agree on the commit index and have applied it", || {
            let statuses: Vec<_> = self.nodes.iter().map(Process::status).collect::<Option<_>>()?;
            let commit = statuses.first()?.commit;
            // After a restart of all nodes, they agree on an old commit index until there is a leader.
            statuses.iter().all(|status| [status.commit, status.applied, status.last] == [commit; 3]).then_some(())
        });
    }

    /// The log of a node so far.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.log_path(id)).unwrap_or_default()
    }

    fn log_path(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("node-{id}.log"))
    }

    fn slot(&mut self, id: u64) -> &mut Process {
        self.nodes.iter_mut().find(|node| node.id == id).expect("the id is one of the cluster's")
    }
}
