//! The host side of one guest interface.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use super::announcement;
use super::attachment::Attachment;
use super::cleanup::Cleanup;
use crate::limits::TRUNK_VLANS_MAX;
use crate::spec::Interface;
use crate::sys::interface::Tap;

/// A TAP or macvtap device with all its settings in place.
#[derive(Debug)]
pub struct Port {
    attachment: Arc<Attachment>,
    is_active: Cell<bool>,
    /// The VLANs on which the guest tags its own frames.
    tagged_vlans: RefCell<BTreeSet<u16>>,
}

impl Port {
    pub(super) fn open(interface: &Interface, cleanup: &mut Cleanup) -> io::Result<Self> {
        let tagged = interface.port.vlan.iter().flat_map(|vlan| &vlan.tagged);
        Ok(Self {
            attachment: Arc::new(Attachment::open(interface, cleanup)?),
            is_active: Cell::new(false),
            tagged_vlans: RefCell::new(tagged.copied().collect()),
        })
    }

    pub(super) fn attachment(&self) -> Arc<Attachment> {
        self.attachment.clone()
    }

    /// The device.
    pub fn tap(&self) -> &Tap {
        &self.attachment.tap
    }

    /// Claims the guest's addresses on this host, or gives them up. Repeating the current state costs nothing.
    ///
    /// A bridge learns addresses from frames, so its port stays up and the secondary can buffer inbound frames. A macvtap
    /// device that is up would take the frames of other guests on this host away from the primary.
    ///
    /// # Errors
    /// If the macvtap device cannot change its state.
    pub fn set_active(&self, is_active: bool) -> io::Result<()> {
        if self.is_active.get() == is_active {
            return Ok(());
        }
        self.attachment.set_active(is_active)?;
        self.is_active.set(is_active);
        Ok(())
    }

    /// Writes one frame, with its header. QEMU's announcement is repeated on each tagged VLAN.
    ///
    /// # Errors
    /// See [`Tap::send`].
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.tap().send(frame)?;
        self.observe(frame);
        if !announcement::is_announcement(frame) {
            return Ok(());
        }
        let vlans = self.tagged_vlans.borrow();
        (vlans.iter()).try_for_each(|&vlan| self.tap().send(&announcement::with_tag(frame, vlan)))
    }

    /// Learns the VLAN of a frame from the guest, unless the port's VLANs are configured.
    pub fn observe(&self, frame: &[u8]) {
        if let (None, Some(vlan)) = (
            &self.attachment.interface.port.vlan,
            announcement::vlan_of(frame),
        ) {
            let mut vlans = self.tagged_vlans.borrow_mut();
            if vlans.len() < TRUNK_VLANS_MAX {
                vlans.insert(vlan);
            }
        }
    }

    /// Frames with their headers that make the guest report its multicast groups on every VLAN.
    pub fn membership_queries(&self) -> Vec<Vec<u8>> {
        let (queries, vlans) = (
            announcement::membership_queries(),
            self.tagged_vlans.borrow(),
        );
        let tagged = (vlans.iter())
            .flat_map(|&vlan| (queries.iter()).map(move |one| announcement::with_tag(one, vlan)));
        queries.iter().cloned().chain(tagged).collect()
    }
}

impl AsFd for Port {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tap().as_fd()
    }
}
