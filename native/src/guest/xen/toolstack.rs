//! Creates and destroys domains with xl.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::error::XenError;
use super::keeper::{self, Report};
use crate::guest::error::{GuestError, call};
use crate::limits::{QMP_TIMEOUT, XL_TIMEOUT};
use crate::spec::{Spec, XenHost, XenMachine};
use crate::support::unix_listener::Listener;
use crate::sys::process::spawn_bound;
use crate::sys::xen::Connection;

/// The interval between two checks of a running xl.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Maximum characters of xl's output to quote in an error.
const QUOTE_MAX_CHARS: usize = 500;

/// The xl of one engine.
#[derive(Debug, Clone)]
pub(super) struct Toolstack {
    host: XenHost,
    runtime_dir: PathBuf,
}

/// A running xl. It is killed on drop.
pub(super) struct Job {
    child: Child,
    command: &'static str,
    log: PathBuf,
    deadline: Instant,
}

/// The connection to the keeper of a domain. Closing it makes the keeper destroy the domain.
#[derive(Debug)]
pub(super) struct Keeper {
    socket: UnixStream,
    pub(super) report: Report,
}

impl Toolstack {
    pub(super) fn new(host: &XenHost, spec: &Spec) -> Self {
        Self {
            host: host.clone(),
            runtime_dir: spec.runtime_dir.clone(),
        }
    }

    /// Builds a paused domain. The returned xl waits until [`Self::finish_creation`] reports the device model.
    pub(super) fn begin_creation(
        &self,
        spec: &Spec,
        machine: XenMachine,
        on_wait: &mut dyn FnMut(),
    ) -> Result<(Job, Keeper), GuestError> {
        let (file, socket) = (
            self.runtime_dir.join("domain.cfg"),
            self.runtime_dir.join("keeper.sock"),
        );
        let text = configuration(spec, &self.host.domain, machine);
        fs::write(&file, text).map_err(call("writing the domain's configuration"))?;
        let listener = Listener::bind(&socket).map_err(call("creating the keeper's socket"))?;
        // With -e, xl leaves no process that would reboot or destroy the domain.
        let arguments = [
            "-q".as_ref(),
            "-p".as_ref(),
            "-e".as_ref(),
            file.as_os_str(),
        ];
        let environment = [
            (keeper::SOCKET_VARIABLE, socket.as_os_str()),
            (keeper::XL_VARIABLE, self.host.xl.as_os_str()),
        ];
        let mut job = self.run("create", &arguments, &environment)?;
        loop {
            if let Some(socket) = listener.accept().map_err(call("accepting the keeper"))? {
                let keeper =
                    Keeper::receive(socket).map_err(call("reading the keeper's report"))?;
                return Ok((job, keeper));
            }
            if job.poll(on_wait)? {
                return Err(job.error().into());
            }
        }
    }

    /// Completes a creation. QEMU must be listening for xl.
    pub(super) fn finish_creation(
        job: Job,
        xen: &Connection,
        domain: u32,
        on_wait: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        // xl waits for this value, which QEMU writes only when the guest starts.
        let path = format!("/local/domain/0/device-model/{domain}/state");
        (xen.write(&path, Some("running"))).map_err(call("writing to xenstore"))?;
        Ok(job.wait(on_wait)?)
    }

    /// Destroys the domain with this engine's name, if there is one.
    pub(super) fn destroy(
        &self,
        xen: &Connection,
        on_wait: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let find = || {
            xen.find(&self.host.domain)
                .map_err(call("searching xenstore"))
        };
        let Some(domain) = find()? else {
            return Ok(());
        };
        let outcome = self
            .run("destroy", &[domain.to_string().as_ref()], &[])?
            .wait(on_wait);
        // A keeper may be destroying the same domain, and then one of the two commands fails.
        let deadline = Instant::now() + QMP_TIMEOUT;
        while outcome.is_err() && find()?.is_some() {
            if Instant::now() >= deadline {
                return Ok(outcome?);
            }
            on_wait();
            thread::sleep(POLL_INTERVAL);
        }
        // xl does not know the PV devices, because QEMU has created them.
        for kind in ["qdisk", "qnic"] {
            let path = format!("/local/domain/0/backend/{kind}/{domain}");
            xen.write(&path, None)
                .map_err(call("writing to xenstore"))?;
        }
        Ok(())
    }

