//! Two real engines with real QEMUs in a network namespace of their own.
//!
//! ```text
//!  br0 10.77.3.254 ── kt1 ── engine n1, 10.77.2.1 ──► proxy 10.77.2.12 ──► engine n2
//!   │ client             └── engine n2, 10.77.2.2 ──► proxy 10.77.2.11 ──► engine n1
//!   └─ kt2
//! ```
//!
//! The namespace belongs to the test thread and disappears with it. `Drop` kills the engines. If the test process is
//! killed, the kernel kills them.

#[path = "../../common/built.rs"]
mod built;
pub mod cgroup;
pub mod client;
pub mod clock;
pub mod compare;
pub mod disk;
pub mod endpoint;
pub mod engine;
pub mod guest;
pub mod key;
pub mod kvm;
pub mod layout;
pub mod lifecycle;
pub mod loop_device;
pub mod outputs;
pub mod pair;
pub mod proxy;
pub mod ram;
pub mod random;
pub mod recorder;
pub mod screen;
pub mod seccomp;
pub mod shell;
#[path = "../../common/skip.rs"]
mod skip;
pub mod sniffer;
pub mod unauthorized;

use std::fs::File;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

pub use built::{measure, preload};
use rustix::fs::FlockOperation;
use rustix::mount::{MountPropagationFlags, mount_change};
use rustix::thread::{UnshareFlags, unshare_unsafe};
pub use skip::skip;
use tempfile::TempDir;

/// Timeout for every wait. It allows for the boot of a protected guest that gets a seventh of a slow core.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
/// Replaces [`WAIT_TIMEOUT`] in the host VM, where booting a guest takes minutes on a loaded host.
const HOST_VM_WAIT_TIMEOUT: Duration = Duration::from_secs(600);
/// The guest's address.
pub const GUEST: &str = "10.77.3.10";
/// The guest's MAC addresses. The first matches the golden specification.
pub const GUEST_MACS: [[u8; 6]; 2] = [
    [0x52, 0x54, 0x00, 0x6b, 0x00, 0x01],
    [0x52, 0x54, 0x00, 0x6b, 0x00, 0x02],
];
/// Pairs of QEMUs that may run at the same time on this machine.
const PAIRS_MAX: usize = 2;

/// A namespace with a bridge, and a folder.
pub struct Lab {
    folder: TempDir,
}

