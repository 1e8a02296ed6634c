//! Makes the kernel lack a feature, for the calling thread and for the processes that it starts.

use std::mem::offset_of;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, seccomp_data, sock_filter};

/// From now on, the ioctl `request` does nothing and fails with `errno`. With 0, it does nothing and succeeds.
pub fn disable_ioctl(request: u32, errno: i32) {
    let instruction = |code: u32, value: u32, skipped: u8| sock_filter {
        code: code.try_into().expect("an opcode"),
        jt: 0,
        jf: skipped,
        k: value,
    };
    let load = |at: usize| instruction(BPF_LD | BPF_W | BPF_ABS, at.try_into().expect("small"), 0);
    let mut filter = [
        load(offset_of!(seccomp_data, nr)),
        instruction(
            BPF_JMP | BPF_JEQ,
            libc::SYS_ioctl.try_into().expect("small"),
            3,
        ),
        load(offset_of!(seccomp_data, args) + size_of::<u64>()),
        instruction(BPF_JMP | BPF_JEQ, request, 1),
        instruction(BPF_RET, libc::SECCOMP_RET_ERRNO | errno.unsigned_abs(), 0),
        instruction(BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog {
        len: filter.len().try_into().expect("short"),
        filter: filter.as_mut_ptr(),
    };
    let operation = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: `program` describes `filter`, and both outlive the call.
    let result = unsafe { libc::syscall(libc::SYS_seccomp, operation, 0, &raw const program) };
    assert_eq!(result, 0, "seccomp: {}", std::io::Error::last_os_error());
}
