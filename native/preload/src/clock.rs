//! Interposes the libc time functions that QEMU calls.
//!
//! Only two reads are adjusted: the TSC read with which the main thread stops or starts the guest, and the `CLOCK_MONOTONIC`
//! read that follows it. Timers, logs and other threads get the real time.

use std::ffi::{CStr, c_int, c_void};
use std::mem::transmute;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, AtomicU64, Ordering};

use kemari_guest_clock::{ClockCorrector, PAGE_BYTES, Page, Reading, Timestamp};

use crate::main_thread::{self, MainThread};
use crate::trap;

type ClockGettime = unsafe extern "C" fn(libc::clockid_t, *mut libc::timespec) -> c_int;
type Gettimeofday = unsafe extern "C" fn(*mut libc::timeval, *mut c_void) -> c_int;
type PthreadCreate = unsafe extern "C" fn(
    *mut libc::pthread_t,
    *const libc::pthread_attr_t,
    extern "C" fn(*mut c_void) -> *mut c_void,
    *mut c_void,
) -> c_int;

static CLOCK_GETTIME: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
static GETTIMEOFDAY: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
static PTHREAD_CREATE: AtomicPtr<c_void> = AtomicPtr::new(null_mut());

static PAGE: AtomicPtr<Page> = AtomicPtr::new(null_mut());
static STATE: MainThread<State> = MainThread::new(State {
    corrector: ClockCorrector::new(Timestamp { ns: 0, ticks: 0 }, 0),
    override_ns: None,
});

static STOPS: AtomicU64 = AtomicU64::new(0);
static LAST_PAUSED_NS: AtomicU64 = AtomicU64::new(0);
static LAST_LOST_NS: AtomicU64 = AtomicU64::new(0);
static LAST_ENDED_NS: AtomicU64 = AtomicU64::new(0);

/// How often QEMU has stopped the guest.
pub(crate) fn stops() -> u64 {
    STOPS.load(Ordering::Relaxed)
}

/// A completed pause.
#[expect(clippy::struct_field_names, reason = "each name ends with its unit")]
pub(crate) struct Pause {
    pub(crate) paused_ns: u64,
    /// The part that the guest's clocks did not recover.
    pub(crate) lost_ns: u64,
    /// `CLOCK_MONOTONIC` when QEMU restarted the guest's clocks.
    pub(crate) ended_ns: u64,
}

/// Returns the most recent pause. QEMU restarts its clocks before its devices, so a device's request at a resume sees the
/// pause that ends there.
pub(crate) fn last_pause() -> Pause {
    Pause {
        paused_ns: LAST_PAUSED_NS.load(Ordering::Acquire),
        lost_ns: LAST_LOST_NS.load(Ordering::Acquire),
        ended_ns: LAST_ENDED_NS.load(Ordering::Acquire),
    }
}

struct State {
    corrector: ClockCorrector,
    /// The value to return for the next `CLOCK_MONOTONIC` read.
    override_ns: Option<u64>,
}

/// Returns the page shared with the engine, if clock correction is enabled.
pub(crate) fn page() -> Option<&'static Page> {
    // SAFETY: the pointer is null or refers to a mapping that is never unmapped.
    unsafe { PAGE.load(Ordering::Acquire).as_ref() }
}

/// Looks up the interposed functions. Until then, each clock read is a system call.
pub(crate) fn resolve() {
    for (function, name) in [
        (&CLOCK_GETTIME, c"clock_gettime"),
        (&GETTIMEOFDAY, c"gettimeofday"),
        (&PTHREAD_CREATE, c"pthread_create"),
    ] {
        function.store(next(name), Ordering::Release);
    }
}

/// Maps the shared page from `descriptor` and enables clock correction in the calling thread.
pub(crate) fn init(descriptor: c_int) {
    resolve();
    // SAFETY: a new mapping at an address of the kernel's choice.
    let page = unsafe {
        libc::mmap(
            null_mut(),
            PAGE_BYTES,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_SHARED,
            descriptor,
            0,
        )
    };
    // SAFETY: this library is the only owner of the inherited descriptor.
    unsafe { libc::close(descriptor) };
    if page == libc::MAP_FAILED || PTHREAD_CREATE.load(Ordering::Acquire).is_null() {
        // The engine detects this failure, because the page never records a stop.
        return;
    }
    PAGE.store(page.cast(), Ordering::Release);
    main_thread::register();
    let created_at = Timestamp {
        ns: monotonic_ns(),
        ticks: trap::read_plain(),
    };
    let catch_up_max_ns = self::page().map_or(0, Page::catch_up_max_ns);
    STATE.with(|state| state.corrector = ClockCorrector::new(created_at, catch_up_max_ns));
    trap::init();
}

