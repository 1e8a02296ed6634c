//! The failover journal: a guest with a shared disk resumes while its old primary can still write.

mod holding_proxy;

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use kemari_engine::sys::process::spawn_bound;
use serde_json::{Value, json};

use self::holding_proxy::HoldingProxy;
use crate::common::disk::{WriteVerifier, store, stored, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, spec};
use crate::common::loop_device::LoopDevice;
use crate::common::{Lab, eventually, in_guest_lab};

/// The guest writes this entry to the block of entry 20, because its offset wraps around.
const STALE_ENTRY: u64 = (1 << 52) + 20;

fn path(lab: &Lab) -> PathBuf {
    lab.folder().join("failover.journal")
}

fn take_over(lab: &Lab, survivor: &Engine, limit_bytes: u64) {
    let journal = json!({"path": path(lab), "limit_bytes": limit_bytes});
    let command = json!({"command": "take-over-disks", "generation": 2, "journal": journal});
    survivor.command(command).expect("create the journal");
}

fn resume_early(lab: &Lab, survivor: &Engine, limit_bytes: u64) {
    take_over(lab, survivor, limit_bytes);
    survivor.promote("hot", 2).expect("resume");
    assert_eq!(survivor.status()["journal"]["state"], "waiting");
}

/// An engine without a guest refuses the command until the merge has ended.
fn merge(lab: &Lab, engine: &Engine) {
    let command = json!({"command": "merge-journal", "path": path(lab)});
    eventually("the merge", || engine.command(command.clone()).ok());
    engine.wait_status("the merge", |status| status["journal"].is_null());
    assert!(!path(lab).exists());
}

fn protect(specs: &[Value; 2]) -> (Engine, Engine, WriteVerifier) {
    let [primary, secondary] = specs.each_ref().map(Engine::start);
    primary.promote("cold", 1).expect("cold");
    primary.wait_state("protected");
    let mut verifier = WriteVerifier::open();
    verifier.write(20);
    (primary, secondary, verifier)
}

fn qemu_img(arguments: &[&str], files: &[&Path]) {
    let status = Command::new("qemu-img")
        .args(arguments)
        .args(files)
        .status();
    assert!(
        status.expect("qemu-img").success(),
        "qemu-img {arguments:?}"
    );
}

fn as_qcow2(raw: &Path) -> PathBuf {
    let image = raw.with_extension("qcow2");
    qemu_img(&["convert", "-O", "qcow2"], &[raw, &image]);
    // An image cannot grow behind an NBD server.
    let file = fs::File::options().write(true).open(&image);
    (file.and_then(|file| file.set_len(20 << 20))).expect("extend the image");
    image
}

/// Holds a write of the old primary until the promoted guest has overwritten that block. Returns the number of confirmed
/// entries, and the number of those on the disk.
fn release_late_write(lab: &Lab, format: &str, uses_journal: bool) -> (usize, usize) {
    let raw = store(lab);
    let image = if format == "raw" {
        raw.clone()
    } else {
        as_qcow2(&raw)
    };
    let mut server = Command::new("nbdkit");
    server
        .args(["-f", "--ipaddr", "127.0.0.1", "--port", "10809", "file"])
        .arg(&image);
    let mut server = spawn_bound(server, &[]).expect("nbdkit");
    eventually("nbdkit listens", || {
        TcpStream::connect("127.0.0.1:10809").ok()
    });
    let stale = format!("entry {STALE_ENTRY}\n");
    let proxy = HoldingProxy::start("127.0.0.1:10810", "127.0.0.1:10809", stale.clone());
    let (primary, survivor, mut verifier) = protect(&[1, 2].map(|node| {
        let mut spec = with_disk(spec(lab, node), &image);
        let disk = &mut spec["machine"]["disks"][0];
        disk["source"] = json!({"kind": "nbd", "host": "127.0.0.1", "port": 10810, "export": ""});
        disk["format"] = json!(format);
        spec
    }));
    writeln!(verifier.stream, "note {STALE_ENTRY}").expect("send the request");
    proxy.await_held_write();
    let before = fs::read(&image).expect("read the image");

    if uses_journal {
        resume_early(lab, &survivor, 64 << 20);
    } else {
        survivor.promote("hot", 2).expect("resume");
    }
    assert_eq!(verifier.read_reply(), format!("note {STALE_ENTRY}\n"));
    verifier.write(40);
    assert_eq!(
        fs::read(&image).expect("read the image") == before,
        uses_journal
    );
    // The old primary gets no chance to release its reply, which would confuse the client.
    primary.suspend();
    let held = fs::read(&image).expect("read the image");
    proxy.release();
    eventually("the late write arrives", || {
        (fs::read(&image).expect("read the image") != held).then_some(())
    });
    primary.kill();

    if uses_journal {
        merge(lab, &survivor);
        verifier.write(10);
        verifier.check();
    }
    survivor.stop();
    server.kill().expect("kill the server");
    server.wait().expect("ended");
    if format != "raw" {
        qemu_img(&["check", "-q"], &[&image]);
        qemu_img(&["convert", "-O", "raw"], &[&image, &raw]);
    }
    (verifier.confirmed, stored(&raw))
}

