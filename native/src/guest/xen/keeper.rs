//! The process that xl starts in place of a device model. It destroys the domain when the engine dies.
//!
//! xl would detach QEMU from the engine and choose its command line. The engine therefore names its own executable as the device
//! model. That process reports the new domain to the engine, which starts the real QEMU. `xl destroy` ends it with SIGHUP.
//!
//! xl still builds the domain, because the engine would otherwise have to repeat much of libxl for each Xen release.

use std::env;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, ExitCode};

use serde::{Deserialize, Serialize};

/// The engine's socket. xl passes its environment on to the device model.
pub(super) const SOCKET_VARIABLE: &str = "KEMARI_KEEPER_SOCKET";
/// The path of xl.
pub(super) const XL_VARIABLE: &str = "KEMARI_KEEPER_XL";

/// The keeper's only message, as one line of JSON.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) domain: u32,
    /// The `-chardev` of the monitor that xl connects to.
    pub(super) monitor: String,
}

impl Report {
    /// Reads the command line that xl has built for QEMU.
    fn from_arguments(arguments: &[String]) -> Option<Self> {
        let id = arguments.iter().position(|word| word == "-xen-domid")?;
        let mut words = arguments.iter();
        let monitor = words.find(|word| word.starts_with("socket,id=libxl-cmd,path="))?;
        Some(Self {
            domain: arguments.get(id + 1)?.parse().ok()?,
            monitor: monitor.clone(),
        })
    }
}

/// Runs the keeper if xl has started this process as one. Returns `None` in any other process.
pub fn run_if_started_by_xl() -> Option<ExitCode> {
    let (socket, xl) = (env::var_os(SOCKET_VARIABLE)?, env::var_os(XL_VARIABLE)?);
    let arguments: Vec<String> = env::args().collect();
    let Some(report) = Report::from_arguments(&arguments) else {
        // Since Xen 4.20, xl first starts the device model without a domain, to ask for its options. It ignores a failure.
        return Some(ExitCode::FAILURE);
    };
    // Any error means that the engine is gone.
    let _ = UnixStream::connect(socket).and_then(|mut engine| {
        engine.write_all(format!("{}\n", serde_json::to_string(&report)?).as_bytes())?;
        io::copy(&mut engine, &mut io::sink())
    });
    // Use the ID, because the next engine may already have a domain with the same name.
    let destroyed = Command::new(xl)
        .args(["destroy", &report.domain.to_string()])
        .status();
    Some(match destroyed {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_comes_from_the_command_line_of_xl() {
        let monitor = "socket,id=libxl-cmd,path=/var/run/xen/qmp-libxl-7,server=on,wait=off";
        let words = [
            "qemu",
            "-xen-domid",
            "7",
            "-no-shutdown",
            "-chardev",
            monitor,
        ]
        .map(str::to_owned);
        let (domain, monitor) = (7, monitor.to_owned());
        assert_eq!(
            Report::from_arguments(&words),
            Some(Report { domain, monitor })
        );
        assert_eq!(Report::from_arguments(&words[..4]), None);
    }
}
