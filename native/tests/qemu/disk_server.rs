//! Tests the engine's NBD server with libnbd and QEMU tools.

mod served;

use std::fs::{self, File};
use std::io::Read;
use std::ops::Range;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread;

use bytes::Bytes;
use kemari_engine::disk::nbd::{Export, Failure};
use kemari_engine::disk::server::{Medium, serve};
use kemari_engine::disk::{Buffer, Location, OtherHolders, Store};

use crate::common::random::Random;
use served::{KINDS, Kind, Served, run};

const MIB: usize = 1 << 20;

#[test]
fn nbdinfo_reports_export_capabilities() {
    let served = Served::new(Kind::Raw, MIB, false);
    let found: serde_json::Value =
        serde_json::from_str(&run("nbdinfo", &["--json", &served.uri()], "")).expect("JSON");
    let export = &found["exports"][0];
    assert_eq!(export["export-size"], MIB);
    for can in ["can_flush", "can_fua", "can_trim", "can_zero"] {
        assert_eq!(export[can], true, "{can}");
    }
    assert_eq!(export["is_read_only"], false);
    let served = Served::new(Kind::Raw, MIB, true);
    let found: serde_json::Value =
        serde_json::from_str(&run("nbdinfo", &["--json", &served.uri()], "")).expect("JSON");
    assert_eq!(found["exports"][0]["is_read_only"], true);
}

#[test]
fn nbdcopy_round_trips_with_concurrent_requests() {
    for kind in KINDS {
        copy_both_ways(kind);
    }
}

fn copy_both_ways(kind: Kind) {
    let mut random = Random::new();
    let content: Vec<u8> = (0..24 * MIB / 8)
        .flat_map(|_| random.below(usize::MAX).to_ne_bytes())
        .collect();
    let served = Served::new(kind, content.len(), false);
    let source = served.folder.path().join("source");
    fs::write(&source, &content).expect("written");
    let (source, uri) = (source.display().to_string(), served.uri());
    run(
        "nbdcopy",
        &[
            "--flush",
            "--requests=16",
            "--request-size=65536",
            &source,
            &uri,
        ],
        "",
    );
    assert!(
        served.content() == content,
        "the backend differs from the written data: {kind:?}"
    );
    let back = served.folder.path().join("back");
    run(
        "nbdcopy",
        &["--requests=16", &uri, &back.display().to_string()],
        "",
    );
    assert!(
        fs::read(back).expect("read") == content,
        "the data read back differs from the backend"
    );
}

#[test]
fn random_qemu_io_matches_a_plain_file() {
    for kind in KINDS {
        compare_with_a_plain_file(kind);
    }
}

fn compare_with_a_plain_file(kind: Kind) {
    let served = Served::new(kind, MIB, false);
    let plain = served.folder.path().join("plain");
    File::create(&plain)
        .expect("created")
        .set_len(MIB as u64)
        .expect("resize");
    let mut random = Random::new();
    let mut script = String::new();
    for number in 0..600 {
        let from = random.below(MIB / 512) * 512;
        let length = (1 + random.below(64)) * 512;
        let length = length.min(MIB - from);
        let how = match random.below(8) {
            0 => format!("write -z {from} {length}"),
            1 => format!("write -z -u {from} {length}"),
            // A block device keeps the data of a partly discarded block.
            2 => format!(
                "discard {} {}",
                from / 4096 * 4096,
                (length / 4096).max(1) * 4096
            ),
            3 => format!("write -f -P {} {from} {length}", number % 256),
            4 => "flush".to_owned(),
            _ => format!(
                "aio_write -q -P {} {from} {length}\naio_flush",
                number % 256
            ),
        };
        script.push_str(&how);
        script.push('\n');
    }
    let opened = |file: &Path| {
        format!(
            "driver=raw,file.driver=file,file.filename={}",
            file.display()
        )
    };
    let socket = served.folder.path().join("socket");
    let remote = format!(
        "driver=nbd,server.type=unix,server.path={}",
        socket.display()
    );
    run(
        "qemu-io",
        &["--image-opts", "-d", "unmap", &remote],
        &script,
    );
    run(
        "qemu-io",
        &["--image-opts", "-d", "unmap", &opened(&plain)],
        &script,
    );
    assert!(
        served.content() == fs::read(plain).expect("read"),
        "the export differs from the reference file: {kind:?}"
    );
}

