//! Tests the preload library. This binary re-executes itself with the library and imitates QEMU.
//!
//! It does not use the standard harness, which cannot run a test in the main thread.

#[path = "../common/built.rs"]
mod built;
#[path = "../common/skip.rs"]
mod skip;
mod with_kvm;
mod with_state_pipe;
mod with_tap;

use std::arch::asm;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output};
use std::thread;
use std::time::Duration;

use kemari_engine::sys::clock_page::ClockPage;
use kemari_engine::sys::process::spawn_bound;
use rustix::time::{ClockId, clock_gettime};

/// Age of the checkpoint that the child pretends to load.
const LOADED_AGO_NS: u64 = 3_000_000_000;
const PAUSE: Duration = Duration::from_millis(300);
const PAUSE_NS: u64 = 300_000_000;
/// An upper bound on any duration in these tests.
const LONG_NS: u64 = 80_000_000_000;

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.iter().any(|argument| argument == "--list") {
        return;
    }
    if arguments.get(1).is_some_and(|word| word == "child") {
        return child(&arguments[2]);
    }
    let tests = [
        (
            "guest clocks catch up after a pause",
            stopped_and_started as fn(),
        ),
        (
            "a zero limit disables clock catch-up",
            zero_limit_disables_catch_up,
        ),
        ("a real SIGSEGV terminates the process", crashes),
        (
            "the inherited socket replaces the first UDP socket",
            first_udp_socket,
        ),
        (
            "a large device state blocks only at its close",
            with_state_pipe::test,
        ),
        ("a socket emulates a TAP device with offloads", tap_device),
        (
            "a process that has lost its parent-death signal still ends with the engine",
            lost_death_signal,
        ),
        ("kvmclock and the TSC advance after a state load", kvm),
    ];
    // Name the threads and print the summary as the standard harness does; `skip` and the test runner rely on both.
    for (name, test) in tests {
        let thread = thread::Builder::new().name(name.to_owned()).spawn(test);
        thread.expect("spawn the test thread").join().expect(name);
        println!("test {name} ... ok");
    }
    println!("test result: ok. {} passed; 0 failed", tests.len());
}

fn child(scenario: &str) {
    match scenario {
        "clock" => as_qemu(),
        "kvm" => with_kvm::run(),
        "orders" => open_udp_sockets(),
        "state-pipe" => with_state_pipe::run(),
        "tap" => with_tap::run(),
        "death-signal" => {
            let signal = rustix::process::parent_process_death_signal().expect("prctl");
            println!("{}", signal.map_or(0, rustix::process::Signal::as_raw));
        }
        "null" => {
            // SAFETY: deliberately invalid. The test expects this process to crash.
            unsafe { std::ptr::null_mut::<u8>().write_volatile(1) }
        }
        "killed" => {
            // SAFETY: no pointers.
            unsafe { libc::raise(libc::SIGSEGV) };
        }
        other => panic!("unknown scenario: {other}"),
    }
}

/// Runs the child with a clock page that describes a checkpoint captured [`LOADED_AGO_NS`] ago.
fn run(scenario: &str, catch_up_max_ns: u64) -> (Output, ClockPage) {
    let page = ClockPage::create().expect("create the clock page");
    page.set_catch_up_max_ns(catch_up_max_ns);
    page.set_initial_stop_ns(monotonic_ns() - LOADED_AGO_NS);
    let mut command = Command::new(std::env::current_exe().expect("locate the test binary"));
    command
        .args(["child", scenario])
        .env("LD_PRELOAD", built::preload())
        .env("KEMARI_PRELOAD_CLOCK", page.as_fd().as_raw_fd().to_string())
        .stdout(std::process::Stdio::piped());
    let child = spawn_bound(command, &[page.as_fd()]).expect("spawn");
    (child.wait_with_output().expect("wait"), page)
}

/// The numbers that the child printed.
fn numbers(output: &Output) -> Vec<u64> {
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace()
        .map(|word| word.parse().expect("parse a number"))
        .collect()
}

fn monotonic_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    u64::try_from(now.tv_sec * 1_000_000_000 + now.tv_nsec).expect("the time is not negative")
}

/// Reads the clock through libc, where the preload library intercepts the call.
fn libc_clock_ns() -> u64 {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `now` is valid for writes.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut now) };
    u64::try_from(now.tv_sec * 1_000_000_000 + now.tv_nsec).expect("the time is not negative")
}

