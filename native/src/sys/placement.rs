//! CPU affinity; see `sched_setaffinity(2)`.

use std::io;

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

/// With more CPUs than this, the scheduler nearly always finds an idle one without pinning.
const FEW: u32 = 4;

/// Keeps the calling thread and another process on disjoint CPUs until dropped.
#[derive(Debug)]
pub struct Apart {
    process: u32,
    /// The original affinity of both.
    usual: CpuSet,
    /// The temporary affinity of the other process.
    theirs: CpuSet,
}

impl Apart {
    /// Pins the calling thread to its current CPU and excludes `process` from that CPU. Returns `None` if fewer than `busy`
    /// CPUs would remain, if the host has many CPUs, or if the threads already have a custom affinity.
    ///
    /// # Errors
    /// The kernel's error. The original affinities are restored.
    pub fn keep(process: u32, busy: u32) -> io::Result<Option<Self>> {
        let usual = sched_getaffinity(None)?;
        let ours = sched_getcpu();
        let count = usual.count();
        if count > FEW || busy >= count || !usual.is_set(ours) {
            return Ok(None);
        }
        for thread in threads(process)? {
            if sched_getaffinity(Some(thread))? != usual {
                return Ok(None);
            }
        }
        let (mut alone, mut theirs) = (CpuSet::new(), usual);
        alone.set(ours);
        theirs.unset(ours);
        let apart = Self {
            process,
            usual,
            theirs,
        };
        // If a call fails, `Drop` undoes the earlier ones.
        sched_setaffinity(None, &alone)?;
        for thread in threads(process)? {
            sched_setaffinity(Some(thread), &theirs)?;
        }
        Ok(Some(apart))
    }
}

impl Drop for Apart {
    fn drop(&mut self) {
        // Ignore errors: a thread or the process may have exited.
        let _ = sched_setaffinity(None, &self.usual);
        for thread in threads(self.process).unwrap_or_default() {
            if sched_getaffinity(Some(thread)).is_ok_and(|where_| where_ == self.theirs) {
                let _ = sched_setaffinity(Some(thread), &self.usual);
            }
        }
    }
}

fn threads(process: u32) -> io::Result<Vec<Pid>> {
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

    fn places(process: u32) -> Vec<CpuSet> {
        let threads = threads(process).expect("list the threads");
        let place = |thread| sched_getaffinity(Some(thread)).expect("read the affinity");
        threads.into_iter().map(place).collect()
    }

    #[test]
    fn affinities_are_disjoint_until_drop() {
        // Use a separate thread to avoid changing the affinity of other tests.
        thread::spawn(|| {
            let usual = sched_getaffinity(None).expect("read the affinity");
            let mut sleeper = Command::new("sleep").arg("60").spawn().expect("sleep");
            let other = sleeper.id();
            assert!(
                Apart::keep(other, usual.count())
                    .expect("check the CPU count")
                    .is_none()
            );
            if let Some(apart) = Apart::keep(other, 1).expect("set the affinities") {
                let ours = sched_getaffinity(None).expect("read the affinity");
                assert_eq!(ours.count(), 1);
                for theirs in places(other) {
                    assert_eq!(theirs.count(), usual.count() - 1);
                    assert!(
                        (0..CpuSet::MAX_CPU).all(|cpu| !(ours.is_set(cpu) && theirs.is_set(cpu)))
                    );
                }
                // The process now has a custom affinity.
                assert!(
                    Apart::keep(other, 1)
                        .expect("check the affinities")
                        .is_none()
                );
                drop(apart);
            }
            assert_eq!(sched_getaffinity(None).expect("read the affinity"), usual);
            assert_eq!(places(other), [usual]);
            sleeper.kill().expect("kill the child");
            sleeper.wait().expect("reap the child");
        })
        .join()
        .expect("no panic");
    }
}
