//! Traps and emulates TSC reads in QEMU's main thread (prctl(2), `PR_SET_TSC`). This detects when QEMU stops and starts the
//! guest's clocks, in any QEMU build. The vCPU threads are unaffected.
//!
//! The main thread reads the TSC at each stop and start. The libc time functions would read it too, so [`crate::clock`]
//! replaces them with system calls. A fault costs about 2 us.

use std::arch::x86_64::{__rdtscp, _mm_lfence, _rdtsc};
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::clock;

/// The `si_code` for a privileged instruction, as opposed to a memory fault (asm-generic/siginfo.h).
const SI_KERNEL: c_int = 0x80;

/// Address range of QEMU's own code. TSC reads in libraries are unrelated to guest time.
static CODE: [AtomicUsize; 2] = [AtomicUsize::new(0), AtomicUsize::new(0)];

/// Installs the handler and enables the trap in the calling thread. Returns false on failure.
pub(crate) fn init() -> bool {
    // SAFETY: `find_code` has the callback type of `dl_iterate_phdr` and does not retain its arguments.
    unsafe { libc::dl_iterate_phdr(Some(find_code), std::ptr::null_mut()) };
    // SAFETY: sigaction is plain data, for which all zeros is a valid value.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    action.sa_sigaction =
        on_fault as extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void) as usize;
    action.sa_flags = libc::SA_SIGINFO;
    // SAFETY: `action` is initialised. The handler is async-signal-safe, because it neither allocates nor locks.
    let installed =
        unsafe { libc::sigaction(libc::SIGSEGV, &raw const action, std::ptr::null_mut()) };
    installed == 0 && set(true)
}

/// Enables or disables the TSC trap in the calling thread. New threads inherit the setting.
pub(crate) fn set(faults: bool) -> bool {
    let mode = if faults {
        libc::PR_TSC_SIGSEGV
    } else {
        libc::PR_TSC_ENABLE
    };
    // SAFETY: no pointers.
    unsafe { libc::prctl(libc::PR_SET_TSC, mode, 0, 0, 0) == 0 }
}

/// Reads the TSC and the processor id in a thread that has the trap enabled.
pub(crate) fn read_host() -> (u64, u32) {
    set(false);
    let mut processor = 0;
    // SAFETY: every processor that supports userfaultfd write protection has rdtscp. The fence orders later instructions
    // after it.
    let ticks = unsafe {
        let ticks = __rdtscp(&raw mut processor);
        _mm_lfence();
        ticks
    };
    set(true);
    (ticks, processor)
}

/// Reads the TSC in a thread that has the trap disabled.
pub(crate) fn read_plain() -> u64 {
    // SAFETY: every x86-64 processor has rdtsc.
    unsafe { _rdtsc() }
}

/// The first object is the program itself (`dl_iterate_phdr(3)`).
unsafe extern "C" fn find_code(info: *mut libc::dl_phdr_info, _: usize, _: *mut c_void) -> c_int {
    // SAFETY: libc passes a valid `dl_phdr_info` with `dlpi_phnum` headers.
    let (base, headers) = unsafe {
        let info = &*info;
        let headers = std::slice::from_raw_parts(info.dlpi_phdr, usize::from(info.dlpi_phnum));
        (info.dlpi_addr, headers)
    };
    let (mut from, mut to) = (u64::MAX, 0);
    for header in headers {
        if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_X != 0 {
            from = from.min(base + header.p_vaddr);
            to = to.max(base + header.p_vaddr + header.p_memsz);
        }
    }
    for (word, address) in CODE.iter().zip([from, to]) {
        word.store(usize::try_from(address).unwrap_or(0), Ordering::Relaxed);
    }
    1
}

fn is_qemu_code(site: usize) -> bool {
    let [from, to] = [&CODE[0], &CODE[1]].map(|word| word.load(Ordering::Relaxed));
    (from..to).contains(&site)
}

/// Decodes a TSC read at `site`. Returns the instruction length, and whether it is `rdtscp`.
fn decode(site: usize) -> Option<(i64, bool)> {
    // SAFETY: the processor has just fetched this instruction, so its bytes are mapped. The second and third bytes are read
    // only if the preceding bytes begin a longer instruction.
    unsafe {
        let code = std::ptr::with_exposed_provenance::<u8>(site);
        if code.read() != 0x0f {
            return None;
        }
        match code.add(1).read() {
            0x31 => Some((2, false)),
            0x01 if code.add(2).read() == 0xf9 => Some((3, true)),
            _ => None,
        }
    }
}

extern "C" fn on_fault(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: with SA_SIGINFO the kernel passes a valid siginfo_t and ucontext_t, which the handler owns until it returns.
    let (code, registers) = unsafe {
        let context = &mut *context.cast::<libc::ucontext_t>();
        ((*info).si_code, &mut context.uc_mcontext.gregs)
    };
    let at = |register: c_int| usize::try_from(register).expect("register index is non-negative");
    let site = usize::from_ne_bytes(registers[at(libc::REG_RIP)].to_ne_bytes());
    let instruction = if code == SI_KERNEL {
        decode(site)
    } else {
        None
    };
    let Some((length, is_rdtscp)) = instruction else {
        reraise(signal, code);
        return;
    };
    // SAFETY: errno is thread-local. It is saved because the interrupted code may be about to read it.
    let errno = unsafe { *libc::__errno_location() };
    let (ticks, processor) = read_host();
    let reading = if is_qemu_code(site) {
        clock::read(site, ticks)
    } else {
        ticks
    };
    let half = |half: u64| i64::try_from(half).expect("value fits in 32 bits");
    registers[at(libc::REG_RAX)] = half(reading & u64::from(u32::MAX));
    registers[at(libc::REG_RDX)] = half(reading >> 32);
    if is_rdtscp {
        registers[at(libc::REG_RCX)] = i64::from(processor);
    }
    registers[at(libc::REG_RIP)] += length;
    // SAFETY: as above.
    unsafe { *libc::__errno_location() = errno };
}

/// Applies the default action to any other SIGSEGV, which terminates QEMU.
fn reraise(signal: c_int, code: c_int) {
    // SAFETY: no pointers.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        // A fault recurs when the handler returns. A signal sent by a process must be raised again.
        if code <= 0 {
            libc::raise(signal);
        }
    }
}
