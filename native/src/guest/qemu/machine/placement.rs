//! Applies `<cputune>` to QEMU's threads. A thread that QEMU creates later inherits the settings of its creator.

use std::io;

use serde_json::Value;

use crate::guest::qemu::monitor::Monitor;
use crate::spec::{HostTuning, SchedulerPolicy, ThreadTuning};
use crate::support::report;
use crate::sys::affinity::{pin, set_scheduler, threads};

/// A failure is only logged. The nodes may have different CPUs, and that must not prevent a failover.
pub(crate) fn apply(tuning: &HostTuning, monitor: &mut Monitor, pid: u32) {
    let mut wanted = tuning.vcpus.iter().chain([&tuning.emulator]);
    if wanted.all(|thread| *thread == ThreadTuning::default()) {
        return;
    }
    let listed = monitor.execute("query-cpus-fast", &Value::Null);
    let found = listed
        .map_err(io::Error::other)
        .and_then(|listed| Ok((listed, threads(pid)?)));
    let (listed, threads) = match found {
        Ok(found) => found,
        Err(error) => return warn("QEMU's threads", &error),
    };
    let vcpus = listed.as_array().map_or(&[][..], Vec::as_slice);
    for thread in threads {
        let id = i64::from(thread.as_raw_nonzero().get());
        let (name, wanted) = match vcpus.iter().position(|vcpu| vcpu["thread-id"] == id) {
            Some(number) => (format!("vCPU {number}"), tuning.vcpus.get(number)),
            None => ("the emulator".to_owned(), Some(&tuning.emulator)),
        };
        let Some(ThreadTuning { cpus, scheduler }) = wanted else {
            continue;
        };
        let pinned = cpus.as_ref().map(|cpus| pin(thread, cpus));
        let scheduled = scheduler.map(|it| set_scheduler(thread, constant(it.policy), it.priority));
        for error in [pinned, scheduled]
            .into_iter()
            .flatten()
            .filter_map(Result::err)
        {
            warn(&name, &error);
        }
    }
}

fn constant(policy: SchedulerPolicy) -> libc::c_int {
    match policy {
        SchedulerPolicy::Batch => libc::SCHED_BATCH,
        SchedulerPolicy::Idle => libc::SCHED_IDLE,
        SchedulerPolicy::Fifo => libc::SCHED_FIFO,
        SchedulerPolicy::Rr => libc::SCHED_RR,
    }
}

fn warn(name: &str, error: &io::Error) {
    tracing::warn!(
        error = report::chain(error),
        "failed to apply <cputune> to {name}; check that this node has the listed CPUs and permits the scheduler"
    );
}
