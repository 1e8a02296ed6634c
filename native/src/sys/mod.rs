//! The only place with `unsafe` and ioctls: each file wraps one kernel interface in a safe type.

pub mod affinity;
pub mod block_device;
pub mod bridge;
pub mod clock_page;
pub mod core_dump;
pub mod descriptor;
pub mod durable_file;
pub mod file_lock;
pub mod helpers;
pub mod interface;
pub mod kvm;
pub mod link_events;
pub mod link_list;
mod macvtap;
pub mod memory;
pub mod memory_lock;
pub mod memory_policy;
pub mod namespace;
#[cfg(test)]
pub mod page_cache;
pub mod pagemap;
pub mod private_memory;
pub mod process;
pub mod send_queue;
pub mod smc;
pub mod starved;
pub mod tcp_info;
pub mod userfault;
pub mod wake_latency;
pub mod xen;