impl Lab {
    /// A private folder of this test.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

/// Runs `test` in a thread with private network and mount namespaces. The kernel removes its links and mounts even if
/// the test is killed.
pub fn in_lab(test: impl FnOnce(&Lab) + Send) {
    in_lab_with(UnshareFlags::NEWNET | UnshareFlags::NEWNS, test);
}

/// Like [`in_lab`], with a choice of `namespaces`. Only a test in the host VM may omit the network namespace.
pub fn in_lab_with(namespaces: UnshareFlags, test: impl FnOnce(&Lab) + Send) {
    assert!((UnshareFlags::NEWNET | UnshareFlags::NEWNS).contains(namespaces));
    let lab = Lab {
        folder: tempfile::tempdir().expect("a folder for the test"),
    };
    let outcome = thread::scope(|scope| {
        // `skip` takes the name of the test from the thread.
        thread::Builder::new()
            .name(thread::current().name().unwrap_or_default().to_owned())
            .spawn_scoped(scope, || {
                // SAFETY: this unshares the thread's network and mount namespaces, not its memory or descriptor table.
                unsafe { unshare_unsafe(namespaces) }
                    .expect("namespaces need root: run the tests as root");
                let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
                mount_change("/", private).expect("make mounts private");
                for step in [
                    "link set lo up",
                    "link add br0 type bridge forward_delay 0 mcast_snooping 0",
                    // Otherwise the bridge inherits a port's address, which changes when an engine dies.
                    "link set br0 address 02:00:00:00:00:01",
                    "link set br0 up",
                    "addr add 10.77.3.254/24 dev br0",
                    "addr add 10.77.2.1/24 dev lo",
                    "addr add 10.77.2.2/24 dev lo",
                    "addr add 10.77.2.11/24 dev lo",
                    "addr add 10.77.2.12/24 dev lo",
                ] {
                    ip(step);
                }
                key::make(lab.folder());
                test(&lab);
            })
            .expect("spawn the test thread")
            .join()
    });
    if let Err(panic) = outcome {
        resume_unwind(panic);
    }
}

/// Like [`in_lab`], but limits the host to two concurrent tests with guests.
pub fn in_guest_lab(test: impl FnOnce(&Lab) + Send) {
    // Queue behind any test that waits for exclusive use.
    let gate = lock_file("alone");
    rustix::fs::flock(&gate, FlockOperation::LockShared).expect("flock");
    let _slot = acquire_slot();
    drop(gate);
    in_lab(test);
}

/// Like [`in_guest_lab`], but excludes all other tests with guests.
pub fn alone_in_guest_lab(test: impl FnOnce(&Lab) + Send) {
    // Without this lock, two exclusive tests could take one slot each and deadlock.
    let gate = lock_file("alone");
    rustix::fs::flock(&gate, FlockOperation::LockExclusive).expect("flock");
    let _slots: [File; PAIRS_MAX] = std::array::from_fn(|_| acquire_slot());
    in_lab(test);
}

/// Runs `ip` in this thread's namespace.
pub fn ip(arguments: &str) {
    let output = Command::new("ip")
        .args(arguments.split(' '))
        .output()
        .expect("ip(8): install iproute2");
    assert!(
        output.status.success(),
        "ip {arguments}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Frames that the kernel has handed to the reader of a TAP device so far.
pub fn frames_to(tap: &str) -> u64 {
    let output = Command::new("ip")
        .args(["-stats", "-json", "link", "show", "dev", tap])
        .output()
        .expect("ip(8): install iproute2");
    let links: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    links[0]["stats64"]["tx"]["packets"]
        .as_u64()
        .expect("a count")
}

/// The host's `MemAvailable` in MiB.
pub fn available_mib() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").expect("meminfo");
    text.lines()
        .find_map(|line| line.strip_prefix("MemAvailable:"))
        .and_then(|rest| rest.trim().strip_suffix(" kB"))
        .and_then(|number| number.parse::<u64>().ok())
        .expect("MemAvailable")
        / 1024
}

/// Runs a closure on drop, including during a panic.
pub struct OnDrop<F: FnMut()>(pub F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// The timeout for a wait that depends on the guest's progress.
pub fn wait_timeout() -> Duration {
    if kvm::is_in_host_vm() {
        HOST_VM_WAIT_TIMEOUT
    } else {
        WAIT_TIMEOUT
    }
}

/// Polls `condition` until it returns a value.
pub fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let (started, timeout) = (Instant::now(), wait_timeout());
    // In the host VM, polling takes CPU time from the guest and both engines.
    let interval = Duration::from_millis(if kvm::is_in_host_vm() { 250 } else { 10 });
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(
            started.elapsed() < timeout,
            "timed out after {} s waiting for: {what}",
            timeout.as_secs()
        );
        thread::sleep(interval);
    }
}

/// The folder of the test guest's image.
pub fn guest_image() -> PathBuf {
    image("KEMARI_TEST_GUEST", "guest")
}

/// The folder of the test guest with a kernel for real machines.
pub fn pc_image() -> PathBuf {
    image("KEMARI_TEST_GUEST_PC", "guest-pc")
}

/// The folder of the test guest with tpm2-tools and cryptsetup.
pub fn tpm_image() -> PathBuf {
    image("KEMARI_TEST_GUEST_TPM", "guest-tpm")
}

/// The folder of the Debian guest's image.
pub fn debian_image() -> PathBuf {
    image("KEMARI_TEST_GUEST_DEBIAN", "guest-debian")
}

/// The folder of the image `name`, unless the environment `variable` names another.
pub fn image(variable: &str, name: &str) -> PathBuf {
    let folder = std::env::var_os(variable).map_or_else(
        || {
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../cache")
                .join(name)
        },
        PathBuf::from,
    );
    for file in ["vmlinuz", "initrd.gz"] {
        assert!(
            folder.join(file).is_file(),
            "a guest is missing ({}): build it with `bash test/runner/build.sh {name}`, or set {variable} to the folder that \
             holds vmlinuz and initrd.gz",
            folder.join(file).display()
        );
    }
    folder
}

/// Waits for a free test slot. The kernel releases the lock with the descriptor, even if the process is killed.
fn acquire_slot() -> File {
    let mut slots: Vec<File> = (0..PAIRS_MAX)
        .map(|number| lock_file(&format!("pair-{number}")))
        .collect();
    loop {
        for number in 0..slots.len() {
            if rustix::fs::flock(&slots[number], FlockOperation::NonBlockingLockExclusive).is_ok() {
                return slots.swap_remove(number);
            }
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn lock_file(name: &str) -> File {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.lock"));
    File::create(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
