//! Attracts and reads the inbound packets that reach the secondary.

use std::collections::BTreeSet;

use super::{Engine, Fatal, Ports};
use crate::limits::{MIRRORED_PACKET_MAX_BYTES, PACKETS_PER_TURN};

/// Makes the bridges flood the guest's frames to this host, because the primary is unresponsive.
pub fn flush_bridges<P: Ports>(engine: &Engine<P>) {
    let interfaces = engine.spec.machine.interfaces.iter();
    let bridges: BTreeSet<(&String, bool)> = interfaces
        .filter_map(|one| Some((one.bridge.as_ref()?, one.port.openvswitch.is_some())))
        .collect();
    for (bridge, is_openvswitch) in bridges {
        let outcome = if is_openvswitch {
            engine.ports.flush_openvswitch_fdb(bridge)
        } else {
            engine.ports.flush_bridge_fdb(bridge)
        };
        match outcome {
            Ok(()) => tracing::info!(
                bridge,
                "the primary is unresponsive; buffering inbound frames for the guest"
            ),
            Err(error) => tracing::warn!(
                bridge,
                %error,
                "the primary is unresponsive, but flushing the bridge's forwarding database failed; inbound frames are not buffered"
            ),
        }
    }
}

/// Passes the queued inbound frames to `handle`. A TAP error is fatal: a deleted device would make the event loop spin and
/// leave a promoted guest without a network.
pub fn read_inbound<P: Ports>(
    engine: &Engine<P>,
    mut handle: impl FnMut(&[u8]),
) -> Result<(), Fatal> {
    // Truncated frames are dropped.
    let mut frame = [0; MIRRORED_PACKET_MAX_BYTES];
    for _ in 0..PACKETS_PER_TURN {
        // Disable offloads, because the guest's capabilities are not known yet.
        match engine.egress.receive(&mut frame, &|_| 0) {
            Ok(Some(length)) if length < frame.len() => handle(&frame[..length]),
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) => return Err(Fatal::Tap(error)),
        }
    }
    Ok(())
}
