//! Shared memory between the engine and the preload library.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::vcpu::{VCPUS, Vcpu};

/// Size of the shared mapping, which starts with a [`Page`]. Only the parts in use take memory.
pub const PAGE_BYTES: usize = size_of::<Page>().next_multiple_of(4096);

/// Maximum number of network interfaces per guest.
pub const INTERFACES: usize = 8;

/// Size of the offload header before each Ethernet frame between QEMU and the engine (`struct virtio_net_hdr` in
/// `linux/virtio_net.h`).
pub const HEADER_BYTES: usize = 10;

/// The shared state, initially zero. Only one of the two processes writes each field. Times are this host's `CLOCK_MONOTONIC` in nanoseconds.
#[derive(Debug)]
#[repr(C)]
pub struct Page {
    catch_up_max_ns: AtomicU64,
    initial_stop_ns: AtomicU64,
    stopped_since_ns: AtomicU64,
    paused_ns: AtomicU64,
    lost_ns: AtomicU64,
    resume_lag_ns: AtomicU64,
    resumed_vcpus: AtomicU32,
    offloads: [AtomicU32; INTERFACES],
    cached_vcpus: AtomicU32,
    vcpus_held: AtomicU32,
    reloads: AtomicU64,
    started_reloads: AtomicU64,
    internal_errors: AtomicU64,
    created_vcpus: AtomicU32,
    synic_pages: AtomicU32,
    loading_records: AtomicU32,
    vcpus: [Vcpu; VCPUS],
}

impl Page {
    /// Sets the maximum clock advance per resume. The engine calls this before it starts QEMU.
    pub fn set_catch_up_max_ns(&self, ns: u64) {
        self.catch_up_max_ns.store(ns, Ordering::Release);
    }

    /// Returns the maximum clock advance per resume.
    pub fn catch_up_max_ns(&self) -> u64 {
        self.catch_up_max_ns.load(Ordering::Acquire)
    }

    /// Sets the time at which the guest's clocks stopped. The engine calls this before the guest first runs in this QEMU.
    pub fn set_initial_stop_ns(&self, ns: u64) {
        self.initial_stop_ns.store(ns.max(1), Ordering::Release);
    }

    /// Returns the value from [`Page::set_initial_stop_ns`], or `None` if it is unset.
    pub fn initial_stop_ns(&self) -> Option<u64> {
        Some(self.initial_stop_ns.load(Ordering::Acquire)).filter(|&ns| ns != 0)
    }

