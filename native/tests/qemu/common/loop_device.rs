//! Block devices for tests.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A loop device. It is detached when this value is dropped and nothing has it open.
pub struct LoopDevice(PathBuf);

impl LoopDevice {
    pub fn attach(file: &Path) -> Self {
        Self(losetup(&["--find", "--show"], file).into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Makes the device as large as its file.
    pub fn rescan(&self) {
        losetup(&["--set-capacity"], &self.0);
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = Command::new("losetup")
            .arg("--detach")
            .arg(&self.0)
            .status();
    }
}

fn losetup(options: &[&str], path: &Path) -> String {
    let output = Command::new("losetup").args(options).arg(path).output();
    let output = output.expect("losetup");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
