//! The guest's use of the host: CPU and NUMA placement, locked memory, core dumps, RAM across a cold start, and the rate of the sync link.

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use crate::common::client::{Traffic, connect, guest_command};
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::{eventually, in_guest_lab, in_lab};
use crate::kvm::firmware;
use serde_json::json;

/// The allowed CPUs and the scheduling policy of each thread of a process.
fn placements(pid: u32) -> Vec<(String, String)> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).expect("list the threads");
    let placement = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let cpus = status
            .lines()
            .find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let stat = fs::read_to_string(task.path().join("stat")).ok()?;
        // The policy is field 41, and the state after the name is field 3.
        let policy = stat.rsplit_once(") ")?.1.split(' ').nth(38)?;
        Some((cpus.trim().to_owned(), policy.to_owned()))
    };
    tasks.flatten().filter_map(placement).collect()
}

#[test]
fn host_tuning_applies_on_both_nodes_and_an_absent_cpu_only_warns() {
    in_guest_lab(|lab| {
        let cpu = rustix::thread::sched_getcpu();
        let [first, second] = [(1, cpu), (2, 1023)].map(|(node, cpu)| {
            let mut spec = spec(lab, node);
            let vcpu = json!({"cpus": [cpu], "scheduler": {"policy": "batch", "priority": 0}});
            spec["machine"]["host_tuning"] =
                json!({"vcpus": [vcpu], "emulator": {}, "locks_memory": true});
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let batch = |engine: &Engine| -> Vec<String> {
            let threads = placements(engine.qemu_pid()).into_iter();
            let batch = threads.filter(|(_, policy)| *policy == libc::SCHED_BATCH.to_string());
            batch.map(|(cpus, _)| cpus).collect()
        };
        assert_eq!(batch(&first), [cpu.to_string()]);
        assert_eq!(batch(&second).len(), 1);
        assert_eq!(second.log_count("failed to apply <cputune> to vCPU 0"), 1);
        eventually("the running guest's RAM is locked", || {
            let status = fs::read_to_string(format!("/proc/{}/status", first.pid())).ok()?;
            let line = status.lines().find(|line| line.starts_with("VmLck:"))?;
            let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
            (kib >= 100 << 10).then_some(())
        });
    });
}

#[test]
fn numa_policy_applies_in_both_roles_and_an_absent_node_only_warns() {
    in_lab(|lab| {
        for (node, numa_node, policy, warnings) in [
            (1, Some(0), " bind:0 ", 0),
            (2, Some(1023), " local ", 1),
            (1, None, " local ", 0),
        ] {
            let mut spec = firmware::spec(lab, node);
            let numa = numa_node.map(|one| json!({"mode": "strict", "nodes": [one]}));
            spec["machine"]["host_tuning"] =
                json!({"vcpus": [], "emulator": {}, "locks_memory": false, "numa": numa});
            let engine = Engine::start(&spec);
            let assert_policy = || {
                let maps = fs::read_to_string(format!("/proc/{}/numa_maps", engine.qemu_pid()));
                let maps = maps.expect("a kernel with NUMA");
                let ram = maps.lines().find(|line| line.contains("kemari-ram"));
                assert!(ram.is_some_and(|line| line.contains(policy)), "{ram:?}");
            };
            assert_policy();
            engine.promote("cold", 1).expect("cold");
            assert_policy();
            assert_eq!(engine.log_count("failed to apply <numatune>"), warnings);
        }
    });
}

/// Whether the kernel would dump the mappings of guest RAM in process `pid`. See core(5).
fn dumps_ram(pid: u32) -> bool {
    let read = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).expect("read");
    let maps = read("maps");
    let ram: Vec<&str> = maps
        .lines()
        .filter(|line| line.contains("kemari-ram"))
        .collect();
    let is_anonymous_shared = |line: &&str| line.contains("s ") && line.ends_with("(deleted)");
    assert!(
        !ram.is_empty() && ram.iter().all(is_anonymous_shared),
        "{ram:?}"
    );
    u32::from_str_radix(read("coredump_filter").trim(), 16).expect("a filter") & 2 != 0
}

#[test]
fn core_dumps_omit_guest_ram_only_on_the_node_that_asks_for_it() {
    in_guest_lab(|lab| {
        let [first, second] = [(1, false), (2, true)].map(|(node, omits)| {
            let mut spec = spec(lab, node);
            spec["machine"]["host_tuning"] =
                json!({"vcpus": [], "emulator": {}, "locks_memory": false, "omits_ram_from_dumps": omits});
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let dumps = |engine: &Engine| [engine.pid(), engine.qemu_pid()].map(dumps_ram);
        assert_eq!([dumps(&first), dumps(&second)], [[true; 2], [false; 2]]);
    });
}

#[test]
fn cold_promotion_keeps_the_allocated_ram() {
    in_guest_lab(|lab| {
        let engine = Engine::start(&spec(lab, 1));
        let ram_inode = || {
            let descriptors = fs::read_dir(format!("/proc/{}/fd", engine.pid())).expect("list");
            let is_ram = |path: &std::path::PathBuf| {
                fs::read_link(path)
                    .is_ok_and(|target| target.to_string_lossy().contains("kemari-ram"))
            };
            let path = descriptors.flatten().map(|entry| entry.path()).find(is_ram);
            fs::metadata(path.expect("guest RAM")).expect("stat").ino()
        };
        let before = ram_inode();
        engine.promote("cold", 1).expect("cold");
        assert_eq!(ram_inode(), before);
        Traffic::start().wait_progress(5);
    });
}

#[test]
fn rate_limit_applies_to_ram_until_the_guest_outruns_it() {
    const RATE: u64 = 16 << 20;
    in_guest_lab(|lab| {
        let mut limited = spec(lab, 1);
        limited["tuning"]["resync_mib_per_s"] = json!(RATE >> 20);
        limited["tuning"]["compression"] = json!("off");
        let first = Engine::start(&limited);
        first.promote("cold", 1).expect("cold");
        guest_command("dirty 10000", true);
        let began = Instant::now();
        let _second = Engine::start(&spec(lab, 2));
        first.wait_state("protected");
        // The first round carries at least the kernel and the working set of 32 MiB.
        assert!(began.elapsed().as_secs() >= (32 << 20) / RATE);
        assert_eq!(first.log_count("faster than resync_rate allows"), 1);
    });
}

#[test]
fn status_shows_how_long_a_trickling_link_delays_a_checkpoint() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let mut patient = proxied_spec(lab, 1);
        patient["tuning"]["compression"] = json!("off");
        patient["limits"]["ack_timeout_ms"] = json!(60_000);
        let (first, _second) = (Engine::start(&patient), Engine::start(&spec(lab, 2)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut service = connect(7000);
        proxy.rate_limit(500 << 10);
        // The engine sends only the changed bytes of a page, so the guest must change them all.
        writeln!(service, "rewrite").expect("send");
        let waits = |status: &serde_json::Value| status["ack_wait_ms"].as_u64() >= Some(3000);
        assert_eq!(
            first.wait_status("a long wait", waits)["state"],
            "protected"
        );
        proxy.clear_rate_limit();
        first.wait_status("a short wait", |status| !waits(status));
    });
}
