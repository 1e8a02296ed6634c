//! Opens the character device of a macvtap interface.
//!
//! The name `/dev/tapINDEX` is ambiguous on a host with several network namespaces, and `/sys` may show another namespace.
//! This module therefore uses two private mounts that are attached nowhere.
//!
//! Source: Linux `drivers/net/macvtap.c`, fsopen(2) and fsmount(2).

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::{Dev, FileType, Mode, OFlags, makedev, mknodat, openat};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};

/// Opens the macvtap interface `name` of this thread's network namespace, without blocking.
pub(super) fn open(name: &str) -> io::Result<OwnedFd> {
    let folder = private_mount("tmpfs")?;
    let (kind, mode) = (FileType::CharacterDevice, Mode::RUSR | Mode::WUSR);
    mknodat(&folder, "tap", kind, mode, device_number(name)?)?;
    let flags = OFlags::RDWR | OFlags::CLOEXEC | OFlags::NONBLOCK;
    Ok(openat(&folder, "tap", flags, Mode::empty())?)
}

fn device_number(name: &str) -> io::Result<Dev> {
    let sysfs = private_mount("sysfs")?;
    let folder = format!(
        "/proc/self/fd/{}/class/net/{name}/macvtap",
        sysfs.as_raw_fd()
    );
    let entry = fs::read_dir(folder)?.next();
    let text = fs::read_to_string(entry.ok_or(io::ErrorKind::NotFound)??.path().join("dev"))?;
    let number = (text.trim_end().split_once(':'))
        .and_then(|(major, minor)| Some(makedev(major.parse().ok()?, minor.parse().ok()?)));
    number.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn private_mount(file_system: &str) -> io::Result<OwnedFd> {
    let context = fsopen(file_system, FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_create(&context)?;
    let flags = FsMountFlags::FSMOUNT_CLOEXEC;
    Ok(fsmount(&context, flags, MountAttrFlags::empty())?)
}
