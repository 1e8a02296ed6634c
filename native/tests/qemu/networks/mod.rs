//! Network attachments. `addresses` and `failover` run guests. The other modules write frames to ports, without a guest.
//! `host_vm` needs kernel features that not every test machine has.

mod addresses;
mod failover;
mod filters;
mod frames;
mod host_vm;
mod openvswitch;
mod ports;
mod repair;
mod trunk;
