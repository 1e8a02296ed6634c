//! Faults of the secondary that references reveal or could cause: a bad sector, a hung read, damaged RAM and little memory.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use kemari_engine::checkpoint::ScrubPace;
use kemari_engine::selftest::ram;
use kemari_engine::sys::process::spawn_bound;
use serde_json::{Value, json};

use crate::common::cgroup::Cgroup;
use crate::common::disk::with;
use crate::common::engine::{Engine, spec};
use crate::common::pair::{has_used_base, run_unprotected};
use crate::common::ram::Ram;
use crate::common::shell::{add_to_cmdline, on_host, run};
use crate::common::{Lab, OnDrop, eventually, in_guest_lab, skip};

const PAGE_BYTES: usize = 4096;
const DISK_MIB: usize = 16;
const PORT: u16 = 10_809;
/// Reads the MiB that contains the faulty sector.
const READ_SECTOR: &str = "dd status=none if=/dev/vda bs=1M skip=4 count=1 iflag=direct | md5sum";

/// An nbdkit plugin with one faulty sector. Its reads fail while the file `bad` exists. A write repairs the sector, as it does
/// on a drive. The next read renames the file `hang` to `hanging`, and hangs while that file exists. Later reads succeed,
/// because a resync must read the sector again if no sync point has covered it yet.
const PLUGIN: &str = r#"#!/bin/sh
has_sector() { [ "$2" -le 4500000 ] && [ $(($1 + $2)) -gt 4500000 ]; }
case $1 in
  thread_model) echo parallel ;;
  get_size) stat -c %s image-2 ;;
  can_write | can_flush | flush) ;;
  pread)
    if has_sector "$3" "$4"; then
      if mv hang hanging 2>/dev/null; then
        while [ -e hanging ]; do sleep 0.1; done
      fi
      if [ -e bad ]; then echo EIO bad sector >&2; exit 1; fi
    fi
    dd status=none if=image-2 bs=1M skip="$4" count="$3" iflag=skip_bytes,count_bytes ;;
  pwrite)
    dd status=none of=image-2 bs=1M seek="$4" oflag=seek_bytes conv=notrunc || exit 1
    if has_sector "$3" "$4"; then rm -f bad; fi ;;
  *) exit 2 ;;
esac
"#;

fn image(lab: &Lab, node: u8) -> PathBuf {
    lab.folder().join(format!("image-{node}"))
}

/// Creates a disk of random data for the first node, and a blank one for the second.
fn create_images(lab: &Lab) {
    let [first, second] = [1, 2].map(|node| image(lab, node).display().to_string());
    on_host(&format!(
        "head -c {DISK_MIB}M /dev/urandom >'{first}'; truncate -s {DISK_MIB}M '{second}'"
    ));
}

/// Starts a protected guest. The scrub is off, so only a reference can find a wrong page.
fn protect(lab: &Lab, second_source: Value) -> [Engine; 2] {
    let start = |node: u8, source: Value| {
        let marks = lab.folder().join(format!("{node}.marks"));
        let disk = json!({"source": source, "format": "raw", "read_only": false, "serial": "copied", "marks": marks});
        let mut spec = with(spec(lab, node), disk);
        add_to_cmdline(&mut spec, "kemari.shell=1");
        Engine::start_with(&spec, &[(ScrubPace::VARIABLE, "0")])
    };
    let first = start(1, local(lab, 1));
    first.promote("cold", 1).expect("cold");
    // The checkpoints of a boot would enlarge the secondary's receive buffer.
    run("true");
    let second = start(2, second_source);
    first.wait_state("protected");
    // The secondary offers references after the first checkpoint.
    run("true");
    [first, second]
}

fn local(lab: &Lab, node: u8) -> Value {
    json!({"kind": "local", "path": image(lab, node)})
}

fn protect_on_files(lab: &Lab) -> [Engine; 2] {
    create_images(lab);
    protect(lab, local(lab, 2))
}

