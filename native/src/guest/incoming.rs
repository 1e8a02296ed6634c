//! Loads device state into a QEMU started with `-incoming`.

use std::fs;
use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde_json::json;

use crate::guest::error::{GuestError, call};
use crate::guest::monitor::Monitor;
use crate::guest::output::last_line;
use crate::limits::QMP_TIMEOUT;
use crate::qmp::{GuestEvent, QmpError};

/// Maximum characters of QEMU output to quote in an error.
const WORDS_MAX: usize = 500;

/// The engine's end of the single-use migration socket.
#[derive(Debug)]
pub(super) struct Incoming {
    socket: UnixStream,
    uri: String,
}

impl Incoming {
    /// Wraps `socket`. QEMU has inherited the other end as `descriptor`.
    pub(super) fn new(socket: UnixStream, descriptor: i32) -> Self {
        Self {
            socket,
            uri: format!("fd:{descriptor}"),
        }
    }

    /// Makes QEMU load the state. `output` is QEMU's log file.
    ///
    /// # Errors
    /// [`GuestError::Load`] with QEMU's messages if it rejects the state. The QEMU process is unusable after any error.
    pub(super) fn load(
        mut self,
        monitor: &mut Monitor,
        device_state: &[u8],
        output: &Path,
    ) -> Result<(), GuestError> {
        monitor.execute("migrate-incoming", &json!({ "uri": self.uri }))?;
        self.socket
            .set_write_timeout(Some(QMP_TIMEOUT))
            .map_err(call("setting a time-out"))?;
        let written = self
            .socket
            .write_all(device_state)
            .and_then(|()| self.socket.shutdown(Shutdown::Write));
        let outcome = monitor.wait_event("migrate-incoming", QMP_TIMEOUT, |e| {
            matches!(e, GuestEvent::Loaded | GuestEvent::LoadFailed)
        });
        match (written, outcome) {
            (Ok(()), Ok(GuestEvent::Loaded)) => Ok(()),
            (_, Err(QmpError::Closed) | Ok(_)) => Err(GuestError::Load {
                output: words(output),
            }),
            (Err(source), _) => Err(GuestError::Call {
                step: "sending the device state to QEMU",
                source,
            }),
            (_, Err(error)) => Err(error.into()),
        }
    }
}

/// Returns QEMU's messages about a failed load. The first names the device and the last reports the failure.
pub(super) fn words(output: &Path) -> String {
    let text = fs::read_to_string(output).unwrap_or_default();
    let said = sentences(&text);
    if said.is_empty() {
        last_line(output)
    } else {
        said
    }
}

fn sentences(text: &str) -> String {
    let sentences: Vec<&str> = text
        .lines()
        .filter_map(|line| {
            line.split_once(": ")
                .filter(|(name, _)| name.starts_with("qemu"))
        })
        .map(|(_, said)| said.trim())
        // Saved states never have a vmdescription section, so QEMU always complains about it.
        .filter(|said| !said.starts_with("warning: ") && !said.contains("vmdescription"))
        .collect();
    sentences.join("; ").chars().take(WORDS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_errors_are_extracted_in_log_order() {
        let said = "qemu-system-x86_64: warning: TCG doesn't support requested feature\n\
                    noise\n\
                    qemu-system-x86_64: Unknown savevm section or instance 'x' 0.\n\
                    qemu-system-x86_64: Expected vmdescription section, but got 0\n\
                    qemu-system-x86_64: load of migration failed: Invalid argument\n";
        assert_eq!(
            sentences(said),
            "Unknown savevm section or instance 'x' 0.; load of migration failed: Invalid argument"
        );
        assert_eq!(sentences("hello\n"), "");
        assert_eq!(words(Path::new("/nonexistent")), "no error output");
        let long = format!("qemu: {}", "é".repeat(2 * WORDS_MAX));
        assert_eq!(sentences(&long).chars().count(), WORDS_MAX);
    }
}
