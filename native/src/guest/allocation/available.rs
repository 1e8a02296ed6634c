//! Estimates how much memory this process can allocate before the kernel runs its OOM killer.
//!
//! The sources are `proc_meminfo(5)` and the kernel's `admin-guide/cgroup-v2.rst` and `cgroup-v1/memory.rst`.

use std::fs;
use std::path::{Path, PathBuf};

/// The fraction (1/N) of a NUMA node that is left for the kernel's reserves and for caches that it cannot drop.
const NODE_RESERVE_SHARE: u64 = 32;

/// The tightest limit on this process's memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Available {
    pub(super) bytes: u64,
    /// The cgroup that sets the limit. `None` if the host's memory is the limit.
    pub(super) cgroup: Option<PathBuf>,
}

/// Reads the limits from the file system at `root`. The host lacks `claimed` further bytes. Returns `None` if the kernel reports no limit.
pub(super) fn read(root: &Path, claimed: u64) -> Option<Available> {
    let meminfo = text(&root.join("proc/meminfo"));
    let swap = field(&meminfo, "SwapFree:").unwrap_or(0) << 10;
    let host = field(&meminfo, "MemAvailable:").map(|kib| Available {
        bytes: ((kib << 10) + swap + reclaimable_zfs_cache(root)).saturating_sub(claimed),
        cgroup: None,
    });
    let membership = text(&root.join("proc/self/cgroup"));
    let cgroups = (membership.lines()).flat_map(|line| cgroup_limits(root, line, swap));
    host.into_iter().chain(cgroups).min_by_key(|one| one.bytes)
}

/// The memory that the NUMA `nodes` can provide. A node reports no `MemAvailable`.
pub(super) fn on_nodes(root: &Path, nodes: &[u16]) -> u64 {
    let kib = nodes.iter().map(|node| {
        let meminfo = text(&root.join(format!("sys/devices/system/node/node{node}/meminfo")));
        let meminfo = meminfo.replace(&format!("Node {node} "), "");
        let value = |name| field(&meminfo, name).unwrap_or(0);
        let unused = value("MemFree:") + value("Active(file):") + value("Inactive(file):");
        unused.saturating_sub(value("MemTotal:") / NODE_RESERVE_SHARE)
    });
    kib.sum::<u64>() << 10
}

/// ZFS shrinks its cache on demand, but `MemAvailable` does not include it.
fn reclaimable_zfs_cache(root: &Path) -> u64 {
    let statistics = text(&root.join("proc/spl/kstat/zfs/arcstats"));
    // Each line has a name, a type and a value.
    let value = |name: &str| {
        let line = statistics.lines().find(|line| line.starts_with(name))?;
        line.split_whitespace().last()?.parse::<u64>().ok()
    };
    (value("size ").zip(value("c_min "))).map_or(0, |(size, least)| size.saturating_sub(least))
}

/// The limits of the cgroup in one line of `/proc/self/cgroup`, and of its ancestors.
fn cgroup_limits(root: &Path, line: &str, swap: u64) -> Vec<Available> {
    let (mount, limit, usage, prefix, own) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "", own] => ("", "memory.max", "memory.current", "", own),
        [_, "memory", own] => (
            "memory",
            "memory.limit_in_bytes",
            "memory.usage_in_bytes",
            "total_",
            own,
        ),
        _ => return Vec::new(),
    };
    let mount = root.join("sys/fs/cgroup").join(mount);
    let limit_of = |cgroup: &Path| {
        let folder = mount.join(cgroup.strip_prefix("/").ok()?);
        // The value `max` means that there is no limit.
        let number = |name: &str| text(&folder.join(name)).trim().parse::<u64>().ok();
        let unused = |limit, usage| Some(number(limit)?.saturating_sub(number(usage)?));
        let free = unused(limit, usage)?;
        let statistics = text(&folder.join("memory.stat"));
        let caches = ["active_file", "inactive_file", "slab_reclaimable"]
            .map(|name| field(&statistics, &format!("{prefix}{name}")).unwrap_or(0));
        let swap = swap.min(unused("memory.swap.max", "memory.swap.current").unwrap_or(swap));
        Some(Available {
            bytes: free.saturating_add(caches.iter().sum::<u64>() + swap),
            cgroup: Some(cgroup.to_owned()),
        })
    };
    Path::new(own).ancestors().filter_map(limit_of).collect()
}

pub(super) fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number that follows `name` at the start of a line.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == name).then(|| words.next()?.parse().ok())?
    })
}
