//! Storage backends: open flags, and stalled, undersized or read-only disks.

use std::fs;
use std::io::{BufRead, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::common::disk::{
    ENTRIES, ENTRY_BYTES, WriteVerifier, store, stored, with, with_disk, with_replicated_disk,
};
use crate::common::engine::{Engine, behind_proxy, signal_process, spec};
use crate::common::loop_device::LoopDevice;
use crate::common::proxy::Proxy;
use crate::common::{eventually, in_guest_lab};
use kemari_engine::limits::QMP_TIMEOUT;
use kemari_engine::sys::process::spawn_bound;
use rustix::fs::OFlags;
use rustix::process::Signal;
use serde_json::json;

/// Runs `test` on a protected guest with an nbdkit disk. Passes the server's pid and a verifier with 20 entries.
fn with_nbd_server(
    flush: &str,
    test: impl FnOnce(u32, &Path, &[Engine; 2], &mut WriteVerifier) + Send,
) {
    in_guest_lab(|lab| {
        let store = store(lab);
        let mut server = Command::new("nbdkit");
        server.args(["-f", "--ipaddr", "127.0.0.1", "--port", "10809", "file"]);
        server.arg(&store);
        let mut server = spawn_bound(server, &[]).expect("nbdkit");
        while TcpStream::connect("127.0.0.1:10809").is_err() {
            thread::sleep(Duration::from_millis(10));
        }
        let engines = [1, 2].map(|node| {
            let mut spec = with_disk(spec(lab, node), &store);
            let source = json!({"kind": "nbd", "host": "127.0.0.1", "port": 10809, "export": ""});
            spec["machine"]["disks"][0]["source"] = source;
            spec["tuning"]["flush"] = json!(flush);
            Engine::start(&spec)
        });
        engines[0].promote("cold", 1).expect("cold");
        engines[0].wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        test(server.id(), &store, &engines, &mut verifier);
        drop(engines);
        server.kill().expect("kill the server");
        server.wait().expect("ended");
    });
}

#[test]
fn memory_flush_does_not_wait_for_storage() {
    with_nbd_server("memory", |server, store, _, verifier| {
        let timeout = Some(Duration::from_secs(5));
        verifier.stream.set_read_timeout(timeout).expect("set");
        // A reply in a later epoch than its write waits until the write is stored. An earlier packet from the guest
        // kernel can split the epochs, so retry. The kernel delays its TCP ACK to a client that it has just answered.
        let is_answered = (0..20).any(|_| {
            verifier.write(5);
            eventually("the entries reach the disk", || {
                (stored(store) == verifier.confirmed).then_some(())
            });
            thread::sleep(Duration::from_millis(20));
            signal_process(server, Signal::STOP);
            verifier.request_write();
            let mut line = String::new();
            let received = verifier.lines.read_line(&mut line);
            signal_process(server, Signal::CONT);
            if received.is_err() {
                line.push_str(&verifier.read_reply());
            }
            assert_eq!(line, format!("note {}\n", verifier.confirmed));
            verifier.confirmed += 1;
            received.is_ok()
        });
        assert!(is_answered);
        verifier.check();
    });
}

/// A storage controller failover can take longer than the QMP timeout.
#[test]
fn stalled_read_only_delays_the_guest() {
    with_nbd_server("strict", |server, _, [primary, secondary], verifier| {
        signal_process(server, Signal::STOP);
        // A checkpoint must pause the guest while this read is blocked.
        writeln!(verifier.stream, "noted").expect("send the request");
        thread::sleep(2 * QMP_TIMEOUT);
        signal_process(server, Signal::CONT);
        assert_eq!(verifier.read_reply(), "noted 20\n");
        primary.wait_state("protected");
        verifier.write(20);
        verifier.check();
        assert_eq!(secondary.status()["state"], "in-sync");
    });
}

/// The open flags of all writable descriptors of `file`, across all processes.
fn writers(file: &Path) -> Vec<OFlags> {
    let processes = fs::read_dir("/proc").expect("/proc").filter_map(Result::ok);
    let descriptors = processes.filter_map(|process| fs::read_dir(process.path().join("fd")).ok());
    let matching = descriptors
        .flatten()
        .filter_map(Result::ok)
        .filter(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|target| target == file));
    let flags = matching.filter_map(|descriptor| {
        let number = descriptor.file_name();
        let process = descriptor.path().parent()?.parent()?.to_owned();
        let info = fs::read_to_string(process.join("fdinfo").join(number)).ok()?;
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"))?;
        let flags = u32::from_str_radix(flags.trim(), 8).expect("octal");
        Some(OFlags::from_bits_retain(flags))
    });
    let writes = |flags: &OFlags| flags.intersects(OFlags::WRONLY | OFlags::RDWR);
    flags.filter(writes).collect()
}

