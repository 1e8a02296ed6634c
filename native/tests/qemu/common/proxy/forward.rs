//! Forwards one replication connection.

use std::io::{self, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use kemari_engine::link::Key;

use super::fault::{Fault, corrupt, wait_at_trap};
use super::frame::{
    ACK, BEGIN, COMMIT, END, END_ACK, Frame, HANDOVER, HANDOVER_ACK, HEADER_BYTES, HEARTBEAT,
    HELLO, OUTPUTS, SYNC_BEGIN,
};
use super::{End, Shared};
use crate::common::endpoint::{Endpoint, connect_from};

/// First byte of an unencrypted frame.
const FRAME_BYTE: u8 = b'K';
/// Read buffer size, large enough for complete TLS records.
const READ_BYTES: usize = 128 << 10;

/// Forwards both directions until either side disconnects.
pub(super) fn forward(
    primary: TcpStream,
    upstream: &str,
    key: Key,
    shared: &Shared,
) -> io::Result<()> {
    primary.set_nonblocking(false)?;
    let mut first = [0];
    primary.peek(&mut first)?;
    let key = (first[0] != FRAME_BYTE).then_some(key);
    // Preserve the primary's source address.
    let from = primary.peer_addr()?.ip();
    let secondary = connect_from(from, upstream.parse().expect("an address"))?;
    let secondary = Endpoint::connect(secondary, key.clone())?;
    let primary = Endpoint::accept(primary, key)?;
    // Both sockets must close on return. A shutdown alone does not wake a sender that is blocked on a full window.
    let sockets =
        [&primary, &secondary].map(|it| Arc::new(it.socket().try_clone().expect("a descriptor")));
    {
        let mut state = shared.lock();
        if state.closed || state.stop {
            return Ok(());
        }
        state.connections.extend(sockets.iter().map(Arc::downgrade));
    }
    let disconnect = || {
        let _ = primary.socket().shutdown(Shutdown::Both);
        let _ = secondary.socket().shutdown(Shutdown::Both);
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = forward_data(&primary, &secondary, shared);
            disconnect();
        });
        let _ = forward_replies(&secondary, &primary, shared);
        disconnect();
    });
    Ok(())
}

/// From the primary to the secondary.
fn forward_data(primary: &Endpoint, mut secondary: &Endpoint, shared: &Shared) -> io::Result<()> {
    let mut primary = BufReader::with_capacity(READ_BYTES, primary);
    // Frames that may still pass before the fault happens.
    let mut pending_fault: Option<(usize, Fault)> = None;
    let mut last_commit: Option<Vec<u8>> = None;
    let mut is_mute = false;
    loop {
        let mut frame = Frame::read(&mut primary)?;
        {
            let mut state = shared.lock();
            if let Some(version) = state.protocol_max.filter(|_| frame.kind == HELLO) {
                frame.limit_protocol(version);
            }
            is_mute |= frame.kind == END && state.withhold_end == Some(End::Told);
            if is_mute {
                state.withheld += 1;
                continue;
            }
        }
        shared.lock().forwarded.add(&frame);
        shared.wait_while_stalled();
        match frame.kind {
            SYNC_BEGIN => shared.lock().initial_syncs += 1,
            HEARTBEAT if !frame.is_prompt() => shared.lock().heartbeats += 1,
            OUTPUTS if frame.is_plain() => {
                let payload = &frame.bytes[HEADER_BYTES..];
                shared.lock().outputs.sent(frame.epoch, payload);
            }
            _ => {}
        }
        if frame.kind == BEGIN {
            pending_fault = wait_at_trap(shared, frame.epoch);
        }
        match &mut pending_fault {
            Some((frames, _)) if *frames > 0 && frame.kind != COMMIT => *frames -= 1,
            Some((_, fault)) => {
                let fault = *fault;
                pending_fault = None;
                let outcome = corrupt(
                    fault,
                    &frame,
                    &mut primary,
                    secondary,
                    last_commit.as_deref(),
                );
                shared.lock().corrupted += 1;
                outcome?;
                continue;
            }
            None => {}
        }
        secondary.write_all(&frame.bytes)?;
        match frame.kind {
            COMMIT => last_commit = Some(frame.bytes.clone()),
            HANDOVER => shared.lock().offered = true,
            _ => {}
        }
        let rate_limit = shared.lock().bytes_per_second;
        if let Some(rate_limit) = rate_limit {
            let bytes = u32::try_from(frame.bytes.len()).expect("a frame is small");
            thread::sleep(Duration::from_secs(1) * bytes / rate_limit);
        }
    }
}

/// From the secondary to the primary.
fn forward_replies(
    secondary: &Endpoint,
    mut primary: &Endpoint,
    shared: &Shared,
) -> io::Result<()> {
    let mut secondary = BufReader::with_capacity(READ_BYTES, secondary);
    let mut is_mute = false;
    loop {
        let frame = Frame::read(&mut secondary)?;
        shared.wait_while_stalled();
        // Hold the lock during the write, so that no ack passes after a test starts to withhold acks.
        let mut state = shared.lock();
        let withholds = |first| frame.epoch >= first;
        is_mute |= (frame.kind == ACK && state.withhold_acks.is_some_and(withholds))
            || (frame.kind == HANDOVER_ACK && state.withhold_handover_ack)
            || (frame.kind == END_ACK && state.withhold_end == Some(End::Acknowledged));
        if is_mute {
            state.withheld += 1;
            continue;
        }
        primary.write_all(&frame.bytes)?;
        match frame.kind {
            ACK => {
                (state.last_ack, state.acks) = (frame.epoch, state.acks + 1);
                state.outputs.acked(frame.epoch);
            }
            HEARTBEAT if !frame.is_prompt() => state.heartbeats += 1,
            _ => {}
        }
    }
}
