use std::os::fd::AsFd;

use super::*;
use crate::limits::{PAGE_BYTES, Sizes};

const MIB: u64 = 1 << 20;
const MEMINFO: (&str, &str) = ("proc/meminfo", "MemAvailable:  4000 kB\nSwapFree:  0 kB\n");

/// Creates a file system that has only these files.
fn root_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(path, text).expect("write");
    }
    root
}

fn limits(files: &[(&str, &str)]) -> Option<(u64, Option<PathBuf>)> {
    available::read(root_with(files).path(), 0).map(|found| (found.bytes, found.cgroup))
}

/// Allocates 128 MiB with 8 MiB to spare. Each check sees the next value, and the last value repeats.
fn allocate_with(available_mib: &[u64]) -> Result<MemoryFile, AllocationError> {
    let folder = tempfile::tempdir().expect("a folder");
    let last = available_mib.last().expect("a value");
    let mut values = available_mib.iter().chain(std::iter::repeat(last));
    allocate_within("test", 2 * STEP_BYTES, 8 * MIB, None, folder.path(), || {
        values.next().map(|mib| Available {
            bytes: mib * MIB,
            cgroup: None,
        })
    })
}

#[test]
fn a_start_leaves_the_unused_buffers_of_other_engines_free() {
    let status = |name: &str, mib: u64| format!("Name:\t{name}\nRssAnon:\t  {} kB\n", mib << 10);
    let root = root_with(&[
        ("proc/meminfo", "MemAvailable:  102400 kB\n"),
        ("proc/1/status", &status("kemari-engine", 14)),
        ("proc/2/status", &status("kemari-engine", 14)),
        ("proc/3/status", &status("kemari-engine", 90)),
        ("proc/4/status", &status("bash", 1)),
        ("run/damaged/buffer-claim", "2"),
        ("run/.smart.json", ""),
    ]);
    let shared_dir = root.path().join("run");
    // This engine, an idle one, a busy one, a reused process ID and an engine that has ended.
    for pid in 1..=5 {
        let runtime_dir = shared_dir.join(format!("vm{pid}"));
        fs::create_dir(&runtime_dir).expect("mkdir");
        claims::record(&runtime_dir, pid, 64 * MIB).expect("record");
    }
    let claimed = claims::unused(root.path(), &shared_dir, 1);
    let available = available::read(root.path(), claimed).expect("a limit");
    assert_eq!((claimed, available.bytes), (50 * MIB, 50 * MIB));
}

#[test]
fn the_check_at_the_start_covers_the_buffers_at_their_capacity() {
    // The working set has at least this size.
    const WORKING_SET_BYTES: usize = 16 << 20;
    assert_eq!(spare_bytes(1000 * MIB, Use::Replica), (128 + 25) * MIB);
    for ram_mib in [128, 1024, 65_536] {
        let sizes = Sizes::FULL.for_guest(ram_mib << 8);
        let buffers = (sizes.staging_pages + sizes.delta_cache_pages) * PAGE_BYTES
            + sizes.device_state_bytes
            + sizes.assembly_bytes
            + WORKING_SET_BYTES;
        let spare = spare_bytes(ram_mib as u64 * MIB, Use::Replica);
        assert!(spare >= buffers as u64 + RESERVE_BYTES, "{ram_mib} MiB");
    }
}

#[test]
fn numa_node_provides_its_free_memory_and_its_page_cache() {
    let meminfo = "Node 1 MemTotal:  3200 kB\nNode 1 MemFree:  500 kB\nNode 1 Active(anon):  900 kB\n\
        Node 1 Active(file):  30 kB\nNode 1 Inactive(file):  4 kB\n";
    let root = root_with(&[("sys/devices/system/node/node1/meminfo", meminfo)]);
    assert_eq!(available::on_nodes(root.path(), &[1, 2]), 434 << 10);
}

#[test]
fn swap_and_the_zfs_cache_count_as_available() {
    assert_eq!(limits(&[]), None);
    assert_eq!(limits(&[MEMINFO]), Some((4000 << 10, None)));
    let files = [
        ("proc/meminfo", "MemAvailable: 3 kB\nSwapFree: 1 kB\n"),
        (
            "proc/spl/kstat/zfs/arcstats",
            "c_min  4  100\nsize  4  700\nl2_size  4  9\n",
        ),
    ];
    assert_eq!(limits(&files), Some((4096 + 600, None)));
}

#[test]
fn the_tightest_ancestor_cgroup_sets_the_limit() {
    let files = [
        ("proc/meminfo", "MemAvailable: 4000 kB\nSwapFree: 9 kB\n"),
        ("proc/self/cgroup", "0::/a.slice/b.scope\n"),
        ("sys/fs/cgroup/a.slice/b.scope/memory.max", "max\n"),
        ("sys/fs/cgroup/a.slice/b.scope/memory.current", "5\n"),
        ("sys/fs/cgroup/a.slice/memory.max", "1000\n"),
        ("sys/fs/cgroup/a.slice/memory.current", "900\n"),
        ("sys/fs/cgroup/a.slice/memory.swap.max", "3\n"),
        ("sys/fs/cgroup/a.slice/memory.swap.current", "2\n"),
        (
            "sys/fs/cgroup/a.slice/memory.stat",
            "file 800\nshmem 750\ninactive_file 30\nactive_file 20\n",
        ),
    ];
    assert_eq!(limits(&files), Some((151, Some("/a.slice".into()))));
}

#[test]
fn a_version_1_cgroup_sets_a_limit_too() {
    let files = [
        MEMINFO,
        ("proc/self/cgroup", "5:cpu:/x\n4:memory:/a\n0::/\n"),
        ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1000\n"),
        ("sys/fs/cgroup/memory/a/memory.usage_in_bytes", "900\n"),
        (
            "sys/fs/cgroup/memory/a/memory.stat",
            "active_file 1\ntotal_active_file 20\n",
        ),
    ];
    assert_eq!(limits(&files), Some((120, Some("/a".into()))));
}

#[test]
fn memory_that_just_fits_is_fully_allocated() {
    let file = allocate_with(&[136, 72]).expect("allocate");
    let blocks = rustix::fs::fstat(file.as_fd()).expect("stat").st_blocks;
    assert_eq!(u64::try_from(blocks), Ok(128 * MIB / 512));
}

#[test]
fn a_shortage_fails_the_allocation_with_both_sizes() {
    let message = allocate_with(&[135]).expect_err("refusal").to_string();
    assert!(message.contains("(136 MiB needed, 135 available)"));
}

#[test]
fn memory_taken_by_a_concurrent_start_is_noticed() {
    let message = allocate_with(&[136, 10]).expect_err("refusal").to_string();
    assert!(message.contains("(136 MiB needed, 74 available)"));
}

#[test]
fn memory_that_is_being_freed_is_awaited() {
    allocate_with(&[0, 0, 64, 128, 192]).expect("allocate");
}

#[test]
fn the_oom_score_is_raised_and_restored() {
    let score = || fs::read_to_string(OOM_SCORE).expect("read the score");
    let before = score();
    let victim = OomVictim::volunteer();
    assert_eq!(score().trim(), "1000");
    drop(victim);
    assert_eq!(score(), before);
}
