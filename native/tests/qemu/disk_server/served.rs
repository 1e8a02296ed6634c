//! NBD exports on each type of storage backend.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::common::preload;
use kemari_engine::disk::server::serve;
use kemari_engine::disk::{Image, Location, OtherHolders, Store};
use serde_json::json;
use tempfile::TempDir;

/// The backend type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Raw,
    /// A loop device with 512-byte sectors. `LargeBlocks` uses 4 KiB sectors.
    Device,
    LargeBlocks,
    /// An iSCSI target behind `qemu-nbd`.
    Iscsi,
    /// A qcow2 image behind `qemu-storage-daemon`.
    Qcow2,
}

pub const KINDS: [Kind; 5] = [
    Kind::Raw,
    Kind::Device,
    Kind::LargeBlocks,
    Kind::Iscsi,
    Kind::Qcow2,
];

/// An NBD export and its backend.
pub struct Served {
    pub folder: TempDir,
    kind: Kind,
    device: Option<String>,
    discarded_before: usize,
    servers: Vec<Child>,
}

/// Field 14 of the device's statistics; see Linux `Documentation/block/stat.rst`.
fn discarded_sectors(device: Option<&str>) -> usize {
    let Some(device) = device else { return 0 };
    let stat = fs::read_to_string(device.replace("/dev", "/sys/block") + "/stat").expect("read");
    let field = stat.split_whitespace().nth(13).expect("the field");
    field.parse().expect("a number")
}

impl Drop for Served {
    fn drop(&mut self) {
        for mut server in self.servers.drain(..).rev() {
            server.kill().expect("kill the server");
            server.wait().expect("ended");
        }
        if let Some(device) = &self.device {
            run("losetup", &["--detach", device], "");
        }
    }
}

impl Served {
    pub fn new(kind: Kind, bytes: usize, read_only: bool) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("store");
        let mut device = None;
        let mut servers = Vec::new();
        if kind != Kind::Qcow2 {
            let file = File::create(&path).expect("created");
            file.set_len(bytes as u64).expect("sparse");
        }
        let place = match kind {
            Kind::Raw => Location::Raw(path),
            Kind::Device | Kind::LargeBlocks => {
                let name = path.display().to_string();
                let block = if kind == Kind::Device { "512" } else { "4096" };
                let arguments = ["--find", "--show", "--sector-size", block, &name];
                let made = run("losetup", &arguments, "");
                let made = made.trim().to_owned();
                device = Some(made.clone());
                Location::Raw(made.into())
            }
            Kind::Iscsi => {
                let socket = folder.path().join("iscsi").display().to_string();
                servers = serve_by_iscsi(&path, &socket);
                let server = json!({"type": "unix", "path": socket});
                Location::Image(Image {
                    node: json!({"driver": "nbd", "server": server}),
                    file: None,
                    name: "nbd:iscsi".to_owned(),
                    rbd: None,
                    program: "/usr/bin/qemu-storage-daemon".into(),
                    preload: preload().to_owned(),
                    folder: folder.path().to_owned(),
                    secrets: Vec::new(),
                })
            }
            Kind::Qcow2 => {
                let [name, size] = [path.display().to_string(), bytes.to_string()];
                run(
                    "qemu-img",
                    &["create", "-q", "-f", "qcow2", &name, &size],
                    "",
                );
                let file = json!({"driver": "file", "filename": name, "cache": {"direct": true}});
                Location::Image(Image {
                    node: json!({"driver": "qcow2", "discard": "unmap", "file": file}),
                    file: Some(path),
                    name,
                    rbd: None,
                    program: "/usr/bin/qemu-storage-daemon".into(),
                    preload: preload().to_owned(),
                    folder: folder.path().to_owned(),
                    secrets: Vec::new(),
                })
            }
        };
        let store = Store::find(place, read_only).expect("a store");
        store.open(OtherHolders::Live).expect("opened");
        let listener = UnixListener::bind(folder.path().join("socket")).expect("a socket");
        // The thread runs until the test process exits.
        thread::spawn(move || {
            for caller in listener.incoming() {
                serve(&caller.expect("accept a client"), &store).expect("serve the NBD client");
            }
        });
        Self {
            folder,
            kind,
            discarded_before: discarded_sectors(device.as_deref()),
            device,
            servers,
        }
    }

    /// The sectors that the loop device has discarded since it was attached.
    pub fn discarded_sectors(&self) -> usize {
        discarded_sectors(self.device.as_deref()) - self.discarded_before
    }

    /// Reads the disk contents directly from the backend.
    pub fn content(&self) -> Vec<u8> {
        let [store, plain] = ["store", "content"].map(|name| self.folder.path().join(name));
        if self.kind != Kind::Qcow2 {
            return fs::read(store).expect("read");
        }
        let [from, to] = [&store, &plain].map(|path| path.display().to_string());
        run(
            "qemu-img",
            &["convert", "-U", "-f", "qcow2", "-O", "raw", &from, &to],
            "",
        );
        fs::read(plain).expect("read")
    }

    pub fn uri(&self) -> String {
        format!(
            "nbd+unix:///?socket={}",
            self.folder.path().join("socket").display()
        )
    }
}