/// Serves the second node's disk with [`PLUGIN`]. Also returns the server's guard.
fn protect_on_faulty_disk(lab: &Lab) -> (impl Sized, [Engine; 2]) {
    create_images(lab);
    let plugin = lab.folder().join("plugin");
    fs::write(&plugin, PLUGIN).expect("write the plugin");
    on_host(&format!("chmod +x '{}'", plugin.display()));
    let mut server = Command::new("nbdkit");
    server.args(["-f", "--ipaddr", "127.0.0.1", "--port", &PORT.to_string()]);
    server.arg("sh").arg(plugin).current_dir(lab.folder());
    let mut server = spawn_bound(server, &[]).expect("nbdkit");
    let hanging = lab.folder().join("hanging");
    let guard = OnDrop(move || {
        // Only some tests create this file.
        let _ = fs::remove_file(&hanging);
        server.kill().expect("kill the server");
        server.wait().expect("ended");
    });
    eventually("nbdkit listens", || {
        TcpStream::connect(("127.0.0.1", PORT)).ok()
    });
    let source = json!({"kind": "nbd", "host": "127.0.0.1", "port": PORT, "export": ""});
    (guard, protect(lab, source))
}

/// The primary may omit a read for a busy secondary, so the guest repeats it.
fn read_sector_until(what: &str, condition: impl Fn() -> bool) {
    eventually(what, || {
        run(READ_SECTOR);
        condition().then_some(())
    });
}

/// Lets a read of the secondary hang until the test ends.
fn hang_a_read(lab: &Lab) {
    fs::write(lab.folder().join("hang"), "").expect("enable the hang");
    read_sector_until("a read hangs", || lab.folder().join("hanging").exists());
}

fn assert_disk_works() {
    let copy =
        "dd status=none if=/dev/vda of=/dev/vda bs=1M count=1 seek=8 iflag=direct conv=fsync";
    assert_eq!(run(copy), "");
    let [original, copied] = [0, 8].map(|mib| {
        run(&format!(
            "dd status=none if=/dev/vda bs=1M count=1 skip={mib} iflag=direct | md5sum"
        ))
    });
    assert_eq!(original, copied);
}

fn move_guest(from: &Engine, to: &Engine, generation: u64) {
    from.wait_state("protected");
    let demoted = from.command(json!({"command": "demote", "timeout_ms": 60_000}));
    assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
    to.wait_state("handed-over");
    to.promote("hot", generation).expect("hot");
}

#[test]
fn bad_sector_is_reported_and_rewritten() {
    in_guest_lab(|lab| {
        let (_server, [first, second]) = protect_on_faulty_disk(lab);
        let checksum = run(READ_SECTOR);
        let bad = lab.folder().join("bad");
        fs::write(&bad, "").expect("damage the sector");
        let errors = || second.status()["replica_read_errors"].as_u64();
        thread::scope(|scope| {
            // The guest's answer waits until the primary runs unprotected.
            scope.spawn(|| read_sector_until("the error is counted", || errors() > Some(0)));
            let status = second.wait_error("it failed to read a disk");
            assert_eq!(status["state"], "in-sync", "a failover is still possible");
            let shown = status["errors"].to_string();
            assert!(shown.contains("failed to read the replicated disk"));
            assert!(second.log_count("is unreadable") > 0);
            run_unprotected(&first, 2);
        });
        first.wait_state("protected");
        assert!(has_used_base(&first));
        eventually("the sector is rewritten", || (!bad.exists()).then_some(()));

        // A disk that fails again does not cost the replica again.
        let before = errors();
        fs::write(&bad, "").expect("damage the sector");
        read_sector_until("a further error is counted", || errors() > before);
        assert_disk_works();
        assert_eq!(first.status()["peer"]["connections"], 2);

        fs::remove_file(&bad).expect("repair the sector");
        first.kill();
        second.promote("hot", 3).expect("hot");
        assert_eq!(run(READ_SECTOR), checksum);
    });
}

#[test]
fn failover_does_not_wait_for_a_hung_read() {
    in_guest_lab(|lab| {
        let (_server, [first, second]) = protect_on_faulty_disk(lab);
        hang_a_read(lab);
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_disk_works();
    });
}

/// The read still hangs when its node gives the guest back.
#[test]
fn moves_do_not_wait_for_a_hung_read() {
    in_guest_lab(|lab| {
        let (_server, [first, second]) = protect_on_faulty_disk(lab);
        hang_a_read(lab);
        move_guest(&first, &second, 2);
        assert_disk_works();
        move_guest(&second, &first, 3);
        first.wait_state("protected");
        assert_disk_works();
        assert_eq!(second.status()["replica_read_errors"], 0);
    });
}