#[test]
fn late_write_of_the_old_primary_destroys_nothing() {
    for format in ["raw", "qcow2"] {
        in_guest_lab(|lab| assert_eq!(release_late_write(lab, format, true), (70, 70)));
    }
}

/// Shows that the previous test can fail.
#[test]
fn late_write_destroys_an_entry_if_the_survivor_writes_through() {
    in_guest_lab(|lab| assert_eq!(release_late_write(lab, "raw", false), (60, 20)));
}

#[test]
fn cold_boot_after_a_crash_finds_every_confirmed_entry() {
    in_guest_lab(|lab| {
        let image = as_qcow2(&store(lab));
        let specs = [1, 2].map(|node| {
            let mut spec = with_disk(spec(lab, node), &image);
            spec["machine"]["disks"][0]["format"] = json!("qcow2");
            with_replicated_disk(spec, lab, node).0
        });
        let (primary, survivor, mut verifier) = protect(&specs);
        primary.kill();
        resume_early(lab, &survivor, 64 << 20);
        verifier.write(100);
        survivor.kill();

        let restarted = Engine::start(&specs[1]);
        merge(lab, &restarted);
        restarted.promote("cold", 3).expect("cold");
        let mut reader = WriteVerifier::open();
        reader.confirmed = verifier.confirmed;
        reader.check();
        restarted.stop();
        qemu_img(&["check", "-q"], &[&image]);
    });
}

#[test]
fn guest_on_a_block_device_keeps_its_journal_and_gets_no_replica_until_the_merge() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let device = LoopDevice::attach(&store);
        let specs = [1, 2].map(|node| with_disk(spec(lab, node), device.path()));
        let (primary, survivor, mut verifier) = protect(&specs);
        primary.kill();
        let returned = Engine::start(&specs[0]);
        resume_early(lab, &survivor, 64 << 20);
        verifier.write(20);
        let demoted = survivor.command(json!({"command": "demote", "timeout_ms": 3000}));
        assert_eq!(demoted.expect("demote")["demoted"], "parked");
        assert_eq!(returned.status()["peer"]["connections"], 0);
        (survivor.command(json!({"command": "take-over-disks", "generation": 3})))
            .expect("check the disks");
        survivor.promote("hot", 3).expect("unpark");
        verifier.write(20);
        verifier.check();
        assert_eq!(stored(&store), 20);

        merge(lab, &survivor);
        assert_eq!(stored(&store), 60);
        survivor.wait_state("protected");
        verifier.write(20);
        survivor.kill();
        returned.promote("hot", 4).expect("resume");
        verifier.check();
    });
}

/// QEMU cannot pause the guest before the blocked write ends, and the data thread waits for that pause.
#[test]
fn merge_starts_while_a_full_journal_blocks_a_demotion() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let (primary, survivor, mut verifier) =
            protect(&[1, 2].map(|node| with_disk(spec(lab, node), &store)));
        primary.kill();
        resume_early(lab, &survivor, 1);
        for number in 20..22 {
            writeln!(verifier.stream, "note {number}").expect("send the request");
        }
        survivor.wait_status("a blocked write", |status| {
            status["disks_wait_ms"].as_u64() > Some(500)
        });
        let demotion = survivor.command_async(json!({"command": "demote", "timeout_ms": 1}));
        survivor.wait_status("the pause", |status| {
            status["disks_wait_ms"].as_u64() > Some(2000)
        });
        assert!(!demotion.is_finished());

        merge(lab, &survivor);
        assert_eq!(
            demotion.join().expect("no panic").expect("demote")["demoted"],
            "parked"
        );
        survivor.promote("hot", 3).expect("unpark");
        assert_eq!(
            [verifier.read_reply(), verifier.read_reply()],
            ["note 20\n", "note 21\n"]
        );
        assert_eq!(stored(&store), 22);
    });
}

#[test]
fn promotion_after_the_fencing_replaces_one_with_a_journal() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let (primary, survivor, mut verifier) =
            protect(&[1, 2].map(|node| with_disk(spec(lab, node), &store)));
        primary.kill();
        let journal = json!({"path": lab.folder().join("missing/journal"), "limit_bytes": 1 << 20});
        let refused = survivor
            .command(json!({"command": "take-over-disks", "generation": 2, "journal": journal}));
        assert_eq!(refused.expect_err("no journal").code, "disk-unavailable");
        take_over(lab, &survivor, 1 << 20);
        assert!(path(lab).exists());

        (survivor.command(json!({"command": "take-over-disks", "generation": 2})))
            .expect("open the disks");
        survivor.promote("hot", 2).expect("resume");
        verifier.write(5);
        assert_eq!((stored(&store), path(lab).exists()), (25, false));
    });
}
