//! The only path from the guest to the network. Every release of output requires a permit.

mod egress;
mod guest_agent;
mod host_device;
mod permit;

pub use egress::{Device, Egress};
pub use guest_agent::AgentServer;
pub use host_device::HostDevice;
pub use permit::{Acked, Awaited, Matched, PeerOutdated, Promoted, Solo};
