//! Buffers or forwards the inbound packets that reach the secondary.

use std::collections::BTreeSet;

use super::super::{Engine, Fatal, Ports};
use super::Secondary;
use crate::limits::{MIRRORED_PACKET_MAX_BYTES, PACKETS_PER_TURN};

impl<P: Ports> Secondary<P> {
    /// When the primary becomes unresponsive, makes the bridges flood the guest's frames to this host.
    pub(super) fn notice_silence(&mut self, engine: &Engine<P>) {
        if !self.replica.is_complete() || !self.ingress_buffer.start_if_due(engine.now()) {
            return;
        }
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

    /// Reads inbound frames and forwards, buffers or drops them. A TAP error is fatal: a deleted device would make the
    /// event loop spin and leave a promoted guest without a network.
    pub(super) fn read_inbound(&mut self, engine: &Engine<P>) -> Result<(), Fatal> {
        let is_forwarding = self.is_forwarding(engine.now());
        // Truncated frames are dropped.
        let mut frame = [0; MIRRORED_PACKET_MAX_BYTES];
        for _ in 0..PACKETS_PER_TURN {
            // Disable offloads, because the guest's capabilities are not known yet.
            match engine.egress.receive(&mut frame, &|_| 0) {
                Ok(Some(length)) if length < frame.len() && is_forwarding => {
                    self.forward(&frame[..length]);
                }
                Ok(Some(length)) if length < frame.len() => {
                    self.ingress_buffer.take(&frame[..length], engine.now());
                }
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(error) => return Err(Fatal::Tap(error)),
            }
        }
        if is_forwarding {
            self.serve_link(engine);
        }
        Ok(())
    }
}