    fn run(
        &self,
        command: &'static str,
        arguments: &[&OsStr],
        environment: &[(&str, &OsStr)],
    ) -> Result<Job, GuestError> {
        let log = self.runtime_dir.join("xl.log");
        let output =
            File::create(&log).map_err(call("creating xl's log in the runtime directory"))?;
        let mut xl = Command::new(&self.host.xl);
        xl.arg(command)
            .args(arguments)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(output);
        let child = spawn_bound(xl, &[]).map_err(|error| XenError::Xl {
            command,
            output: format!(
                "cannot run {}: {error}; install Xen's tools",
                self.host.xl.display()
            ),
        })?;
        Ok(Job {
            child,
            command,
            log,
            deadline: Instant::now() + XL_TIMEOUT,
        })
    }
}

impl Job {
    /// Returns true if xl has succeeded. Otherwise waits briefly.
    fn poll(&mut self, on_wait: &mut dyn FnMut()) -> Result<bool, XenError> {
        match self.child.try_wait() {
            Ok(Some(status)) if status.success() => Ok(true),
            Ok(None) if Instant::now() < self.deadline => {
                on_wait();
                thread::sleep(POLL_INTERVAL);
                Ok(false)
            }
            _ => Err(self.error()),
        }
    }

    fn wait(mut self, on_wait: &mut dyn FnMut()) -> Result<(), XenError> {
        while !self.poll(on_wait)? {}
        Ok(())
    }

    /// Quotes the first messages, which name the cause.
    fn error(&self) -> XenError {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        // xl first probes the keeper for QEMU's options, and ignores that this fails.
        let mut lines: Vec<&str> = text.lines().collect();
        if let Some(last) = lines
            .iter()
            .rposition(|line| line.contains("command-line probe"))
        {
            lines.drain(..=last);
        }
        let output = match &lines[..] {
            [] => "it timed out or was killed".to_owned(),
            lines => lines.join("; ").chars().take(QUOTE_MAX_CHARS).collect(),
        };
        let command = self.command;
        XenError::Xl { command, output }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Keeper {
    fn receive(socket: UnixStream) -> std::io::Result<Self> {
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(QMP_TIMEOUT))?;
        let mut line = String::new();
        BufReader::new(&socket).read_line(&mut line)?;
        let report = serde_json::from_str(&line)?;
        Ok(Self { socket, report })
    }
}

/// Readable when the keeper has exited.
impl AsFd for Keeper {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Returns the xl.cfg(5) of a domain without any device. QEMU provides those.
fn configuration(spec: &Spec, name: &str, xen: XenMachine) -> String {
    let machine = &spec.machine;
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let video_mib = machine.video_bytes() >> 20;
    let settings = [
        ("type", quoted("hvm")),
        ("name", quoted(name)),
        ("uuid", quoted(&machine.uuid.to_string())),
        // xl subtracts the video memory from this value.
        (
            "memory",
            ((machine.ram_bytes() >> 20) + video_mib).to_string(),
        ),
        ("videoram", video_mib.to_string()),
        ("vcpus", machine.vcpus.to_string()),
        ("tsc_mode", quoted(xen.tsc_mode.name())),
        ("hpet", u8::from(machine.hpet).to_string()),
        // No checkpoint can be taken of a sleeping guest.
        ("acpi_s3", "0".to_owned()),
        ("acpi_s4", "0".to_owned()),
        ("bios", quoted("seabios")),
        (
            "bios_path_override",
            quoted(&machine.firmware.to_string_lossy()),
        ),
        ("vga", quoted("none")),
        ("vnc", "0".to_owned()),
        ("vkb_device", "0".to_owned()),
        ("device_model_version", quoted("qemu-xen")),
        // This path stays valid after a package update.
        (
            "device_model_override",
            quoted(&format!("/proc/{}/exe", std::process::id())),
        ),
    ];
    settings
        .map(|(key, value)| format!("{key} = {value}\n"))
        .concat()
}
