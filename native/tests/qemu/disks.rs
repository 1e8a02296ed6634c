//! Shared and replicated disks. Confirmed writes survive a failover (I6). Writes of an unacknowledged epoch never reach
//! storage (I1).

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::common::disk::{
    ENTRIES, ENTRY_BYTES, WriteVerifier, store, stored, with_disk, with_replicated_disk,
};
use crate::common::engine::{CommandError, Engine, behind_proxy, protected_pair, spec};
use crate::common::proxy::Proxy;
use crate::common::random::Random;
use crate::common::{eventually, in_guest_lab};
use serde_json::{Value, json};

/// Demotes the primary and returns it if `is_planned`. Otherwise kills it.
fn close(primary: Engine, secondary: &Engine, is_planned: bool) -> Option<Engine> {
    if !is_planned {
        primary.kill();
        return None;
    }
    let demoted = primary.command(json!({"command": "demote", "timeout_ms": 60_000}));
    assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
    secondary.wait_state("handed-over");
    Some(primary)
}

/// A node's specification and disk paths.
struct Host {
    spec: Value,
    disks: Vec<PathBuf>,
}

/// Moves the guest between the nodes by randomly timed failovers and one switchover. With `flush=memory`, confirmed
/// writes may exist only in memory.
fn moves_from_host_to_host(hosts: &[Host; 2]) {
    let is_strict = hosts[0].spec["tuning"]["flush"] == "strict";
    let check = |hosts: &[Host], confirmed: usize| {
        for disk in hosts.iter().flat_map(|host| &host.disks) {
            let what = disk.display();
            assert!(
                !is_strict || stored(disk) >= confirmed,
                "{what} lacks confirmed writes"
            );
        }
    };
    let mut random = Random::new();
    let [mut primary, mut secondary] = hosts.each_ref().map(|host| Engine::start(&host.spec));
    primary.promote("cold", 1).expect("cold");
    let mut verifier = WriteVerifier::open();
    // Without a replica, writes reach the disk immediately.
    verifier.write(20);
    check(&hosts[..1], 20);
    for generation in 2..8_u64 {
        primary.wait_state("protected");
        verifier.write(1 + random.below(200));
        check(hosts, verifier.confirmed);
        verifier.request_write();
        thread::sleep(Duration::from_micros(random.below(20_000) as u64));
        let former = close(primary, &secondary, generation == 5);
        secondary.promote("hot", generation).expect("hot");
        // TCP retransmits the pending request if necessary. The test does not repeat it.
        assert_eq!(
            verifier.read_reply(),
            format!("note {}\n", verifier.confirmed)
        );
        verifier.confirmed += 1;
        verifier.check();
        // Write while the guest is unprotected.
        verifier.write(random.below(50));
        let dead = usize::from(generation % 2 == 1);
        let other = former.unwrap_or_else(|| Engine::start(&hosts[dead].spec));
        (primary, secondary) = (secondary, other);
    }
    primary.wait_state("protected");
    verifier.write(50);
    verifier.check();
    // Buffered writes may still be in progress.
    eventually("the disks of both hosts are equal", || {
        let [one, other] = hosts.each_ref().map(|host| host.disks.iter().map(fs::read));
        let mut pairs = one.zip(other);
        let are_equal = pairs.all(|(one, other)| one.expect("a disk") == other.expect("a disk"));
        are_equal.then_some(())
    });
}

#[test]
fn shared_disk_keeps_confirmed_writes_across_failovers() {
    in_guest_lab(|lab| {
        let store = store(lab);
        moves_from_host_to_host(&[1, 2].map(|node| Host {
            spec: with_disk(spec(lab, node), &store),
            disks: vec![store.clone()],
        }));
    });
}

#[test]
fn replicated_disk_keeps_confirmed_writes_across_failovers() {
    in_guest_lab(|lab| {
        moves_from_host_to_host(&[1, 2].map(|node| {
            let (spec, copy) = with_replicated_disk(spec(lab, node), lab, node);
            let disks = vec![copy];
            Host { spec, disks }
        }));
    });
}

#[test]
fn shared_and_replicated_disks_fail_over_together() {
    in_guest_lab(|lab| {
        let store = store(lab);
        moves_from_host_to_host(&[1, 2].map(|node| {
            let (spec, copy) = with_replicated_disk(with_disk(spec(lab, node), &store), lab, node);
            let disks = vec![store.clone(), copy];
            Host { spec, disks }
        }));
    });
}

