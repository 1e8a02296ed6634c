//! Respawns a dead supervisor. Otherwise the cluster would not learn of guest events until the next monitor operation.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::limits::{RESPAWN_BACKOFF, SUPERVISOR_ABSENCE_MAX};
use crate::spec::SupervisorCommand;

/// The supervisor respawner. Clones share the same state.
#[derive(Clone)]
pub struct Respawner {
    command: Option<SupervisorCommand>,
    watch: Arc<Watch>,
}

struct Watch {
    /// Grace period for a supervisor to reconnect.
    grace_period: Duration,
    /// Backoff after a supervisor exits soon after its start.
    backoff: Duration,
    /// Whether a supervisor is connected.
    connected: AtomicBool,
    /// Whether the respawn thread is running.
    respawning: AtomicBool,
}

impl Respawner {
    /// Creates a respawner that runs `command`. `None` disables respawning.
    pub fn new(command: Option<SupervisorCommand>) -> Self {
        Self::with_delays(command, SUPERVISOR_ABSENCE_MAX, RESPAWN_BACKOFF)
    }

    fn with_delays(
        command: Option<SupervisorCommand>,
        grace_period: Duration,
        backoff: Duration,
    ) -> Self {
        let watch = Watch {
            grace_period,
            backoff,
            connected: AtomicBool::new(false),
            respawning: AtomicBool::new(false),
        };
        Self {
            command,
            watch: Arc::new(watch),
        }
    }

    /// On an unrequested engine exit, starts a supervisor if none is connected, so that the cluster is notified immediately.
    pub fn on_fatal_exit(&self) {
        let Some(command) = &self.command else {
            return;
        };
        if self.watch.connected.load(Ordering::SeqCst) {
            return;
        }
        tracing::warn!(
            "engine is exiting with no supervisor connected; starting one to report the failure"
        );
        if let Err(error) = start(command) {
            tracing::error!(%error, "failed to start a supervisor");
        }
    }

    /// Records whether a supervisor is connected. A disconnection starts the respawn thread.
    pub fn set_connected(&self, connected: bool) {
        self.watch.connected.store(connected, Ordering::SeqCst);
        let Some(command) = self.command.clone().filter(|_| !connected) else {
            return;
        };
        if self.watch.respawning.swap(true, Ordering::SeqCst) {
            return;
        }
        let watch = Arc::clone(&self.watch);
        let thread = thread::Builder::new().name("guardian".to_owned());
        if let Err(error) = thread.spawn(move || watch.respawn(&command)) {
            self.watch.respawning.store(false, Ordering::SeqCst);
            tracing::error!(%error, "supervisor disconnected; failed to start the respawn thread");
        }
    }
}

impl Watch {
    /// Respawns the supervisor until one connects.
    fn respawn(&self, command: &SupervisorCommand) {
        // Wait first: an intentional disconnect is followed by an engine stop or a reconnect.
        let mut pause = self.grace_period;
        loop {
            thread::sleep(pause);
            if self.connected.load(Ordering::SeqCst) {
                self.respawning.store(false, Ordering::SeqCst);
                // The supervisor may have disconnected again before the flag was cleared.
                let is_disconnected = !self.connected.load(Ordering::SeqCst);
                if is_disconnected && !self.respawning.swap(true, Ordering::SeqCst) {
                    continue;
                }
                return;
            }
            tracing::warn!("supervisor disconnected; starting a new one");
            let began = Instant::now();
            // Reap the child to avoid a zombie.
            if let Err(error) = start(command).and_then(|mut child| child.wait()) {
                tracing::error!(%error, "failed to start a supervisor");
            }
            // Back off after an early exit, which is likely to recur.
            let lived = began.elapsed();
            pause = if lived < self.backoff {
                self.backoff
            } else {
                self.grace_period
            };
        }
    }
}

fn start(command: &SupervisorCommand) -> io::Result<Child> {
    let [program, arguments @ ..] = &command.arguments[..] else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let log = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(&command.log)
        // A failure to open the log must not prevent the respawn.
        .or_else(|_| OpenOptions::new().append(true).open("/dev/null"))?;
    Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // The supervisor must survive a signal to the engine's process group in order to report it.
        .process_group(0)
        .spawn()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn command(folder: &Path) -> SupervisorCommand {
        let script = format!("echo started >> {}", folder.join("started").display());
        SupervisorCommand {
            arguments: vec!["/bin/sh".to_owned(), "-c".to_owned(), script],
            log: folder.join("log"),
        }
    }

    fn started(folder: &Path) -> usize {
        let text = std::fs::read_to_string(folder.join("started"));
        text.map_or(0, |text| text.lines().count())
    }

    fn await_starts(folder: &Path, count: usize) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while started(folder) < count {
            assert!(Instant::now() < deadline, "timed out waiting for a respawn");
            thread::sleep(Duration::from_millis(20));
        }
    }

    #[test]
    fn respawns_until_a_supervisor_connects() {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let [grace_period, backoff] = [50, 500].map(Duration::from_millis);
        let respawner = Respawner::with_delays(Some(command(folder.path())), grace_period, backoff);
        respawner.set_connected(true);
        respawner.set_connected(false);
        // The first supervisor exits immediately, so a second one must start.
        await_starts(folder.path(), 2);
        respawner.set_connected(true);
        while respawner.watch.respawning.load(Ordering::SeqCst) {
            thread::sleep(Duration::from_millis(20));
        }
        let count = started(folder.path());
        respawner.set_connected(false);
        await_starts(folder.path(), count + 1);
    }

    #[test]
    fn fatal_exit_starts_supervisor_only_if_disconnected() {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let respawner = Respawner::new(Some(command(folder.path())));
        respawner.set_connected(true);
        respawner.on_fatal_exit();
        thread::sleep(SUPERVISOR_ABSENCE_MAX);
        assert_eq!(started(folder.path()), 0);
        respawner.set_connected(false);
        respawner.on_fatal_exit();
        await_starts(folder.path(), 1);
    }

    #[test]
    fn reconnect_prevents_respawn() {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let respawner = Respawner::new(Some(command(folder.path())));
        respawner.set_connected(true);
        respawner.set_connected(false);
        respawner.set_connected(true);
        thread::sleep(2 * SUPERVISOR_ABSENCE_MAX);
        assert_eq!(started(folder.path()), 0);
    }
}