/// A backend that records write, zero and flush requests.
struct RecordingBackend<'a> {
    store: &'a Store,
    requests: Mutex<Vec<&'static str>>,
}

impl RecordingBackend<'_> {
    fn record(&self, what: &'static str) {
        self.requests.lock().expect("no panic").push(what);
    }
}

impl Medium for RecordingBackend<'_> {
    fn export(&self) -> Export {
        self.store.export()
    }

    fn is_instant(&self) -> bool {
        false
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        Medium::read(self.store, offset, into)
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        self.record("write");
        Medium::write(self.store, offset, data)
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure> {
        self.record("zero");
        Medium::zero(self.store, range, unmap)
    }

    fn discard(&self, range: Range<u64>) -> Result<(), Failure> {
        self.record("discard");
        Medium::discard(self.store, range)
    }

    fn flush(&self) -> Result<(), Failure> {
        self.record("flush");
        Medium::flush(self.store)
    }
}

#[test]
fn fua_writes_are_flushed_before_the_reply() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, socket] = ["store", "socket"].map(|name| folder.path().join(name));
    fs::write(&path, vec![0; MIB]).expect("a store");
    let store = Store::find(Location::Raw(path), false).expect("a store");
    store.open(OtherHolders::Live).expect("opened");
    let backend = RecordingBackend {
        store: &store,
        requests: Mutex::default(),
    };
    let listener = UnixListener::bind(&socket).expect("a socket");
    thread::scope(|scope| {
        scope.spawn(|| {
            let (caller, _) = listener.accept().expect("accept a client");
            serve(&caller, &backend).expect("serve the NBD client");
        });
        let socket = socket.display();
        let remote = format!("driver=nbd,server.type=unix,server.path={socket}");
        let script = "write -f 0 4k\nwrite 4k 4k\nwrite -f -z 0 4k\nwrite 4k 4k\n";
        run(
            "qemu-io",
            &["--image-opts", "-t", "writeback", &remote],
            script,
        );
    });
    let requests = backend.requests.into_inner().expect("no panic");
    let wanted = ["write", "flush", "write", "zero", "flush", "write"];
    assert_eq!(requests[..6], wanted, "{requests:?}");
}

/// Opens an image read-write with `qemu-io` and returns its stderr.
fn opened_by_qemu(path: &Path, format: &str) -> String {
    let mut command = Command::new("qemu-io");
    command.args(["-f", format, "-c", "quit"]).arg(path);
    let output = command.output().expect("installed by `npm test`");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn qemu_sees_the_image_lock() {
    for (kind, format) in [(Kind::Raw, "raw"), (Kind::Qcow2, "qcow2")] {
        let served = Served::new(kind, MIB, false);
        let output = opened_by_qemu(&served.folder.path().join("store"), format);
        assert!(output.contains("lock"), "{kind:?}: {output}");
    }
}

#[test]
fn locked_image_is_refused_unless_its_owner_is_known_dead() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("store");
    File::create(&path)
        .and_then(|file| file.set_len(MIB as u64))
        .expect("a store");
    let mut other = Command::new("qemu-io");
    other.args(["-f", "raw"]).arg(&path);
    let mut other = other
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("installed by `npm test`");
    let mut prompt = [0; 8];
    let output = other.stdout.as_mut().expect("piped");
    output
        .read_exact(&mut prompt)
        .expect("qemu-io opens the image");

    let store = Store::find(Location::Raw(path), false).expect("a store");
    let refused = store.open(OtherHolders::Live).expect_err("it is in use");
    assert!(
        refused
            .to_string()
            .contains("in use by another local process"),
        "{refused}"
    );
    store
        .open(OtherHolders::Gone)
        .expect("stale locks are ignored");
    store.close();

    drop(other.stdin.take());
    other.wait().expect("ended");
    store
        .open(OtherHolders::Live)
        .expect("open the unlocked image");
}

/// A loop device counts discards, and would count a fallback to write-zeroes as a write.
#[test]
fn block_device_receives_discards() {
    let served = Served::new(Kind::Device, 8 * MIB, false);
    let socket = served.folder.path().join("socket");
    let remote = format!(
        "driver=nbd,server.type=unix,server.path={}",
        socket.display()
    );
    run(
        "qemu-io",
        &["--image-opts", "-d", "unmap", &remote],
        "write 0 8M\ndiscard 1M 4M\n",
    );
    assert_eq!(served.discarded_sectors(), 4 * MIB / 512);
}