/// Exports `path` as an iSCSI target, and that target through `qemu-nbd` on `socket`. Users attach storage that needs a
/// QEMU block driver in the same way.
fn serve_by_iscsi(path: &Path, socket: &str) -> Vec<Child> {
    let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let port = free.expect("a port").port();
    let portal = format!("portal=127.0.0.1:{port}");
    // tgtd limits control port numbers to 15 bits.
    let control_port = (port % (1 << 15)).to_string();
    let spawn = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).stderr(Stdio::null());
        command.spawn().expect("installed by `npm test`")
    };
    let target = spawn(
        "tgtd",
        &[
            "--foreground",
            "--control-port",
            &control_port,
            "--iscsi",
            &portal,
        ],
    );
    let name = "iqn.2026-01.org.kemari:store";
    let control = |arguments: &[&str]| {
        let mut command = Command::new("tgtadm");
        command.args(["--control-port", &control_port, "--lld", "iscsi"]);
        let done = command.args(arguments).stderr(Stdio::null()).status();
        done.expect("installed by `npm test`").success()
    };
    until(|| control(&["--op=new", "--mode=target", "--tid=1", "-T", name]));
    let file = path.display().to_string();
    let unit = [
        "--op=new",
        "--mode=logicalunit",
        "--tid=1",
        "--lun=1",
        "-b",
        &file,
    ];
    assert!(control(&unit));
    assert!(control(&[
        "--op=bind",
        "--mode=target",
        "--tid=1",
        "-I",
        "ALL"
    ]));
    let uri = format!("iscsi://127.0.0.1:{port}/{name}/1");
    let how = [
        "--persistent",
        "--cache=none",
        "--discard=unmap",
        "-f",
        "raw",
    ];
    let server = spawn(
        "qemu-nbd",
        &[&how[..], &["--socket", socket, &uri]].concat(),
    );
    until(|| UnixStream::connect(socket).is_ok());
    vec![target, server]
}

fn until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !condition() {
        assert!(
            Instant::now() < deadline,
            "tgtd or qemu-nbd did not start in time"
        );
        thread::sleep(Duration::from_millis(10));
    }
}

/// Runs a command, asserts success and returns its stdout.
pub fn run(program: &str, arguments: &[&str], input: &str) -> String {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().expect("installed by `npm test`");
    child
        .stdin
        .take()
        .expect("piped")
        .write_all(input.as_bytes())
        .expect("written");
    let output = child.wait_with_output().expect("ended");
    let text = String::from_utf8(output.stdout).expect("text");
    // qemu-io prints an error and continues.
    let succeeded = output.status.success() && !text.contains("failed");
    assert!(succeeded, "{program} {arguments:?}: {text}");
    text
}
