//! Queries the host's KVM capabilities. Source: Linux `Documentation/virt/kvm/api.rst`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// `KVM_CHECK_EXTENSION` of linux/kvm.h.
const CHECK_EXTENSION: libc::Ioctl = 0xae03;
/// `KVM_CAP_TSC_CONTROL`.
const TSC_CONTROL: libc::c_ulong = 60;

/// Whether KVM can run a guest's TSC at a frequency other than the host's.
///
/// # Errors
/// Fails if `/dev/kvm` cannot be opened.
pub fn scales_tsc() -> io::Result<bool> {
    let kvm = File::open("/dev/kvm")?;
    // SAFETY: the argument of this request is a number, not a pointer.
    match unsafe { libc::ioctl(kvm.as_raw_fd(), CHECK_EXTENSION, TSC_CONTROL) } {
        -1 => Err(io::Error::last_os_error()),
        supported => Ok(supported > 0),
    }
}