/// Cached data would become stale as soon as another host writes to the disk.
#[test]
fn backends_bypass_the_host_page_cache() {
    in_guest_lab(|lab| {
        let raw = store(lab);
        let image = lab.folder().join("image");
        let mut create = Command::new("qemu-img");
        create.args(["create", "-q", "-f", "qcow2"]);
        let created = create.arg(&image).arg((ENTRIES * ENTRY_BYTES).to_string());
        assert!(created.status().expect("qemu-img").success());
        let source = json!({"kind": "local", "path": image});
        let disk =
            json!({"source": source, "format": "qcow2", "read_only": false, "serial": "image"});
        let engine = Engine::start(&with(with_disk(spec(lab, 1), &raw), disk));
        engine.promote("cold", 1).expect("cold");
        let mut verifier = WriteVerifier::open();
        verifier.write(5);
        for store in [raw, image] {
            let writers = writers(&store);
            let all_direct = writers.iter().all(|flags| flags.contains(OFlags::DIRECT));
            assert!(
                !writers.is_empty() && all_direct,
                "{}: {writers:?}",
                store.display()
            );
        }
        verifier.check();
    });
}

#[test]
fn undersized_disk_replica_is_refused_and_the_guest_continues() {
    in_guest_lab(|lab| {
        let [(first, _), (mut second, copy)] =
            [1, 2].map(|node| with_replicated_disk(spec(lab, node), lab, node));
        let small = fs::File::options().write(true).open(&copy);
        let small = small.and_then(|copy| copy.set_len((ENTRIES / 2 * ENTRY_BYTES) as u64));
        small.expect("half as large");
        // The engine would grow a file.
        let device = LoopDevice::attach(&copy);
        second["machine"]["disks"][0]["source"]["path"] = json!(device.path());
        // Both nodes must use the same target name.
        second["machine"]["disks"][0]["marks"] = json!(lab.folder().join("n2/copy-1.marks"));
        let engines = [first, second].each_ref().map(Engine::start);
        engines[0].promote("cold", 1).expect("cold");
        let mut verifier = WriteVerifier::open();
        for engine in &engines {
            engine.wait_error("has 8388608 bytes, but the disk needs 16777216");
            engine.wait_error("sizes of the disks (bytes): \"8388608\" on n2, \"16777216\" on n1");
        }
        verifier.write(20);
        verifier.check();
        assert_eq!(engines[0].status()["state"], "solo");
    });
}

#[test]
fn read_only_disk_survives_failover() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let begin = Engine::start(&with_disk(spec(lab, 1), &store));
        begin.promote("cold", 1).expect("cold");
        WriteVerifier::open().write(20);
        begin.kill();
        let engines = [1, 2].map(|node| {
            let mut spec = with_disk(spec(lab, node), &store);
            spec["machine"]["disks"][0]["read_only"] = json!(true);
            Engine::start(&spec)
        });
        let [primary, secondary] = engines;
        primary.promote("cold", 2).expect("cold");
        primary.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.confirmed = 20;
        verifier.check();
        verifier.request_write();
        assert_eq!(verifier.read_reply(), "note -1\n");
        primary.kill();
        secondary.promote("hot", 3).expect("hot");
        verifier.check();
        assert_eq!(stored(&store), 20);
    });
}

/// The initial sync takes about a minute on this link. Disk writes must complete before it ends.
#[test]
fn disk_writes_do_not_wait_for_the_initial_sync() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let proxy = Proxy::before(2);
        proxy.rate_limit(1 << 20);
        let mut first = with_disk(behind_proxy(spec(lab, 1), 1), &store);
        first["limits"]["ack_timeout_ms"] = json!(60_000);
        first["tuning"]["compression"] = json!("off");
        let primary = Engine::start(&first);
        primary.promote("cold", 1).expect("cold");
        // The guest boots first, because a sync skips the RAM that it has not touched.
        let mut verifier = WriteVerifier::open();
        let _secondary = Engine::start(&with_disk(spec(lab, 2), &store));
        primary.wait_state("syncing");
        verifier.write(50);
        verifier.check();
        assert_eq!(primary.status()["state"], "syncing");
    });
}
