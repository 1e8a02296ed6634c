//! Rate limits. See tc-tbf(8), and the limit statement in nft(8).
//!
//! Outbound frames over the limit are dropped, as under libvirt. A queue would still emit them after a switchover, and the
//! switches would then learn the wrong host. Inbound frames wait in a queue where the port has one of its own. A macvtap
//! device has none in this direction, and Open vSwitch resets that of its ports.

use std::io;

use super::nftables::{Direction, Table};
use super::tool;
use crate::spec::{Interface, RateLimit};

/// The bucket must hold the largest frame that segmentation offload produces.
const BURST_MIN_BYTES: u64 = 66_000;
/// The kernel keeps the sizes of the bucket and the queue in 32 bits.
const BURST_MAX_BYTES: u64 = 1 << 30;
/// After the filter, so that dropped frames do not count.
const PRIORITY: i32 = 10;

/// Applies both limits, even if one of them fails.
pub(super) fn apply(interface: &Interface, table: &mut Table<'_>) -> io::Result<()> {
    let port = &interface.port;
    let has_queue = port.macvtap.is_none() && port.openvswitch.is_none();
    let inbound = port.inbound.map_or(Ok(()), |limit| {
        if has_queue {
            shape(&interface.tap, limit)
        } else {
            police(table, Direction::Inbound, limit)
        }
    });
    let outbound =
        (port.outbound).map_or(Ok(()), |limit| police(table, Direction::Outbound, limit));
    inbound.and(outbound)
}

fn shape(name: &str, limit: RateLimit) -> io::Result<()> {
    let rate = limit.average_bytes_per_s;
    let burst = bounded(limit.burst_bytes.unwrap_or(rate / 100));
    let peak = (limit.peak_bytes_per_s.filter(|&peak| peak > rate))
        .map_or_else(String::new, |peak| {
            format!("peakrate {peak}bps mtu {BURST_MIN_BYTES}")
        });
    // The queue holds a burst and 100 ms of traffic.
    let queue = burst + bounded(rate / 10);
    tool::run(&format!(
        "tc qdisc replace dev {name} root tbf rate {rate}bps burst {burst} limit {queue} {peak}"
    ))
    .map(drop)
}

fn police(table: &mut Table<'_>, direction: Direction, limit: RateLimit) -> io::Result<()> {
    let rate = limit.average_bytes_per_s;
    // The bucket of nftables always holds one second of traffic, and `burst` adds to that.
    let extra = bounded(limit.burst_bytes.unwrap_or(0))
        .saturating_sub(rate)
        .max(1);
    let rule = format!("limit rate over {rate} bytes/second burst {extra} bytes drop");
    table.add(&table.chain("limit", direction, PRIORITY, &[rule]))
}

fn bounded(bytes: u64) -> u64 {
    bytes.clamp(BURST_MIN_BYTES, BURST_MAX_BYTES)
}
