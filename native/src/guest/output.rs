//! Reads error messages from QEMU's log file.

use std::fs;
use std::path::Path;

/// Returns QEMU's last error message.
pub(super) fn last_line(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let line = text
        .lines()
        .rev()
        // Hints may follow the error itself.
        .find(|line| line.starts_with("qemu"))
        .or_else(|| text.lines().rev().find(|line| !line.trim().is_empty()))
        .unwrap_or("no error output");
    line.trim().chars().take(500).collect()
}
