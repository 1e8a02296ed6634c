//! Host settings from `<cputune>`, `<numatune>`, `<memoryBacking>` and `dumpCore`. The guest does not see them, so they may
//! differ between the nodes.

use serde::Deserialize;

/// The tuning of one VM.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostTuning {
    /// Indexed by vCPU number. A vCPU without an entry keeps the defaults.
    pub vcpus: Vec<ThreadTuning>,
    /// Applies to QEMU's other threads.
    pub emulator: ThreadTuning,
    /// The weight of the VM's cgroup, which the supervisor sets.
    pub cpu_shares: Option<u32>,
    /// Whether guest RAM is kept out of swap on the primary too.
    pub locks_memory: bool,
    /// Where guest RAM is allocated.
    pub numa: Option<NumaTuning>,
    /// Whether core dumps omit guest RAM.
    #[serde(default)]
    pub omits_ram_from_dumps: bool,
}

/// The placement of guest RAM on the host's NUMA nodes.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NumaTuning {
    /// How the kernel chooses among `nodes`.
    pub mode: NumaMode,
    /// The numbers of the NUMA nodes.
    pub nodes: Vec<u16>,
}

/// libvirt's names of the memory policies in mbind(2).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NumaMode {
    /// `MPOL_BIND`.
    Strict,
    /// `MPOL_PREFERRED`.
    Preferred,
    /// `MPOL_INTERLEAVE`.
    Interleave,
}

/// The tuning of one thread.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ThreadTuning {
    /// The host CPUs on which the thread may run.
    pub cpus: Option<Vec<u16>>,
    /// The scheduling policy.
    pub scheduler: Option<Scheduler>,
}

/// A scheduling policy with its priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scheduler {
    /// The policy.
    pub policy: SchedulerPolicy,
    /// 1 to 99 for a real-time policy, otherwise 0.
    pub priority: u8,
}

/// See sched(7).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SchedulerPolicy {
    /// `SCHED_BATCH`.
    Batch,
    /// `SCHED_IDLE`.
    Idle,
    /// `SCHED_FIFO`.
    Fifo,
    /// `SCHED_RR`.
    Rr,
}
