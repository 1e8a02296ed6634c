//! Limits the further memory of one process. The kernel's OOM killer then ends only that process or its children.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A memory cgroup without swap. It is removed on drop, so it must outlive its processes.
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Returns `None` if this host does not allow it.
    pub fn create(limit_mib: u64) -> Option<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("kemari-test-{}-{number}", std::process::id());
        let membership = fs::read_to_string("/proc/self/cgroup").ok()?;
        let version_1 = (membership.lines()).find_map(|line| line.split_once(":memory:/"));
        let (parent, limit) = match version_1 {
            Some((_, own)) => (format!("memory/{own}"), "memory.limit_in_bytes"),
            // In version 2, a cgroup that contains processes cannot limit its children.
            None => (String::new(), "memory.max"),
        };
        let folder = Path::new("/sys/fs/cgroup").join(parent).join(name);
        fs::create_dir(&folder).ok()?;
        let cgroup = Self(folder);
        fs::write(cgroup.0.join(limit), (limit_mib << 20).to_string()).ok()?;
        let has_swap = fs::read_to_string("/proc/swaps").is_ok_and(|it| it.lines().count() > 1);
        (!has_swap || fs::write(cgroup.0.join("memory.swap.max"), "0").is_ok()).then_some(cgroup)
    }

    /// Moves process `pid` here. The memory that it already has does not count.
    pub fn add(&self, pid: u32) {
        fs::write(self.0.join("cgroup.procs"), pid.to_string()).expect("enter the cgroup");
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // The children of a killed engine need a moment to exit.
        for _ in 0..100 {
            if fs::remove_dir(&self.0).is_ok() {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
}
