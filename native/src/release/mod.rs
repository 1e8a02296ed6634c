//! The only path from the guest to the network. Every release of output requires a permit.

mod guest_agent;
mod host_device;
mod outlet;
mod permit;

pub use guest_agent::AgentServer;
pub use host_device::HostDevice;
pub use outlet::{Device, Outlet};
pub use permit::{Acked, Awaited, PeerOutdated, Promoted, Solo};