macro_rules! read_both_clocks {
    () => {{
        let (low, high): (u32, u32);
        // SAFETY: `rdtsc` only reads a register. The preload library traps and emulates it.
        unsafe { asm!("rdtsc", out("eax") low, out("edx") high, options(nomem, nostack)) };
        (libc_clock_ns(), u64::from(high) << 32 | u64::from(low))
    }};
}

/// Imitates QEMU's `cpu_enable_ticks`.
#[inline(never)]
fn start() -> (u64, u64) {
    read_both_clocks!()
}

/// Imitates QEMU's `cpu_disable_ticks`, at a different code address from `start`.
#[inline(never)]
fn stop() -> (u64, u64) {
    std::hint::black_box(read_both_clocks!())
}

/// Whether reading the TSC faults in this thread.
fn faults() -> bool {
    let mut mode: libc::c_int = 0;
    // SAFETY: `mode` is valid for writes.
    unsafe { libc::prctl(libc::PR_GET_TSC, &raw mut mode) };
    mode == libc::PR_TSC_SIGSEGV
}

fn as_qemu() {
    let before = monotonic_ns();
    let first = start();
    let after_start = libc_clock_ns();
    let other = thread::spawn(|| (faults(), libc_clock_ns()));
    let (other_faults, other_ns) = other.join().expect("join the thread");
    let stopped = stop();
    thread::sleep(PAUSE);
    // QEMU's main loop reads the clock while the guest is paused.
    let meanwhile = libc_clock_ns();
    let started = start();
    let after = libc_clock_ns();
    for number in [
        before,
        first.0,
        first.1,
        after_start,
        other_ns,
        stopped.0,
        stopped.1,
        meanwhile,
        started.0,
        started.1,
        after,
        u64::from(faults()),
        u64::from(other_faults),
    ] {
        println!("{number}");
    }
}

fn stopped_and_started() {
    let (output, page) = run("clock", u64::MAX);
    let [
        before,
        first_ns,
        first_ticks,
        after_start,
        other,
        stopped_ns,
        stopped_ticks,
        meanwhile,
        started_ns,
        started_ticks,
        after,
        main_faults,
        other_faults,
    ] = numbers(&output)[..]
    else {
        panic!("{output:?}")
    };
    // A loaded guest counts as paused since its capture.
    let behind = before - first_ns;
    assert!((LOADED_AGO_NS..LONG_NS).contains(&behind), "{behind}");
    // All other callers get the real time.
    let truth = [before, after_start, other, stopped_ns, meanwhile, after];
    assert!(truth.is_sorted(), "{truth:?}");
    assert!(meanwhile - stopped_ns >= PAUSE_NS);
    assert_eq!((main_faults, other_faults), (1, 0));
    // The readings at resume equal those at the pause exactly.
    assert_eq!((started_ns, started_ticks), (stopped_ns, stopped_ticks));
    assert!(first_ticks < stopped_ticks);
    assert!(page.paused_ns() >= LOADED_AGO_NS + PAUSE_NS);
    assert_eq!((page.lost_ns(), page.stopped_since_ns()), (0, None));
}

fn zero_limit_disables_catch_up() {
    let (output, page) = run("clock", 0);
    let numbers = numbers(&output);
    let (before, first_ns, meanwhile, started_ns) =
        (numbers[0], numbers[1], numbers[7], numbers[8]);
    assert!(first_ns >= before && started_ns >= meanwhile);
    assert_eq!(page.lost_ns(), page.paused_ns());
}

/// Opens a UDP chardev as QEMU does, with an address that a real socket cannot bind.
fn open_udp_sockets() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("bind a real TCP socket");
    drop(taken);
    let first = std::net::UdpSocket::bind("192.0.2.1:9").expect("bind the intercepted socket");
    first
        .connect("192.0.2.2:9")
        .expect("connect the intercepted socket");
    let mut request = [0; 100];
    let length = first.recv(&mut request).expect("receive the first command");
    first.send(&request[..length]).expect("send the reply");
    // Unread data at exit would make the parent see a reset instead of the reply.
    let length = first
        .recv(&mut request)
        .expect("receive the second command");
    assert_eq!(request[..length], *b"cont");
    let second = std::net::UdpSocket::bind("192.0.2.1:9")
        .expect_err("the second socket must not be intercepted");
    assert_eq!(second.kind(), std::io::ErrorKind::AddrNotAvailable);
}

