//! Integration tests with QEMU. They share one binary so that the engine is linked only once.

#[path = "../common/allocations.rs"]
mod allocations;
mod common;

mod aborted_save;
mod buses;
mod capture_allocation;
mod confinement;
mod convergence;
mod debian;
mod devices;
mod disk_server;
mod disks;
mod encoding;
mod engine_start;
mod epoch_limits;
mod failover;
mod fencing_confirmation;
mod floor;
mod guest_agent;
mod host_cpu;
mod host_network;
mod idle;
mod ingress_buffer;
mod interfaces;
mod kvm;
mod kvm_guest;
mod kvm_internal_error;
mod kvm_swap;
mod large;
mod link;
mod modes;
mod nvram;
mod output_commit;
mod power_off;
mod qemu_exit;
mod refusals;
mod reset;
mod role_reversal;
mod same_machine;
mod storage_backends;
mod suspend;
mod time;
mod torn_transactions;
mod trackers;
mod watchdog;