#[test]
fn memory_flush_survives_a_single_host_failure() {
    in_guest_lab(|lab| {
        let store = store(lab);
        moves_from_host_to_host(&[1, 2].map(|node| {
            let (mut spec, copy) =
                with_replicated_disk(with_disk(spec(lab, node), &store), lab, node);
            spec["tuning"]["flush"] = json!("memory");
            let disks = vec![store.clone(), copy];
            Host { spec, disks }
        }));
    });
}

#[test]
fn unacknowledged_writes_do_not_reach_the_disk() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let proxy = Proxy::before(2);
        let _second = Engine::start(&with_disk(spec(lab, 2), &store));
        let first = Engine::start(&with_disk(behind_proxy(spec(lab, 1), 1), &store));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(30);
        assert_eq!(stored(&store), 30);
        proxy.withhold_acks(0);
        verifier.request_write();
        first.wait_status("frozen", |status| status["state"] == "frozen");
        thread::sleep(Duration::from_millis(500));
        assert_eq!(stored(&store), 30, "an early write");
        proxy.heal();
        assert_eq!(verifier.read_reply(), "note 30\n");
        verifier.confirmed += 1;
        assert_eq!(stored(&store), 31);
        verifier.write(30);
        verifier.check();
    });
}

#[test]
fn acquired_disks_are_released_if_no_promotion_follows() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let specs = [1, 2].map(|node| with_disk(spec(lab, node), &store));
        let [primary, secondary] = specs.each_ref().map(Engine::start);
        primary.promote("cold", 1).expect("cold");
        primary.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        primary.kill();
        let take_over = json!({"command": "take-over-disks", "generation": 2});
        secondary.command(take_over).expect("acquire the disks");
        let other = Engine::start(&specs[0]);
        let refusal = other.promote("cold", 3).expect_err("in use");
        let CommandError { message, .. } = refusal;
        assert!(message.contains("is in use"), "{message}");
        eventually("the secondary releases the disks", || {
            other.promote("cold", 3).ok()
        });
    });
}

/// Storage can disappear briefly, as in a path failover. A permanent promotion failure would make Pacemaker stop the
/// guest.
#[test]
fn parked_guest_survives_a_temporarily_missing_disk() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let engine = Engine::start(&with_disk(spec(lab, 1), &store));
        engine.promote("cold", 1).expect("cold");
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        let demote = json!({"command": "demote", "timeout_ms": 10_000});
        assert_eq!(engine.command(demote).expect("demote")["demoted"], "parked");
        let away = store.with_extension("away");
        fs::rename(&store, &away).expect("renamed");
        let take_over = json!({"command": "take-over-disks", "generation": 2});
        let CommandError { code, message } = engine
            .command(take_over.clone())
            .expect_err("the disk is missing");
        assert_eq!(code, "disk-unavailable", "{message}");
        fs::rename(&away, &store).expect("renamed");
        engine
            .command(take_over)
            .expect("acquire the restored disk");
        engine.promote("hot", 2).expect("hot");
        verifier.write(20);
    });
}

fn mount_tmpfs(folder: &Path, options: &str) {
    let mut mount = Command::new("mount");
    mount.args(["-t", "tmpfs", "-o", options, "tmpfs"]);
    assert!(mount.arg(folder).status().expect("mount").success());
}

/// Replaces `copy` with a link to a sparse image that has room for a hundred entries. Returns the mount point.
fn move_to_small_file_system(copy: &Path) -> PathBuf {
    let small = copy.with_extension("small");
    fs::create_dir(&small).expect("a folder");
    mount_tmpfs(&small, "size=400k");
    let place = small.join("copy");
    let file = fs::File::create(&place).expect("a copy");
    file.set_len((ENTRIES * ENTRY_BYTES) as u64)
        .expect("sparse");
    fs::remove_file(copy).expect("removed");
    symlink(&place, copy).expect("linked");
    small
}

/// Confirms 50 writes, requests 200 more, and waits until the secondary has exited for lack of space.
fn fill_the_secondary(first: &Value, second: &Value) -> (Engine, Engine, WriteVerifier) {
    let primary = Engine::start(first);
    let mut secondary = Engine::start(second);
    primary.promote("cold", 1).expect("cold");
    primary.wait_state("protected");
    let mut verifier = WriteVerifier::open();
    verifier.write(50);
    for _ in 0..200 {
        verifier.request_write();
        verifier.confirmed += 1;
    }
    assert_eq!(primary.wait_event("peer-outdated")["generation"], 1);
    secondary.wait_exit();
    (primary, secondary, verifier)
}

