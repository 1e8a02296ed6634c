//! The host's services for one role: the disk server, CPU tuning and the return of unused memory.

use std::time::Instant;

use super::cpu_latency::CpuLatency;
use super::hypervisor::HostedVm;
use super::quiet::{QuietDetector, cpu_time};
use crate::disk::{DiskServer, ServedRole, free_unused_buffers};
use crate::role::RoleServices;
use crate::spec::Spec;
use crate::sys::affinity::CpuIsolation;
use crate::sys::helpers;
use crate::sys::private_memory::trim_heap;

/// The threads of a pause contend for the locks of QEMU's address space.
const HELPERS_MAX: usize = 3;

/// Ends the services when it is dropped.
pub struct HostServices {
    disk_server: Option<DiskServer>,
    /// Only a primary separates its CPUs.
    is_primary: bool,
    isolation: Option<CpuIsolation>,
    latency: CpuLatency,
    quiet: QuietDetector,
}

impl HostServices {
    pub(super) fn start(spec: &Spec, guest: &impl HostedVm, role: ServedRole) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        helpers::allow((cpus - 1).min(HELPERS_MAX));
        Self {
            latency: CpuLatency::new(spec.limits.wake_latency_us, Instant::now()),
            is_primary: matches!(role, ServedRole::Primary),
            isolation: None,
            quiet: QuietDetector::new(Instant::now(), cpu_time()),
            disk_server: guest.disks().start_server(&spec.runtime_dir, role),
        }
    }
}

impl<G: HostedVm> RoleServices<G> for HostServices {
    fn tune_cpus(&mut self, spec: &Spec, guest: &G, commits: u64) {
        let now = Instant::now();
        self.latency.set_max(spec.limits.wake_latency_us, now);
        match self.latency.sample(commits, now) {
            Some(true) if self.is_primary => self.isolation = separate_cpus(spec, guest),
            Some(_) => self.isolation = None,
            None => {}
        }
    }

    fn release_memory_if_quiet(&mut self, release_buffers: impl FnOnce()) {
        if self.quiet.has_ended(Instant::now(), cpu_time) {
            release_buffers();
            free_unused_buffers();
            trim_heap();
        }
    }

    fn serve_open_request(&self, guest: &G, is_complete: bool) {
        if (self.disk_server.as_ref()).is_some_and(DiskServer::take_open_request) && is_complete {
            guest.disks().open_replicas();
        }
    }
}

/// Keeps QEMU and this thread on separate CPUs, because both work on a checkpoint in parallel. With few CPUs, the
/// scheduler queues a woken thread behind its waker even if another CPU is idle.
fn separate_cpus(spec: &Spec, guest: &impl HostedVm) -> Option<CpuIsolation> {
    let apart = CpuIsolation::keep(guest.pid(), u32::from(spec.machine.vcpus));
    tracing::debug!(?apart, "CPU placement");
    apart.unwrap_or_else(|error| {
        tracing::info!(%error, "failed to place QEMU and the engine on separate CPUs");
        None
    })
}
