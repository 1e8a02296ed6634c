//! Intercepts QEMU's ioctl(2) calls on KVM and TAP descriptors.

use std::ffi::{c_int, c_ulong, c_void};

use crate::{dirty_log, kvm, tap};

/// The kernel uses only the low 32 bits of a request. QEMU passes an `int`, which arrives sign-extended (`kvm_vm_ioctl`,
/// accel/kvm/kvm-all.c).
const REQUEST_MASK: c_ulong = 0xffff_ffff;

/// Interposes ioctl(2). It is variadic in C; on `x86_64` the third argument is passed in the same way.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ioctl(
    descriptor: c_int,
    request: c_ulong,
    argument: *mut c_void,
) -> c_int {
    let request = request & REQUEST_MASK;
    // SAFETY: the caller guarantees that `argument` is valid for `request`.
    match unsafe { tap::emulate_ioctl(descriptor, request, argument) } {
        Some(emulate_ioctl) => emulate_ioctl,
        // SAFETY: as above.
        None if dirty_log::is_enabled() => unsafe {
            dirty_log::forward(descriptor, request, argument)
        },
        // SAFETY: as above.
        None => unsafe { kvm::forward(descriptor, request, argument) },
    }
}
