//! CPU affinity and scheduling policies; see `sched_setaffinity(2)` and `sched_setscheduler(2)`.

use std::io;
use std::sync::OnceLock;

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

/// With more CPUs than this, the scheduler nearly always finds an idle one without pinning.
const PINNING_MAX_CPUS: u32 = 4;

/// The affinity of the engine before its first [`CpuIsolation`].
static BEFORE_ISOLATION: OnceLock<CpuSet> = OnceLock::new();

/// Frees a new thread from the single CPU that it may have inherited from a [`CpuIsolation`].
pub fn leave_isolation() {
    if let Some(cpus) = BEFORE_ISOLATION.get() {
        // The thread also works on one CPU.
        let _ = sched_setaffinity(None, cpus);
    }
}

/// Keeps the calling thread and another process on disjoint CPUs until dropped.
#[derive(Debug)]
pub struct CpuIsolation {
    process: u32,
    /// The original affinity of both.
    original: CpuSet,
    /// The temporary affinity of the other process.
    theirs: CpuSet,
}

impl CpuIsolation {
    /// Pins the calling thread to its current CPU and excludes `process` from that CPU. Returns `None` if fewer than `busy`
    /// CPUs would remain, if the host has many CPUs, or if the threads already have a custom affinity.
    ///
    /// # Errors
    /// The kernel's error. The original affinities are restored.
    pub fn keep(process: u32, busy: u32) -> io::Result<Option<Self>> {
        let original = sched_getaffinity(None)?;
        let ours = sched_getcpu();
        let count = original.count();
        if count > PINNING_MAX_CPUS || busy >= count || !original.is_set(ours) {
            return Ok(None);
        }
        for thread in threads(process)? {
            if sched_getaffinity(Some(thread))? != original {
                return Ok(None);
            }
        }
        let (mut alone, mut theirs) = (CpuSet::new(), original);
        alone.set(ours);
        theirs.unset(ours);
        let apart = Self {
            process,
            original,
            theirs,
        };
        BEFORE_ISOLATION.get_or_init(|| original);
        // If a call fails, `Drop` undoes the earlier ones.
        sched_setaffinity(None, &alone)?;
        for thread in threads(process)? {
            sched_setaffinity(Some(thread), &theirs)?;
        }
        Ok(Some(apart))
    }
}

impl Drop for CpuIsolation {
    fn drop(&mut self) {
        // Ignore errors: a thread or the process may have exited.
        let _ = sched_setaffinity(None, &self.original);
        for thread in threads(self.process).unwrap_or_default() {
            if sched_getaffinity(Some(thread)).is_ok_and(|affinity| affinity == self.theirs) {
                let _ = sched_setaffinity(Some(thread), &self.original);
            }
        }
    }
}

/// Restricts `thread` to `cpus`.
///
/// # Errors
/// The kernel's error. It is `EINVAL` if none of the CPUs is available.
pub fn pin(thread: Pid, cpus: &[u16]) -> io::Result<()> {
    let mut set = CpuSet::new();
    let cpus = cpus.iter().map(|cpu| usize::from(*cpu));
    (cpus.filter(|cpu| *cpu < CpuSet::MAX_CPU)).for_each(|cpu| set.set(cpu));
    Ok(sched_setaffinity(Some(thread), &set)?)
}

/// Sets the scheduling policy of `thread` to a `SCHED_` constant.
///
/// # Errors
/// The kernel's error.
pub fn set_scheduler(thread: Pid, policy: libc::c_int, priority: u8) -> io::Result<()> {
    let parameters = libc::sched_param {
        sched_priority: priority.into(),
    };
    // SAFETY: `parameters` is valid during the call.
    match unsafe {
        libc::sched_setscheduler(thread.as_raw_nonzero().get(), policy, &raw const parameters)
    } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Lists the threads of `process`.
///
/// # Errors
/// If the process has exited.
pub fn threads(process: u32) -> io::Result<Vec<Pid>> {
    let mut threads = Vec::new();
    for entry in std::fs::read_dir(format!("/proc/{process}/task"))? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.parse().ok());
        threads.extend(number.and_then(Pid::from_raw));
    }
    Ok(threads)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use std::thread;

    fn affinities(process: u32) -> Vec<CpuSet> {
        let threads = threads(process).expect("list the threads");
        let affinity = |thread| sched_getaffinity(Some(thread)).expect("read the affinity");
        threads.into_iter().map(affinity).collect()
    }

    #[test]
    fn affinities_are_disjoint_until_drop() {
        // Use a separate thread to avoid changing the affinity of other tests.
        thread::spawn(|| {
            let original = sched_getaffinity(None).expect("read the affinity");
            let mut sleeper = Command::new("sleep").arg("60").spawn().expect("sleep");
            let other = sleeper.id();
            assert!(
                CpuIsolation::keep(other, original.count())
                    .expect("check the CPU count")
                    .is_none()
            );
            if let Some(apart) = CpuIsolation::keep(other, 1).expect("set the affinities") {
                let ours = sched_getaffinity(None).expect("read the affinity");
                assert_eq!(ours.count(), 1);
                for theirs in affinities(other) {
                    assert_eq!(theirs.count(), original.count() - 1);
                    assert!(
                        (0..CpuSet::MAX_CPU).all(|cpu| !(ours.is_set(cpu) && theirs.is_set(cpu)))
                    );
                }
                // The process now has a custom affinity.
                assert!(
                    CpuIsolation::keep(other, 1)
                        .expect("check the affinities")
                        .is_none()
                );
                drop(apart);
            }
            assert_eq!(
                sched_getaffinity(None).expect("read the affinity"),
                original
            );
            assert_eq!(affinities(other), [original]);
            sleeper.kill().expect("kill the child");
            sleeper.wait().expect("reap the child");
        })
        .join()
        .expect("no panic");
    }
}