/// Returns the TSC value for a main-thread read at QEMU address `site`. `ticks` is the real value.
pub(crate) fn read(site: usize, ticks: u64) -> u64 {
    let Some(page) = page() else { return ticks };
    let now = Timestamp {
        ns: monotonic_ns(),
        ticks,
    };
    let reading = STATE.with(|state| {
        state.corrector.set_catch_up_max_ns(page.catch_up_max_ns());
        if let Some(stop_ns) = page.initial_stop_ns().filter(|_| page.is_reloading()) {
            state.corrector.reload(stop_ns, now);
        }
        let reading = state.corrector.read(site, now, page.initial_stop_ns())?;
        let timestamp = match reading {
            Reading::Stopped(timestamp) | Reading::Started { timestamp, .. } => timestamp,
        };
        state.override_ns = Some(timestamp.ns);
        Some((reading, timestamp))
    });
    match reading.flatten() {
        Some((Reading::Stopped(_), timestamp)) => {
            // For a vCPU that has not run since the last start, the previous pause has lasted until now.
            if page.stopped_since_ns().is_none() && !page.have_vcpus_resumed() {
                page.note_vcpu_resumed(now.ns.saturating_sub(last_pause().ended_ns));
            }
            page.note_stop(timestamp.ns);
            STOPS.fetch_add(1, Ordering::Relaxed);
            timestamp.ticks
        }
        Some((
            Reading::Started {
                paused_ns, lost_ns, ..
            },
            timestamp,
        )) => {
            page.note_start(paused_ns, lost_ns);
            LAST_PAUSED_NS.store(paused_ns, Ordering::Release);
            LAST_LOST_NS.store(lost_ns, Ordering::Release);
            LAST_ENDED_NS.store(now.ns, Ordering::Release);
            timestamp.ticks
        }
        None => ticks,
    }
}

/// Reads `CLOCK_MONOTONIC`.
pub(crate) fn monotonic_ns() -> u64 {
    now_ns(libc::CLOCK_MONOTONIC)
}

/// Reads `CLOCK_MONOTONIC_RAW`. Like kvmclock, it is not adjusted by NTP.
pub(crate) fn raw_ns() -> u64 {
    now_ns(libc::CLOCK_MONOTONIC_RAW)
}

/// Uses a system call, because libc would read the TSC.
fn now_ns(clock: libc::clockid_t) -> u64 {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `now` is a valid local. The call cannot fail for these clocks.
    unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &raw mut now) };
    let part = |part: i64| u64::try_from(part).unwrap_or(0);
    part(now.tv_sec) * 1_000_000_000 + part(now.tv_nsec)
}

/// Looks up the original of an interposed function.
pub(crate) fn next(name: &CStr) -> *mut c_void {
    // SAFETY: a NUL-terminated name.
    unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) }
}

/// Interposes `clock_gettime(2)`.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, into: *mut libc::timespec) -> c_int {
    let real = CLOCK_GETTIME.load(Ordering::Acquire);
    if !main_thread::is_current() && !real.is_null() {
        // SAFETY: dlsym found the function of this name, which has this type; the caller guarantees valid arguments.
        return unsafe { transmute::<*mut c_void, ClockGettime>(real)(clock, into) };
    }
    if clock == libc::CLOCK_MONOTONIC
        && let Some(override_ns) = STATE.with(|state| state.override_ns.take()).flatten()
    {
        let part = |part: u64| i64::try_from(part).unwrap_or(i64::MAX);
        // SAFETY: the caller guarantees valid arguments.
        unsafe {
            (*into).tv_sec = part(override_ns / 1_000_000_000);
            (*into).tv_nsec = part(override_ns % 1_000_000_000);
        }
        return 0;
    }
    // SAFETY: the caller guarantees valid arguments.
    let result = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, into) };
    -c_int::from(result != 0)
}

/// Interposes gettimeofday(2).
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gettimeofday(into: *mut libc::timeval, zone: *mut c_void) -> c_int {
    let real = GETTIMEOFDAY.load(Ordering::Acquire);
    if !main_thread::is_current() && !real.is_null() {
        // SAFETY: dlsym found the function of this name, which has this type; the caller guarantees valid arguments.
        return unsafe { transmute::<*mut c_void, Gettimeofday>(real)(into, zone) };
    }
    // SAFETY: the caller guarantees valid arguments.
    let result = unsafe { libc::syscall(libc::SYS_gettimeofday, into, zone) };
    -c_int::from(result != 0)
}

/// Interposes `pthread_create(3)`, so that new threads do not inherit the main thread's TSC trap.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pthread_create(
    thread: *mut libc::pthread_t,
    attributes: *const libc::pthread_attr_t,
    start: extern "C" fn(*mut c_void) -> *mut c_void,
    argument: *mut c_void,
) -> c_int {
    let mut real = PTHREAD_CREATE.load(Ordering::Acquire);
    if real.is_null() {
        real = next(c"pthread_create");
    }
    if real.is_null() {
        return libc::ENOSYS;
    }
    let faults = main_thread::is_current();
    if faults {
        trap::set(false);
    }
    // SAFETY: dlsym found the function of this name, which has this type; the caller guarantees valid arguments.
    let result = unsafe {
        transmute::<*mut c_void, PthreadCreate>(real)(thread, attributes, start, argument)
    };
    if faults {
        trap::set(true);
    }
    result
}
