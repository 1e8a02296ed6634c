//! The follower of compare mode: a second VM on the secondary, with its own RAM and a disk overlay. Nothing that it sends or
//! writes leaves it, except through [`Follower::receive`] and [`Follower::replace`].
//!
//! ```text
//!  stopped ─► restore* ─► request_load ─► poll ─► restore* ─► resume ─► request_stop ─► poll ─► stopped
//! ```

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;

use super::time::CapturedAt;
use crate::compare::Unmatched;
use crate::disk::Load;
use crate::guest::error::GuestError;
use crate::support::page_set::PageSet;

/// A follower that starts in the background. `V` is the VM that waits with the replica.
pub trait StartingFollower<V> {
    /// Returns the stopped follower or the reason why there is none. Returns `None` while the start is in progress.
    fn outcome(&mut self) -> Option<Result<Box<dyn Follower<V>>, Unmatched>>;
}

/// A real or simulated follower. Only [`Follower::stop`] and [`Follower::replace`] wait for it, so a hung follower does not delay
/// replication. It is unusable after any error.
#[expect(clippy::missing_errors_doc, reason = "documented on the trait")]
pub trait Follower<V> {
    /// Returns whether the last request is complete. Fails if the follower has exited, hangs, or has stopped by itself.
    fn poll(&mut self) -> Result<bool, GuestError>;

    /// Starts to stop the vCPUs and to complete their disk I/O.
    fn request_stop(&mut self) -> Result<(), GuestError>;

    /// Stops the follower and waits for that.
    fn stop(&mut self) -> Result<(), GuestError>;

    /// Discards the disk overlay, and starts to load a device state that matches the stopped follower's RAM. On resume, its clocks
    /// advance by the time since the capture. `disk_limit` is the most disk work in the primary's next epoch.
    fn request_load(
        &mut self,
        device_state: &[u8],
        captured: CapturedAt,
        disk_limit: Load,
    ) -> Result<(), GuestError>;

    /// Adds the pages that the stopped follower has changed since they were restored.
    fn collect_dirty(&mut self, pages: &mut PageSet) -> Result<(), GuestError>;

    /// Copies `pages` from the replica's RAM. The follower must be stopped.
    fn restore(&mut self, replica: &V, pages: Range<usize>);

    /// Returns whether the follower can read the replica's disks. If not, starts to open them.
    fn open_disks(&mut self, replica: &V) -> bool;

    /// Resumes the vCPUs.
    fn resume(&mut self) -> Result<(), GuestError>;

    /// See [`super::Network::receive`].
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>>;

    /// See [`super::Network::deliver`].
    fn deliver(&self, packet: &[u8]) -> io::Result<bool>;

    /// Becomes readable when [`Follower::poll`] or [`Follower::receive`] has something to report.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;

    /// Makes the stopped follower the guest in place of `replica`, whose disks must have been taken over. The overlay becomes
    /// the held writes of the current epoch.
    fn replace(self: Box<Self>, replica: &mut V) -> Result<(), GuestError>;
}
