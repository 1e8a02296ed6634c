//! An engine process, which the selftest controls in place of a supervisor.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;

use super::ram;
use super::results::{Blame, Check, Outcome};
use super::wait::{self, ENGINE_TIMEOUT};
use crate::control::messages::{self, Command, OkBody, Reply, Request, State, Status};
use crate::spec::Spec;
use crate::sys::process::spawn_bound;

const LOG: &str = "engine.log";
/// What each GiB of RAM adds to the time for a start, a command or an initial sync.
const TIMEOUT_PER_GIB: Duration = Duration::from_secs(10);

/// Dropping it kills the process, and the kernel then kills its QEMU.
pub(super) struct Engine {
    pub(super) spec: Spec,
    spec_path: PathBuf,
    child: Child,
}

impl Engine {
    /// Starts this executable as an engine, and waits for its control socket.
    pub(super) fn start(spec_path: &Path) -> Outcome<Self> {
        let spec = Spec::read(spec_path).blame(Check::Protection)?;
        // A killed engine leaves its socket behind.
        let _ = fs::remove_file(&spec.control_socket);
        let log = File::create(spec.runtime_dir.join(LOG)).blame(Check::Protection)?;
        let program = std::env::current_exe().blame(Check::Protection)?;
        let mut command = process::Command::new(program);
        // The engine inherits the standard output, so its reader can wait for the end of all processes.
        command.arg("--spec").arg(spec_path);
        command.stdin(Stdio::null()).stderr(log);
        let mut engine = Self {
            spec,
            spec_path: spec_path.to_owned(),
            child: spawn_bound(command, &[]).blame(Check::Protection)?,
        };
        wait::until(engine.timeout(), || {
            let has_exited = !matches!(engine.child.try_wait(), Ok(None));
            Ok(
                (has_exited || UnixStream::connect(&engine.spec.control_socket).is_ok())
                    .then_some(()),
            )
        })?;
        Ok(engine)
    }

    fn timeout(&self) -> Duration {
        ENGINE_TIMEOUT + TIMEOUT_PER_GIB * (self.spec.machine.memory_mib >> 10)
    }

    /// Kills the engine, as a failure of its host would.
    pub(super) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Starts a new engine on the same node.
    pub(super) fn restart(&mut self) -> Outcome {
        self.kill();
        *self = Self::start(&self.spec_path)?;
        Ok(())
    }

    /// Returns when all threads have stopped.
    pub(super) fn suspend(&self) -> io::Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options)?;
        Ok(())
    }

    pub(super) fn resume(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::CONT)?)
    }

    pub(super) fn ram(&self) -> io::Result<File> {
        ram::open(self.child.id())
    }

    /// Runs a command. Its failure is one of `check`.
    pub(super) fn command(&self, command: Command, check: Check) -> Outcome<OkBody> {
        let why = match self.request(command) {
            Ok(messages::Outcome::Ok(body)) => return Ok(body),
            Ok(messages::Outcome::Error(error)) => error.message,
            Err(error) => format!("no reply ({error}) after: {}", self.last_message()),
        };
        Err(check.failure(format!("the engine {}: {why}", self.spec.node)))
    }

    pub(super) fn status(&self, check: Check) -> Outcome<Status> {
        match self.command(Command::Status {}, check)? {
            OkBody::Status(status) => Ok(*status),
            other => Err(check.failure(format!("unexpected status: {other:?}"))),
        }
    }

    pub(super) fn await_state(&self, state: State, check: Check) -> Outcome {
        self.await_state_with(state, check, |_| Ok(()))
    }

    /// `observe` receives each status during the wait.
    pub(super) fn await_state_with(
        &self,
        state: State,
        check: Check,
        mut observe: impl FnMut(&Status) -> Outcome,
    ) -> Outcome {
        let is_reached = || {
            let status = self.status(check)?;
            observe(&status)?;
            Ok((status.state == state).then_some(()))
        };
        if wait::until(self.timeout(), is_reached)?.is_some() {
            return Ok(());
        }
        let status = self.status(check)?;
        Err(check.failure(format!(
            "the engine {} is {:?} instead of {state:?}: {}",
            self.spec.node,
            status.state,
            status.last_error.unwrap_or_else(|| self.last_message())
        )))
    }

    fn request(&self, command: Command) -> io::Result<messages::Outcome> {
        let mut stream = UnixStream::connect(&self.spec.control_socket)?;
        stream.set_read_timeout(Some(self.timeout()))?;
        let request = serde_json::to_string(&Request { id: 1, command })? + "\n";
        stream.write_all(request.as_bytes())?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        Ok(serde_json::from_str::<Reply>(&line)?.outcome)
    }

    /// The number of pages with which the last initial sync began, if it had a base.
    pub(super) fn resync_pages(&self) -> Option<u64> {
        let log = fs::read_to_string(self.spec.runtime_dir.join(LOG)).ok()?;
        let mut records = (log.lines()).filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let start = records.rfind(|record| record["has_base"].is_boolean())?;
        start["pages"]
            .as_u64()
            .filter(|_| start["has_base"] == true)
    }

    /// The last message of the log. For an engine that has exited, it is the reason.
    fn last_message(&self) -> String {
        let log = fs::read_to_string(self.spec.runtime_dir.join(LOG)).unwrap_or_default();
        let line = log.lines().next_back().unwrap_or_default();
        let record: Value = serde_json::from_str(line).unwrap_or_default();
        record["message"].as_str().unwrap_or(line).to_owned()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.kill();
    }
}