fn first_udp_socket() {
    let (ours, theirs) = kemari_engine::sys::descriptor::packet_pair().expect("socketpair");
    let mut command = Command::new(std::env::current_exe().expect("locate the test binary"));
    command
        .args(["child", "orders"])
        .env("LD_PRELOAD", built::preload())
        .env("KEMARI_PRELOAD_ORDERS", theirs.as_raw_fd().to_string());
    let mut child = spawn_bound(command, &[theirs.as_fd()]).expect("spawn");
    drop(theirs);
    let no_flags = rustix::net::SendFlags::empty();
    for request in [b"stop", b"cont"] {
        rustix::net::send(&ours, request, no_flags).expect("sent");
    }
    let mut answer = [0; 100];
    let flags = rustix::net::RecvFlags::empty();
    let (length, _) = rustix::net::recv(&ours, &mut answer, flags).expect("receive the reply");
    assert_eq!(
        answer[..length],
        *b"stop",
        "each read must return one command"
    );
    let (end, _) = rustix::net::recv(&ours, &mut answer, flags).unwrap_or_default();
    assert_eq!(end, 0, "expected EOF after the child exits");
    assert!(child.wait().expect("wait").success());
}

/// A packet between QEMU and the engine: a header of ten bytes, and a frame.
const PACKET: [u8; 30] = {
    let mut packet = [7; 30];
    (packet[0], packet[9], packet[10], packet[29]) = (1, 2, 3, 4);
    packet
};

fn tap_device() {
    let (ours, theirs) =
        kemari_engine::sys::descriptor::datagram_pair(1 << 16).expect("socketpair");
    let page = ClockPage::create().expect("create the clock page");
    page.set_initial_stop_ns(monotonic_ns());
    let mut command = Command::new(std::env::current_exe().expect("locate the test binary"));
    let number = theirs.as_raw_fd().to_string();
    command
        .args(["child", "tap", &number])
        .env("LD_PRELOAD", built::preload())
        .env("KEMARI_PRELOAD_TAPS", format!("4000,{number}"))
        .env("KEMARI_PRELOAD_CLOCK", page.as_fd().as_raw_fd().to_string());
    let mut child = spawn_bound(command, &[theirs.as_fd(), page.as_fd()]).expect("spawn");
    drop(theirs);
    let no_flags = rustix::net::SendFlags::empty();
    let mut got = [0; 100];
    // The packet must survive every header length and iovec split.
    for _ in 0..=with_tap::HEADERS.len() * with_tap::CUTS.len() {
        rustix::net::send(&ours, &PACKET, no_flags).expect("sent");
        let (length, _) = rustix::net::recv(&ours, &mut got, rustix::net::RecvFlags::empty())
            .expect("receive a packet");
        assert_eq!(got[..length], PACKET);
    }
    assert!(child.wait().expect("wait").success());
    assert_eq!((page.offloads(0), page.offloads(1)), (0, 3));
}

// The child starts without the signal, as it does after an SELinux domain transition.
fn lost_death_signal() {
    let run = |is_engine_alive: bool| {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().expect("socketpair");
        let _ours = is_engine_alive.then_some(ours);
        let mut command = Command::new(std::env::current_exe().expect("locate the test binary"));
        command
            .args(["child", "death-signal"])
            .env("LD_PRELOAD", built::preload())
            .env("KEMARI_PRELOAD_CONFINE", "0")
            .stdin(std::os::fd::OwnedFd::from(theirs));
        command.output().expect("run the child")
    };
    assert_eq!(
        numbers(&run(true)),
        [u64::from(libc::SIGKILL.unsigned_abs())]
    );
    assert_eq!(run(false).status.code(), Some(1));
}

fn crashes() {
    for scenario in ["null", "killed"] {
        let (output, _) = run(scenario, u64::MAX);
        assert_eq!(output.status.signal(), Some(libc::SIGSEGV), "{output:?}");
    }
}

fn kvm() {
    if let Err(error) = std::fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/kvm")
    {
        return skip::skip(&format!("failed to open /dev/kvm: {error}"));
    }
    let (output, _) = run("kvm", u64::MAX);
    let [loaded_ns, ticks_ns, read_ns, set_ns, later_ns] = numbers(&output)[..] else {
        panic!("{output:?}")
    };
    assert!((LOADED_AGO_NS..LONG_NS).contains(&loaded_ns), "{loaded_ns}");
    assert!((LOADED_AGO_NS..LONG_NS).contains(&ticks_ns), "{ticks_ns}");
    let paused = set_ns - read_ns;
    assert!((PAUSE_NS..LONG_NS).contains(&paused), "{paused}");
    assert!(
        later_ns >= set_ns + PAUSE_NS / 3,
        "a restart within the catch-up limit set kvmclock back"
    );
}
