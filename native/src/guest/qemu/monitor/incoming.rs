//! Loads device state into a QEMU started with `-incoming`.

use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use serde_json::json;

use crate::guest::GuestEvent;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::output::QemuLog;
use crate::guest::qemu::qmp::QmpError;
use crate::limits::QMP_TIMEOUT;

/// Maximum characters of QEMU output to quote in an error.
const QUOTE_MAX_CHARS: usize = 500;

/// The engine's end of the single-use migration socket.
#[derive(Debug)]
pub(crate) struct Incoming {
    socket: UnixStream,
    uri: String,
}

impl Incoming {
    /// Wraps `socket`. QEMU has inherited the other end as `descriptor`.
    pub(crate) fn new(socket: UnixStream, descriptor: i32) -> Self {
        Self {
            socket,
            uri: format!("fd:{descriptor}"),
        }
    }

    /// Makes QEMU load the state.
    ///
    /// # Errors
    /// [`GuestError::Load`] with QEMU's messages if it rejects the state. The QEMU process is unusable after any error.
    pub(crate) fn load(
        mut self,
        monitor: &mut Monitor,
        device_state: &[u8],
        output: &QemuLog,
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
                output: load_errors(output),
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
pub(crate) fn load_errors(output: &QemuLog) -> String {
    let message = error_lines(&output.text());
    if message.is_empty() {
        output.last_line()
    } else {
        message
    }
}

fn error_lines(text: &str) -> String {
    let error_lines: Vec<&str> = text
        .lines()
        .filter_map(|line| {
            line.split_once(": ")
                .filter(|(name, _)| name.starts_with("qemu"))
        })
        .map(|(_, message)| message.trim())
        // Saved states never have a vmdescription section, so QEMU always complains about it.
        .filter(|message| !message.starts_with("warning: ") && !message.contains("vmdescription"))
        .collect();
    error_lines
        .join("; ")
        .chars()
        .take(QUOTE_MAX_CHARS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_errors_are_extracted_in_log_order() {
        let message = "qemu-system-x86_64: warning: TCG doesn't support requested feature\n\
                    noise\n\
                    qemu-system-x86_64: Unknown savevm section or instance 'x' 0.\n\
                    qemu-system-x86_64: Expected vmdescription section, but got 0\n\
                    qemu-system-x86_64: load of migration failed: Invalid argument\n";
        assert_eq!(
            error_lines(message),
            "Unknown savevm section or instance 'x' 0.; load of migration failed: Invalid argument"
        );
        assert_eq!(error_lines("hello\n"), "");
        let long = format!("qemu: {}", "é".repeat(2 * QUOTE_MAX_CHARS));
        assert_eq!(error_lines(&long).chars().count(), QUOTE_MAX_CHARS);
    }
}