#[test]
fn guest_waits_for_space_when_both_copies_are_full() {
    in_guest_lab(|lab| {
        let [(first, small), (second, _)] = [1, 2].map(|node| {
            let (spec, copy) = with_replicated_disk(spec(lab, node), lab, node);
            (spec, move_to_small_file_system(&copy))
        });
        let (primary, _secondary, mut verifier) = fill_the_secondary(&first, &second);
        primary.wait_status("a full disk", |status| status["disks_refuse"] == true);
        let solo = json!({"command": "enter-solo", "generation": 2});
        // The error of the link follows that of the disk, and must not hide it.
        let status = primary.wait_status("both errors", |status| {
            status["errors"][1]["cause"] == json!({"code": "peer-unreachable", "node": "n2"})
        });
        assert_eq!(status["errors"][0]["subsystem"], "disks");
        assert_eq!(
            status["errors"][0]["cause"],
            json!({"code": "no-space", "node": "n1"})
        );
        primary.command(solo).expect("enter-solo");
        mount_tmpfs(&small, "remount,size=4m");
        for number in 50..250 {
            assert_eq!(verifier.read_reply(), format!("note {number}\n"));
        }
        verifier.check();
        let status = primary.wait_status("the disk recovers", |it| it["errors"][1].is_null());
        assert_eq!(status["errors"][0]["subsystem"], "replication");
        assert_eq!(status["last_error"], status["errors"][0]["message"]);
    });
}

#[test]
fn full_secondary_disk_outdates_the_replica_and_the_guest_continues() {
    in_guest_lab(|lab| {
        let [(first, _), (second, copy)] =
            [1, 2].map(|node| with_replicated_disk(spec(lab, node), lab, node));
        move_to_small_file_system(&copy);
        let (primary, secondary, mut verifier) = fill_the_secondary(&first, &second);
        let last = secondary.last_line();
        assert!(
            last.contains("failed to write buffered guest data to") && last.contains("copy-2"),
            "{last}"
        );
        let solo = json!({"command": "enter-solo", "generation": 2});
        primary.command(solo).expect("enter-solo");
        for number in 50..250 {
            assert_eq!(verifier.read_reply(), format!("note {number}\n"));
        }
        verifier.check();
    });
}

#[test]
fn resync_obeys_its_rate_limit_and_reports_progress() {
    const BYTES: usize = 160 << 20;
    in_guest_lab(|lab| {
        let engines = [1, 2].map(|node| {
            let (mut spec, copy) = with_replicated_disk(spec(lab, node), lab, node);
            fs::write(copy, vec![node; BYTES]).expect("a copy");
            spec["tuning"]["resync_mib_per_s"] = json!(1);
            Engine::start(&spec)
        });
        let [primary, _secondary] = &engines;
        primary.promote("cold", 1).expect("cold");
        let has_begun = |status: &Value| status["sync_progress"]["bytes"].as_u64() > Some(0);
        primary.wait_status("copies", has_begun);
        thread::sleep(Duration::from_secs(2));
        let progress = &primary.status()["sync_progress"];
        assert!(progress["percent"].as_u64() < Some(60), "{progress}");
        assert!(
            progress["remaining_seconds"].as_u64() > Some(0),
            "{progress}"
        );
        let faster = json!({"command": "configure", "tuning": {"resync_mib_per_s": 0}});
        primary.command(faster).expect("configured");
        primary.wait_state("protected");
    });
}

#[test]
fn checkpoints_without_disk_writes_do_not_wake_the_writeback_thread() {
    in_guest_lab(|lab| {
        let (first, _second, mut traffic) = protected_pair(lab);
        let wakeups = || {
            let threads =
                fs::read_dir(format!("/proc/{}/task", first.pid())).expect("list the threads");
            let status = threads
                .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("status")).ok())
                .find(|status| status.starts_with("Name:\tdisk-writes"))
                .expect("find the writeback thread");
            let line = status
                .lines()
                .find(|line| line.starts_with("voluntary_ctxt_switches"));
            line.expect("find the counter").to_owned()
        };
        traffic.wait_progress(20);
        let before = wakeups();
        traffic.wait_progress(50);
        assert_eq!(wakeups(), before);
        traffic.finish();
    });
}
