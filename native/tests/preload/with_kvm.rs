//! Imitates QEMU's KVM clock ioctls.

use std::fs::File;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::thread;

use super::PAUSE;

const CREATE_VM: u32 = 0xae01;
const CREATE_VCPU: u32 = 0xae41;
const GET_CLOCK: u32 = 0x8030_ae7c;
const SET_CLOCK: u32 = 0x4030_ae7b;
const SET_MSRS: u32 = 0x4008_ae89;
const GET_TSC_KHZ: u32 = 0xaea3;
/// nmsrs and pad; index and reserved; data.
const TSC_AT_ZERO: [u64; 3] = [1, 0x10, 0];

/// QEMU stores the request in an `int`, so it reaches `ioctl` sign-extended.
fn ioctl(on: &impl AsRawFd, request: u32, argument: *mut u64) -> i32 {
    let extended = i64::from(request.cast_signed()).cast_unsigned();
    // SAFETY: each request below is given as many words as it reads and writes.
    let result = unsafe { libc::ioctl(on.as_raw_fd(), extended, argument) };
    assert!(
        result >= 0,
        "{request:#x}: {}",
        std::io::Error::last_os_error()
    );
    result
}

fn create_fd(on: &impl AsRawFd, request: u32) -> OwnedFd {
    let descriptor = ioctl(on, request, std::ptr::null_mut());
    // SAFETY: the descriptor is new and has no other owner.
    unsafe { OwnedFd::from_raw_fd(descriptor) }
}

fn clock(vm: &OwnedFd) -> u64 {
    let mut data = [0_u64; 6];
    ioctl(vm, GET_CLOCK, data.as_mut_ptr());
    data[0]
}

fn set_clock(vm: &OwnedFd, ns: u64) {
    let mut data = [ns, 0, 0, 0, 0, 0];
    ioctl(vm, SET_CLOCK, data.as_mut_ptr());
    assert_eq!(data[0], ns, "the library modified the caller's buffer");
}

pub fn run() {
    let kvm = File::options()
        .read(true)
        .write(true)
        .open("/dev/kvm")
        .expect("/dev/kvm");
    let vm = create_fd(&kvm, CREATE_VM);
    let vcpu = create_fd(&vm, CREATE_VCPU);
    let mut tsc = TSC_AT_ZERO;
    // Check the value passed to KVM. A KVM without hardware support accepts a TSC write but ignores it.
    ioctl(&vcpu, SET_MSRS, tsc.as_mut_ptr());
    let khz = u64::try_from(ioctl(&vcpu, GET_TSC_KHZ, std::ptr::null_mut()))
        .expect("the TSC frequency is positive");
    let ticks_ns = u64::try_from(u128::from(tsc[2]) * 1_000_000 / u128::from(khz))
        .expect("the duration fits in u64");
    // QEMU also reads kvmclock when it creates the device.
    clock(&vm);
    super::start();
    set_clock(&vm, 0);
    let loaded_ns = clock(&vm);

    let read_ns = clock(&vm);
    thread::sleep(PAUSE);
    set_clock(&vm, read_ns);
    let set_ns = clock(&vm);
    // kvmclock keeps running across later restarts. The library adjusts the TSC only during a state load.
    set_clock(&vm, read_ns);
    thread::sleep(PAUSE / 3);
    set_clock(&vm, 0);
    let later_ns = clock(&vm);
    let mut later = TSC_AT_ZERO;
    ioctl(&vcpu, SET_MSRS, later.as_mut_ptr());
    assert_eq!(later, TSC_AT_ZERO);
    for number in [loaded_ns, ticks_ns, read_ns, set_ns, later_ns] {
        println!("{number}");
    }
}
