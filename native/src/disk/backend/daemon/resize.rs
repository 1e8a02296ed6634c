//! Grows an image with a short-lived storage daemon. The daemon opens the image exactly like the one that exports it.

use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::{Access, Image, NUMBER, open_command};
use crate::disk::backend::daemon_process::Process;
use crate::limits::DISK_IO_TIMEOUT;
use crate::sys::process::Confinement;

/// Sets the virtual size of `image`, which no other daemon may have open for writing. The daemon flushes the image when it
/// exits.
///
/// # Errors
/// The spawn error, or QEMU's error message.
pub fn resize(image: &Image, bytes: u64) -> io::Result<()> {
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let pid_file = image.folder.join(format!("disk-{number}.pid"));
    let (monitor, daemon_monitor) = UnixStream::pair()?;
    monitor.set_read_timeout(Some(DISK_IO_TIMEOUT))?;
    let mut command = open_command(image, Access::Write, &pid_file);
    let chardev = format!("socket,id=qmp,fd={}", daemon_monitor.as_raw_fd());
    command.args(["--chardev", &chardev, "--monitor", "chardev=qmp"]);
    let (confinement, daemon_end) = Confinement::prepare(&mut command)?;
    let process = Process::start(command, [daemon_monitor.into(), daemon_end], pid_file)?;
    let mut monitor = BufReader::new(monitor);
    if let Err(error) = execute(&mut monitor, &json!({"execute": "qmp_capabilities"})) {
        return Err(process.explain(error));
    }
    confinement.apply(image.reachable_files())?;
    let arguments = json!({"node-name": "disk", "size": bytes});
    let request = json!({"execute": "block_resize", "arguments": arguments});
    execute(&mut monitor, &request)
}

fn execute(monitor: &mut BufReader<UnixStream>, request: &Value) -> io::Result<()> {
    writeln!(monitor.get_mut(), "{request}")?;
    for line in monitor.lines() {
        let reply: Value = serde_json::from_str(&line?)?;
        if let Some(description) = reply["error"]["desc"].as_str() {
            return Err(io::Error::other(description.to_owned()));
        }
        if reply.get("return").is_some() {
            return Ok(());
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