    /// Records that QEMU is about to load another state, which stopped at [`Page::initial_stop_ns`].
    pub fn note_reload(&self) {
        self.reloads.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the number of calls of [`Page::note_reload`].
    pub fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    /// Whether the guest has not run since [`Page::note_reload`].
    pub fn is_reloading(&self) -> bool {
        self.started_reloads.load(Ordering::Acquire) != self.reloads()
    }

    /// Records that the guest stopped at `ns`. Called in QEMU.
    pub fn note_stop(&self, ns: u64) {
        self.stopped_since_ns.store(ns.max(1), Ordering::Release);
    }

    /// Records a resume after a pause of `paused_ns`, of which the guest's clocks lose `lost_ns`. Called in QEMU.
    pub fn note_start(&self, paused_ns: u64, lost_ns: u64) {
        self.resume_lag_ns.store(0, Ordering::Release);
        self.resumed_vcpus.store(0, Ordering::Release);
        self.stopped_since_ns.store(0, Ordering::Release);
        (self.started_reloads).store(self.reloads(), Ordering::Release);
        self.paused_ns.fetch_add(paused_ns, Ordering::AcqRel);
        self.lost_ns.fetch_add(lost_ns, Ordering::AcqRel);
    }

    /// Records that a vCPU enters KVM `lag_ns` after [`Page::note_start`]. The pause lasts until the last one does. Called in
    /// QEMU.
    pub fn note_vcpu_resumed(&self, lag_ns: u64) {
        let counted_ns = self.resume_lag_ns.fetch_max(lag_ns, Ordering::AcqRel);
        (self.paused_ns).fetch_add(lag_ns.saturating_sub(counted_ns), Ordering::AcqRel);
        self.resumed_vcpus.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the longest lag of a vCPU since the last [`Page::note_start`].
    pub fn resume_lag_ns(&self) -> u64 {
        self.resume_lag_ns.load(Ordering::Acquire)
    }

    /// Whether every vCPU has entered KVM since the last stop. That is always true under TCG.
    pub fn have_vcpus_resumed(&self) -> bool {
        let resumed = match self.stopped_since_ns() {
            Some(_) => 0,
            None => self.resumed_vcpus.load(Ordering::Acquire),
        };
        resumed as usize >= self.vcpus().len()
    }

    /// Returns the start of the current pause, or `None` if the guest is running.
    pub fn stopped_since_ns(&self) -> Option<u64> {
        Some(self.stopped_since_ns.load(Ordering::Acquire)).filter(|&ns| ns != 0)
    }

    /// Returns the total duration of the completed pauses in this QEMU.
    pub fn paused_ns(&self) -> u64 {
        self.paused_ns.load(Ordering::Acquire)
    }

    /// Returns the total time that the guest's clocks have lost in this QEMU.
    pub fn lost_ns(&self) -> u64 {
        self.lost_ns.load(Ordering::Acquire)
    }

    /// Records the receive offloads of a guest interface as `TUNSETOFFLOAD` flags (`linux/if_tun.h`). Called in QEMU.
    pub fn set_offloads(&self, interface: usize, offloads: u32) {
        self.offloads[interface].store(offloads, Ordering::Release);
    }

    /// Returns the flags from [`Page::set_offloads`].
    pub fn offloads(&self, interface: usize) -> u32 {
        self.offloads[interface].load(Ordering::Acquire)
    }

    /// Records that QEMU has read the registers of one vCPU from KVM, or has written them back. Called in QEMU.
    pub fn note_vcpu_cached(&self, is_cached: bool) {
        if is_cached {
            self.cached_vcpus.fetch_add(1, Ordering::AcqRel);
        } else {
            self.cached_vcpus.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Whether a save would repeat the earlier state of a vCPU instead of reading it from KVM.
    pub fn has_cached_vcpus(&self) -> bool {
        self.cached_vcpus.load(Ordering::Acquire) != 0
    }

    /// Sets whether KVM must return to QEMU without running guest code. The engine calls this while the guest is stopped.
    pub fn hold_vcpus(&self, are_held: bool) {
        self.vcpus_held
            .store(u32::from(are_held), Ordering::Release);
    }

    /// Returns the value from [`Page::hold_vcpus`].
    pub fn are_vcpus_held(&self) -> bool {
        self.vcpus_held.load(Ordering::Acquire) != 0
    }

    /// Records that KVM has failed to run a vCPU. Called in QEMU.
    pub fn note_internal_error(&self) {
        self.internal_errors.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the number of calls of [`Page::note_internal_error`].
    pub fn internal_errors(&self) -> u64 {
        self.internal_errors.load(Ordering::Acquire)
    }

    /// Returns the state of the next vCPU that KVM creates. Called in QEMU.
    pub fn add_vcpu(&self) -> Option<&Vcpu> {
        (self.vcpus).get(self.created_vcpus.fetch_add(1, Ordering::AcqRel) as usize)
    }

    /// Returns the vCPUs from [`Page::add_vcpu`].
    pub fn vcpus(&self) -> &[Vcpu] {
        &self.vcpus[..VCPUS.min(self.created_vcpus.load(Ordering::Acquire) as usize)]
    }

    /// Records that the library has found a page of a synthetic interrupt controller. Called in QEMU.
    pub fn note_synic_page(&self) {
        self.synic_pages.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the number of calls of [`Page::note_synic_page`].
    pub fn synic_pages(&self) -> usize {
        self.synic_pages.load(Ordering::Acquire) as usize
    }

    /// Sets whether the library must restore [`Vcpu::loaded`] when QEMU replaces the state of a vCPU.
    pub fn set_loading_records(&self, is_loading: bool) {
        (self.loading_records).store(u32::from(is_loading), Ordering::Release);
    }

    /// Returns the value from [`Page::set_loading_records`].
    pub fn is_loading_records(&self) -> bool {
        self.loading_records.load(Ordering::Acquire) != 0
    }
}
