//! The processes of a cluster's nodes: their starts, signals and ends.

use std::fs::File;
use std::process::{Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::program::earlier_component;
use super::{Processes, Version, ukehi, wait_until};

impl Processes {
    /// Sets the version for a node's next start.
    pub fn install(&mut self, id: u64, version: Version) {
        self.slot(id).version = version;
    }

    /// Starts a node's process.
    pub fn restart(&mut self, id: u64) {
        self.restart_with(id, &self.arguments(id));
    }

    /// Starts a node's process with other arguments than [`Processes::arguments`].
    pub fn restart_with(&mut self, id: u64, arguments: &[String]) {
        let log = File::options().create(true).append(true).open(self.log_path(id)).expect("the log can be opened");
        let errors = log.try_clone().expect("a file can be shared");
        let mut program = ukehi();
        match self.node(id).version {
            Version::Previous => _ = program.env("UKEHI_TEST_COMPONENT", earlier_component()),
            Version::Other => program = Command::new(std::env::var_os("UKEHI_OTHER").expect("UKEHI_OTHER is set")),
            Version::Present => {}
        }
        let child = program
            .args(arguments)
            .env_remove("UKEHI_OTHER") // a node refuses variables that look like options
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn();
        self.slot(id).child = Some(child.expect("ukehi can be started"));
    }

    /// Kills a node's process, like a power failure.
    pub fn kill(&mut self, id: u64) {
        let mut child = self.slot(id).child.take().expect("the node is running");
        child.kill().expect("the child can be killed");
        child.wait().expect("the child has ended");
    }

    /// Sends a node's process a signal.
    pub fn signal(&self, id: u64, signal: Signal) {
        let child = self.node(id).child.as_ref().expect("the node is running");
        kill_process(Pid::from_child(child), signal).expect("the child can be signalled");
    }

    /// Stops a node's process, and waits until it has ended.
    pub fn stop(&mut self, id: u64) -> ExitStatus {
        self.signal(id, Signal::TERM);
        self.ended(id)
    }

    /// The process id of a node.
    pub fn pid(&self, id: u64) -> u32 {
        self.node(id).child.as_ref().expect("the node is running").id()
    }

    /// Whether a node's process exists, even if it is suspended.
    pub fn is_running(&mut self, id: u64) -> bool {
        self.slot(id).child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Waits until a node's process has ended.
    pub fn ended(&mut self, id: u64) -> ExitStatus {
        let slot = &mut self.slot(id).child;
        let child = slot.as_mut().expect("the node was started");
        let status = wait_until("the process ends", || child.try_wait().expect("the child can be asked"));
        *slot = None; // only now, so that a process that does not end is killed on drop
        status
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let failed = std::thread::panicking();
        for node in &mut self.nodes {
            if let Some(mut child) = node.child.take() {
                // The process may have ended by itself.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        for node in self.nodes.iter().filter(|_| failed) {
            eprintln!("--- log of node {}\n{}", node.id, self.log(node.id));
        }
    }
}
