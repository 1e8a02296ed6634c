//! Forwards inbound packets after a switchover without role reversal. They still arrive here until the guest runs on the target.
//! The target closes the link when it is promoted. Errors only end the forwarding; the next role detects persistent ones.

use crate::limits::PACKETS_PER_TURN;
use crate::link::{Link, Transport};
use crate::role::primary::ingress::mirror;
use crate::role::primary::{Engine, Execution, OutputCommit, Peer, Ports};
use crate::wire::FrameKind;

/// Forwards the queued packets. No limit per epoch applies, because there are no more checkpoints. Returns false at the end.
pub fn forward<P: Ports>(
    engine: &Engine<P>,
    guest: &mut Execution<P>,
    output: &OutputCommit,
    peer: &mut Peer<P>,
    staged: &[u8],
) -> bool {
    if !peer.sender().is_some_and(is_link_quiet) {
        return false;
    }
    for _ in 0..PACKETS_PER_TURN {
        // Disable offloads, because oversized frames are not mirrored.
        match engine.egress.receive(&mut guest.packet, &|_| 0) {
            Ok(Some(length)) => mirror(guest, output, peer, length),
            Ok(None) => break,
            Err(_) => return false,
        };
    }
    peer.flush(staged);
    (peer.sender()).is_some_and(|link| link.keep_alive(engine.now()).is_ok())
}

/// Whether the link is still open and the target has sent only heartbeats.
fn is_link_quiet<T: Transport>(link: &mut Link<T>) -> bool {
    let filled = link.fill();
    while let Ok(Some(frame)) = link.reader.next() {
        if frame.header.kind != FrameKind::Heartbeat {
            return false;
        }
    }
    filled.is_ok()
}
