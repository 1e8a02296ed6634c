//! Without `PAGEMAP_SCAN`, the work in a pause must follow the guest's working set and not its RAM size.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use crate::common::engine::spec;
use crate::common::guest::{start, track};
use crate::common::{Lab, eventually, in_guest_lab, kvm};
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, Memory, RunControl};
use kemari_engine::limits::{DEVICE_STATE_MAX_BYTES, PAGE_BYTES};
use kemari_engine::support::page_set::PageSet;
use serde_json::json;

const CHECKPOINTS: usize = 100;
/// The checkpoints that define the working set. The tracker drops an unchanged page sooner.
const RECENT: usize = 40;
const EPOCH: Duration = Duration::from_millis(50);

struct TrackedGuest {
    guest: Guest,
    /// The pages that were dirty in the last [`RECENT`] checkpoints.
    working_set: PageSet,
    /// The pauses of those checkpoints, up to the release of QEMU.
    pauses: Vec<Duration>,
}

impl TrackedGuest {
    /// Boots a guest and leaves it paused.
    fn boot(lab: &Lab, node: u8, memory_mib: u64) -> Self {
        let mut spec = spec(lab, node);
        spec["machine"]["memory_mib"] = json!(memory_mib);
        let cmdline = spec["machine"]["cmdline"].as_str().expect("text");
        spec["machine"]["cmdline"] = json!(format!("{cmdline} kemari.dirty=200"));
        let accel = if kvm::is_required() {
            Accel::Kvm
        } else {
            Accel::Tcg
        };
        let (mut guest, spec) = start(lab, &spec, accel, Kind::Userfaultfd).expect("QEMU");
        guest.resume().expect("boot");
        eventually("the guest is up", || {
            let console = fs::read(&spec.machine.console_log).unwrap_or_default();
            (String::from_utf8_lossy(&console).contains("READY")).then_some(())
        });
        guest.pause().expect("pause");
        track(&mut guest);
        Self {
            working_set: PageSet::new(guest.pages()),
            guest,
            pauses: Vec::new(),
        }
    }

    /// Runs one epoch and takes its checkpoint. The guest stays paused, so that it does not disturb the other one.
    fn run_epoch(&mut self, is_recent: bool, buffer: &mut [u8]) {
        let guest = &mut self.guest;
        let mut dirty = PageSet::new(guest.pages());
        guest.resume().expect("resume");
        thread::sleep(EPOCH);
        let stopped_at = Instant::now();
        guest.stop_and_save(AfterSave::StayPaused).expect("save");
        (guest.collect_dirty(&mut dirty, &mut || ())).expect("collect");
        for page in dirty.runs().flatten() {
            guest.capture(page * PAGE_BYTES, &mut buffer[..PAGE_BYTES]);
        }
        let pause = stopped_at.elapsed();
        guest.end_capture().expect("release");
        guest.read_device_state(buffer).expect("a state");
        guest.confirm_state().expect("a complete state");
        if is_recent {
            self.working_set.union_with(&dirty);
            self.pauses.push(pause);
        }
    }
}

#[test]
fn only_the_working_set_is_examined() {
    in_guest_lab(|lab| {
        let mut guests =
            [(1, 128), (2, 1024)].map(|(node, mib)| TrackedGuest::boot(lab, node, mib));
        let mut buffer = vec![0; DEVICE_STATE_MAX_BYTES];
        for remaining in (0..CHECKPOINTS).rev() {
            for tracked in &mut guests {
                tracked.run_epoch(remaining < RECENT, &mut buffer);
            }
        }
        let [small, large] = guests.map(|mut tracked| {
            let counts = tracked.guest.tracker_counts().expect("page tables");
            let (pages, written) = (tracked.guest.pages(), tracked.working_set.count());
            let examined = counts.hot_pages + counts.compared_pages;
            println!("{pages} pages of RAM: {examined} examined, {written} recently dirty");
            assert!((1..=written).contains(&examined), "{counts:?}");
            assert!(written < pages / 2, "the load dirties too much RAM");
            tracked.pauses.sort_unstable();
            tracked.pauses[RECENT / 2]
        });
        let ratio = large.as_secs_f64() / small.as_secs_f64();
        println!("median pause: {large:?} with 1 GiB, {ratio:.2} times the {small:?} with 128 MiB");
    });
}
