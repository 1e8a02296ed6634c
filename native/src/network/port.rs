//! The host side of one guest interface.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Instant;

use super::addresses::{AddressTable, SourceAddress};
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
    addresses: RefCell<AddressTable>,
}

impl Port {
    pub(super) fn open(interface: &Interface, cleanup: &mut Cleanup) -> io::Result<Self> {
        let tagged = interface.port.vlan.iter().flat_map(|vlan| &vlan.tagged);
        Ok(Self {
            attachment: Arc::new(Attachment::open(interface, cleanup)?),
            is_active: Cell::new(false),
            tagged_vlans: RefCell::new(tagged.copied().collect()),
            addresses: RefCell::default(),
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
        // A secondary does not know when the guest last used an address.
        self.addresses.borrow_mut().refresh(Instant::now());
        self.attachment.set_active(is_active)?;
        self.is_active.set(is_active);
        Ok(())
    }

    /// Writes one frame, with its header. QEMU's announcement is repeated on each tagged VLAN, and for each further address
    /// of the guest. These copies pass the port's filter like any frame of the guest.
    ///
    /// # Errors
    /// See [`Tap::send`].
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.tap().send(frame)?;
        self.observe(frame);
        if !announcement::is_announcement(frame) {
            return Ok(());
        }
        for &vlan in self.tagged_vlans.borrow().iter() {
            self.tap().send(&announcement::with_tag(frame, vlan))?;
        }
        let addresses = self.addresses().into_iter();
        let sender = announcement::source_of(frame).map(|source| source.mac);
        // The switches learn these addresses again, so the next promotion must announce them too.
        self.addresses.borrow_mut().refresh(Instant::now());
        (addresses.filter(|address| Some(address.mac) != sender))
            .try_for_each(|address| self.tap().send(&announcement::announce(address)))
    }

    /// Forgets the source address of a frame from the network. An announcement would take it away from its new owner.
    pub fn observe_inbound(&self, frame: &[u8]) {
        if let Some(source) = announcement::source_of(frame) {
            self.addresses
                .borrow_mut()
                .note_inbound(source, Instant::now());
        }
    }

    /// Learns the source address of a frame from the guest.
    pub fn observe(&self, frame: &[u8]) {
        if let Some(source) = announcement::source_of(frame) {
            self.learn(source);
        }
    }

    /// Whether the frame has one of the guest's source addresses.
    pub fn is_from_guest(&self, frame: &[u8]) -> bool {
        announcement::source_of(frame)
            .is_some_and(|source| self.addresses.borrow().contains(source))
    }

    /// The guest's source addresses.
    pub fn addresses(&self) -> Vec<SourceAddress> {
        self.addresses.borrow_mut().current(Instant::now())
    }

    /// Replaces those addresses.
    pub fn set_addresses(&self, addresses: impl Iterator<Item = SourceAddress>) {
        self.addresses.take();
        addresses.for_each(|address| self.learn(address));
    }

    /// Also learns the address's VLAN, unless the port's VLANs are configured.
    fn learn(&self, address: SourceAddress) {
        self.addresses.borrow_mut().learn(address, Instant::now());
        if let (None, Some(vlan)) = (&self.attachment.interface.port.vlan, address.vlan) {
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
