//! Makes QEMU name its threads, because the server for libvirt's clients finds the vCPU threads by name.

use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::sys::process::spawn_bound;

/// This version always names its threads, and deprecates the option.
const FIRST_VERSION_WITH_NAMES: u32 = 11;
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments that `qemu` needs. An unknown version gets none, because it could refuse to start with them.
/// The result is not cached, because an update can replace QEMU while the engine runs.
pub(super) fn arguments(qemu: &Path) -> &'static [&'static str] {
    match major_version(qemu) {
        Some(..FIRST_VERSION_WITH_NAMES) => &["-name", "debug-threads=on"],
        _ => &[],
    }
}

fn major_version(qemu: &Path) -> Option<u32> {
    let (output, qemu_output) = UnixStream::pair().ok()?;
    output.set_read_timeout(Some(VERSION_TIMEOUT)).ok()?;
    let mut command = Command::new(qemu);
    command.arg("-version").stdout(OwnedFd::from(qemu_output));
    command.stdin(Stdio::null()).stderr(Stdio::null());
    let mut child = spawn_bound(command, &[]).ok()?;
    let mut line = String::new();
    let _ = BufReader::new(output).read_line(&mut line);
    let _ = child.kill();
    let _ = child.wait();
    let (major, _) = line
        .strip_prefix("QEMU emulator version ")?
        .split_once('.')?;
    major.parse().ok()
}
