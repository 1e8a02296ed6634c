//! Integration tests with QEMU. They share one binary so that the engine is linked only once.

#[path = "../common/allocations.rs"]
mod allocations;
mod common;

mod bounds;
mod buses;
mod capture_allocation;
mod convergence;
mod death;
mod debian;
mod devices;
mod disk_server;
mod disks;
mod encoding;
mod ended;
mod engine_start;
mod failover;
mod floor;
mod guest_agent;
mod interfaces;
mod kvm;
mod large;
mod link;
mod modes;
mod nvram;
mod output_commit;
mod proof;
mod refusals;
mod reset;
mod same_machine;
mod stores;
mod strays;
mod swap;
mod time;
mod torn_transactions;
mod trackers;
mod unsaved;
mod watchdog;