#[test]
fn page_that_a_reference_proves_wrong_is_counted_and_repaired() {
    in_guest_lab(|lab| {
        let [first, mut second] = protect_on_files(lab);
        second.expects_mismatch = true;
        // The shift by one byte keeps other pages from having the same contents.
        run("{ echo; dd status=none if=/dev/urandom bs=12k count=1; } >/file");
        let checksum = run("md5sum /file");
        let block: Vec<u8> = (run("od -An -v -tx1 /file").split_whitespace())
            .map(|byte| u8::from_str_radix(byte, 16).expect("a byte"))
            .skip(PAGE_BYTES)
            .take(PAGE_BYTES)
            .collect();
        let replica = ram::open(second.pid()).and_then(|file| ram::read(&file));
        let replica = replica.expect("read the replica");
        let page = replica.chunks(PAGE_BYTES).position(|page| page == block);
        Ram::corrupt(&second, page.expect("the replica has the page"));

        assert_eq!(run("dd status=none if=/file of=/dev/vda conv=fsync"), "");
        assert_eq!(second.status()["ram_mismatches"], 1);
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_eq!(run("md5sum /file"), checksum);
    });
}

/// Changes each aligned copy of `block` in the private memory of `engine`. Returns false if there is none.
fn corrupt_buffers(engine: &Engine, block: &[u8]) -> bool {
    let process = format!("/proc/{}", engine.pid());
    let maps = fs::read_to_string(format!("{process}/maps")).expect("the mappings");
    let mut options = File::options();
    let memory = options
        .read(true)
        .write(true)
        .open(format!("{process}/mem"));
    let memory = memory.expect("the engine's memory");
    let mut is_found = false;
    for mapping in maps.lines().filter(|line| line.contains(" rw-p ")) {
        let mut bounds = mapping.split(['-', ' ']);
        let [start, end] = [(); 2].map(|()| {
            u64::from_str_radix(bounds.next().expect("a bound"), 16).expect("an address")
        });
        let mut page = [0; PAGE_BYTES];
        for at in (start..end).step_by(PAGE_BYTES) {
            // The engine may have removed the mapping.
            if memory.read_exact_at(&mut page, at).is_ok() && page == block {
                (memory.write_all_at(&[!block[0]], at)).expect("corrupt the block");
                is_found = true;
            }
        }
    }
    is_found
}

#[test]
fn damaged_block_of_the_window_is_counted_and_never_stored() {
    in_guest_lab(|lab| {
        let [first, mut second] = protect_on_files(lab);
        second.expects_mismatch = true;
        let contents = |node| fs::read(image(lab, node)).expect("read the image");
        let block = &contents(1)[..PAGE_BYTES];
        eventually("the window has the block", || {
            run("dd status=none if=/dev/vda of=/file bs=64k count=1 iflag=direct");
            corrupt_buffers(&second, block).then_some(())
        });
        let write = "dd status=none if=/file of=/dev/vda bs=64k seek=128 oflag=direct conv=fsync";
        assert_eq!(run(write), "");
        assert!(contents(1) == contents(2), "the disks differ");
        assert_eq!(second.status()["ram_mismatches"], 1);
        assert_eq!(first.status()["state"], "protected");
    });
}

#[test]
fn scans_with_changing_read_sizes_fit_in_100_mib() {
    let Some(cgroup) = Cgroup::create(100) else {
        return skip("needs a memory cgroup without swap");
    };
    in_guest_lab(|lab| {
        let [first, second] = protect_on_files(lab);
        cgroup.add(second.pid());
        let before_kib = second.private_kib();
        let grown_mib = || second.private_kib().saturating_sub(before_kib) >> 10;
        let scan = |size| {
            let read = format!("dd status=none if=/dev/vda of=/dev/null bs={size} iflag=direct");
            assert_eq!(run(&format!("for pass in 1 2 3 4 5; do {read}; done")), "");
            println!("{size}: the engine has grown by {} MiB", grown_mib());
        };
        eventually("the window is in use", || {
            scan("128k");
            // The window also reuses the buffers of the disk resync.
            (grown_mib() >= 32).then_some(())
        });
        for size in ["1M", "256k", "32k", "512k"] {
            scan(size);
            assert!(grown_mib() < 80);
        }
        assert_eq!(first.status()["state"], "protected");
    });
}
