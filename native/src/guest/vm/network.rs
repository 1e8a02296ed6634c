//! Packet I/O with the guest.

use std::io;

use crate::guest::error::GuestError;

/// Receives one guest packet during a long operation. See [`Network::receive`].
pub type Receive<'a> = dyn Fn(&mut [u8]) -> io::Result<Option<usize>> + 'a;

/// The guest's interfaces, as one packet stream in the format of [`crate::support::interfaces`].
#[expect(clippy::missing_errors_doc, reason = "documented on `Vm`")]
pub trait Network {
    /// Takes one packet that the guest sent. Returns `None` if none is waiting.
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>>;

    /// Delivers a packet to the guest. If the queue is full, drops the packet and returns false.
    fn deliver(&self, packet: &[u8]) -> io::Result<bool>;

    /// Whether the receive queues have room for more packets.
    fn has_room(&self) -> bool {
        true
    }

    /// For each interface, an upper bound of the delivered bytes that the guest has not read. It includes the queue's overhead
    /// for each packet.
    fn unread_input_bytes(&self) -> Vec<u64> {
        Vec::new()
    }

    /// The receive offloads that the guest's driver accepts on an interface (`TUN_F_*` in `linux/if_tun.h`).
    fn offloads(&self, _interface: usize) -> u32 {
        0
    }

    /// Announces the guest's addresses to the network's switches.
    fn announce(&mut self) -> Result<(), GuestError>;
}
