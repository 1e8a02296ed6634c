//! Reserves the memory of buffers that grow on demand.
//!
//! `MemAvailable` omits the buffers of an idle engine. Each engine therefore records their size in its runtime directory, and a
//! later start leaves the unused part free.

use std::fs;
use std::io;
use std::path::Path;

use super::available::{field, text};

/// Holds the engine's process ID and the claimed bytes.
const FILE: &str = "buffer-claim";

/// Claims `bytes` of private memory for the process `pid`.
pub(super) fn record(runtime_dir: &Path, pid: u32, bytes: u64) -> io::Result<()> {
    fs::write(runtime_dir.join(FILE), format!("{pid} {bytes}\n"))
}

/// The memory that the other engines have claimed and do not use yet. `root` is the file system that has `/proc`.
pub(super) fn unused(root: &Path, shared_dir: &Path, own_pid: u32) -> u64 {
    let unused_in = |runtime_dir: &Path| {
        let path = Some(runtime_dir.join(FILE)).filter(|path| path.is_file())?;
        let claim = text(&path);
        let (pid, bytes) = claim.trim().split_once(' ')?;
        let pid = pid.parse::<u32>().ok().filter(|pid| *pid != own_pid)?;
        let status = text(&root.join(format!("proc/{pid}/status")));
        // The engine may have ended, and another process may have its ID.
        status.strip_prefix("Name:\tkemari-engine\n")?;
        let used = field(&status, "RssAnon:")? << 10;
        Some(bytes.parse::<u64>().ok()?.saturating_sub(used))
    };
    let entries = fs::read_dir(shared_dir).into_iter().flatten().flatten();
    (entries.filter_map(|entry| unused_in(&entry.path()))).fold(0, u64::saturating_add)
}
