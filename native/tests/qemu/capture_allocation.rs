//! The engine allocates no memory while a QEMU guest is paused. This covers QMP, output buffering, the dirty page scan,
//! staging, and encoding of pages that exceed the staging buffer. Without QEMU, `tests/capture_allocation.rs` covers
//! each tracker and `fuzz/src/primary` covers the primary's complete pause.

use std::fs;
use std::io;
use std::thread;
use std::time::Duration;

use crate::allocations::allocator_calls;
use crate::common::engine::spec;
use crate::common::guest::{emulated, track};
use crate::common::{eventually, in_guest_lab};
use kemari_engine::checkpoint::Staging;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, GuestEvent, Memory, Network, RunControl};
use kemari_engine::limits::{PACKET_MAX_BYTES, Sizes};
use kemari_engine::output_buffer::OutputBuffer;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::wire::{Outgoing, Progress, SendState};

/// Follows the primary's checkpoint sequence.
#[test]
fn checkpoint_pause_does_not_allocate() {
    in_guest_lab(|lab| {
        let mut spec = spec(lab, 1);
        let cmdline = spec["machine"]["cmdline"].as_str().expect("text");
        spec["machine"]["cmdline"] = format!("{cmdline} kemari.dirty=500").into();
        let (mut guest, spec) = emulated(lab, &spec);
        // The staging buffer holds only half of the pages that the workload writes.
        let sizes = Sizes {
            staging_pages: 256,
            initial_sync_chunk_pages: 64,
            ..Sizes::FULL
        };
        let mut staging = Staging::new(sizes).expect("staging");
        let mut link = (SendState::new(), Outgoing::new());
        let mut hold = OutputBuffer::new(spec.limits.hold_bytes);
        let mut packet = vec![0; PACKET_MAX_BYTES];
        let mut pages = PageSet::new(guest.pages());
        track(&mut guest);
        guest.resume().expect("boot");
        let console = &spec.machine.console_log;
        let (mut epoch, mut paused_by, mut outputs, mut small, mut large) = (0, 0, 0, 0, 0);
        eventually("the guest boots and sends packets", || {
            thread::sleep(Duration::from_millis(20));
            epoch += 1;
            pages.clear();
            let mut encoder = link.0.encoder(&mut link.1);
            encoder.reserve_pages(sizes.initial_sync_chunk_pages);
            let before = allocator_calls();
            guest.stop_and_save(AfterSave::Resume).expect("saved");
            while let Some(event) = guest.next_event() {
                paused_by += usize::from(matches!(event, GuestEvent::Stopped(_)));
            }
            while let Some(length) = guest.receive(&mut packet).expect("a packet") {
                hold.push(&packet[..length]);
            }
            outputs += hold.packets();
            hold.seal(epoch);
            guest
                .collect_dirty(&mut pages, &mut || ())
                .expect("collect");
            let from = send_excess(&mut guest, &mut staging, &pages, sizes, &mut link);
            let most = sizes.staging_pages;
            staging.copy(
                |runs, body| guest.capture_runs(runs, body),
                &pages,
                from,
                most,
            );
            let kind = if from > 0 { &mut large } else { &mut small };
            *kind += usize::from(!pages.is_empty());
            guest.end_capture().expect("release");
            let after = allocator_calls();
            assert_eq!(after, before, "epoch {epoch}, {} pages", pages.count());
            staging.read_device_state(&mut guest).expect("a state");
            guest.confirm_state().expect("confirm the device state");
            hold.unseal();
            let text = fs::read(console).unwrap_or_default();
            let is_up = String::from_utf8_lossy(&text).contains("READY");
            (is_up && epoch > 100 && outputs > 0 && small > 0 && large > 0).then_some(())
        });
        println!("{small} epochs could be staged, {large} could not");
        assert!(
            paused_by > 100,
            "QEMU reported only {paused_by} STOP events"
        );
    });
}

/// Encodes the pages that exceed the staging buffer, as the primary does, and discards the output. Returns the first
/// page that remains to be staged.
fn send_excess(
    guest: &mut Guest,
    staging: &mut Staging,
    pages: &PageSet,
    sizes: Sizes,
    (direction, outgoing): &mut (SendState, Outgoing),
) -> usize {
    let mut excess = pages.count().saturating_sub(sizes.staging_pages);
    let mut from = 0;
    while excess > 0
        && let Some(next) = staging.copy(
            |runs, body| guest.capture_runs(runs, body),
            pages,
            from,
            excess.min(sizes.initial_sync_chunk_pages),
        )
    {
        let (body, runs) = (staging.body(), staging.runs());
        let mut encoder = direction.encoder(outgoing);
        encoder.sync_pages(1, 1, body, runs);
        let written = outgoing.write_to(&mut io::sink(), body);
        assert_eq!(written.expect("write to the sink"), Progress::Done);
        excess -= runs.iter().map(|run| run.pages as usize).sum::<usize>();
        from = next;
    }
    from
}
