//! Keys from a command's output, like with credential helpers.

use std::io;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use amaters_cluster_core::sealing::KeyRing;
use zeroize::Zeroizing;

use super::file::{parse, read_bounded};
use super::{KeyProvider, KeySourceError};

/// A program that prints the text of a key file to its standard output, and exits successfully. It
/// is run directly, not by a shell. Its standard input is empty, and its standard error is the
/// node's. On Unix it has its own process group, so that on a timeout the processes it started are
/// killed too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyCommand {
    program: String,
    args: Vec<String>,
    limit: Duration,
}

impl KeyCommand {
    /// The default time limit of the command.
    pub const LIMIT: Duration = Duration::from_secs(10);

    /// Creates a provider from a program and its arguments.
    #[must_use]
    pub fn new(program: impl Into<String>, args: impl IntoIterator<Item = String>) -> Self {
        Self { program: program.into(), args: args.into_iter().collect(), limit: Self::LIMIT }
    }

    /// Splits a line into a program and its arguments at spaces. Quotes and dollar signs have no
    /// special meaning, so more complex commands need a script. `None` for an empty line.
    #[must_use]
    pub fn from_line(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace().map(str::to_owned);
        Some(Self::new(words.next()?, words))
    }

    /// The program, without its arguments.
    #[must_use]
    pub fn program(&self) -> &str {
        &self.program
    }

    /// The line of [`Self::from_line`]. Its arguments may be secret.
    #[must_use]
    pub fn line(&self) -> String {
        std::iter::once(&self.program).chain(&self.args).map(String::as_str).collect::<Vec<_>>().join(" ")
    }

    /// Sets another time limit than [`Self::LIMIT`].
    #[must_use]
    pub fn with_limit(self, limit: Duration) -> Self {
        Self { limit, ..self }
    }

    fn failed_to_run(&self, source: io::Error) -> KeySourceError {
        KeySourceError::NotRun { program: self.program.clone(), source }
    }

    fn ended(&self, child: &mut Child, deadline: Instant) -> Result<ExitStatus, KeySourceError> {
        loop {
            if let Some(status) = child.try_wait().map_err(|source| self.failed_to_run(source))? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                return Err(KeySourceError::TooSlow { program: self.program.clone(), limit: self.limit });
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Reads the output, and waits for the exit status. After an error, the process has not been
    /// waited for, so its id is still valid, and the caller can kill it.
    fn run(&self, child: &mut Child) -> Result<(Zeroizing<Vec<u8>>, ExitStatus), KeySourceError> {
        let deadline = Instant::now() + self.limit;
        let Some(output) = child.stdout.take() else {
            return Err(self.failed_to_run(io::ErrorKind::BrokenPipe.into()));
        };
        let (sender, receiver) = mpsc::channel();
        let origin = self.describe();
        // A process that left the group may keep the output open. Then this thread outlives the
        // call, and wipes its buffer when it ends.
        thread::spawn(move || sender.send(read_bounded(output, &origin)));
        let text = match receiver.recv_timeout(self.limit) {
            Ok(text) => text.map_err(|source| self.failed_to_run(source))??,
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                return Err(KeySourceError::TooSlow { program: self.program.clone(), limit: self.limit });
            }
        };
        let status = self.ended(child, deadline)?;
        Ok((text, status))
    }
}

/// Kills a command that has not been waited for, together with its process group. Processes that
/// left the group, such as daemons, continue.
fn end(child: &mut Child) {
    #[cfg(unix)]
    if let Some(group) = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw) {
        // Fails if all processes have ended, and then there is nothing to kill.
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
    let _ = child.kill();
    let _ = child.wait();
}

impl KeyProvider for KeyCommand {
    fn load(&self) -> Result<KeyRing, KeySourceError> {
        let mut command = Command::new(&self.program);
        command.args(&self.args).stdin(Stdio::null()).stdout(Stdio::piped());
        // Killing only a shell would leave its children running, and with them our reader.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command.spawn().map_err(|source| self.failed_to_run(source))?;
        let (text, status) = self.run(&mut child).inspect_err(|_| end(&mut child))?;
        if status.success() {
            parse(&text, &self.describe())
        } else {
            Err(KeySourceError::Failed { program: self.program.clone(), status })
        }
    }

    /// Omits the arguments, because they may contain secrets.
    fn describe(&self) -> String {
        format!("the key command {}", self.program)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs::File;

    use amaters_cluster_core::sealing::KeyVersion;

    use super::*;
    use crate::encryption::create_key_file;

    fn shell(script: &str) -> KeyCommand {
        KeyCommand::new("sh", ["-c".to_owned(), script.to_owned()]).with_limit(Duration::from_secs(60))
    }

    #[test]
    fn the_output_of_a_command_is_parsed_as_a_key_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("keys");
        create_key_file(&path).expect("a new file");
        let command = KeyCommand::from_line(&format!("cat  {}", path.display())).expect("two words");
        assert_eq!(command.versions().expect("keys"), [KeyVersion(1)]);
        assert_eq!(command.describe(), "the key command cat");
        let missing = command.key(KeyVersion(4)).expect_err("there is one").to_string();
        assert!(
            missing.starts_with("the key command cat: version 4 of the log key is needed, and only 1 is available"),
            "{missing}"
        );
        assert!(KeyCommand::from_line("  ").is_none());
    }

    #[test]
    fn the_command_runs_without_a_shell() {
        let error = KeyCommand::from_line("echo $HOME; true").expect("words").load().expect_err("no keys").to_string();
        assert_eq!(error, "the key command echo: line 1: expected `ukehi-keys 1`, the first line of a key file");
        let error =
            KeyCommand::from_line("/no/such/program").expect("a word").load().expect_err("no program").to_string();
        assert!(error.contains("without a shell"), "{error}");
    }

    #[test]
    fn a_command_that_hangs_fails_or_prints_too_much_is_killed() {
        let dir = tempfile::tempdir().expect("a directory");
        let survived = dir.path().join("survived");
        // The second one closes its output, and goes on.
        for start in ["", "exec >&-;"] {
            let hanging = shell(&format!("{start} sleep 60; : > '{}'", survived.display()));
            let outcome = hanging.with_limit(Duration::from_millis(200)).load();
            assert!(matches!(outcome, Err(KeySourceError::TooSlow { .. })) && !survived.exists(), "{start}");
        }
        assert!(
            matches!(shell("read answer || exit 3").load(), Err(KeySourceError::Failed { .. })),
            "it asks, and nobody answers"
        );
        assert!(matches!(shell("yes").load(), Err(KeySourceError::TooLong { .. })));
    }

    #[test]
    fn processes_started_by_a_command_are_killed_with_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let pipe = dir.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().expect("it is part of Unix").success());
        let script = format!("(echo begun; sleep 60; echo survived) > '{}' & wait", pipe.display());
        // On a busy machine, the limit may pass before the process has begun. Then the next one is longer.
        let said = [200, 2000, 20_000].map(Duration::from_millis).into_iter().find_map(|limit| {
            let writer = File::options().read(true).write(true).open(&pipe).expect("ours");
            let reader = File::open(&pipe).expect("it has a writer");
            assert!(matches!(shell(&script).with_limit(limit).load(), Err(KeySourceError::TooSlow { .. })));
            drop(writer);
            // The pipe ends when no process has it open any more.
            Some(io::read_to_string(reader).expect("it is text")).filter(|said| !said.is_empty())
        });
        assert_eq!(said.as_deref(), Some("begun\n"));
    }
}
