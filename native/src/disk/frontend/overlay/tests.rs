use std::time::Duration;
use std::{fs, thread};

use tempfile::NamedTempFile;

use super::*;
use crate::disk::writeback::pace::Pace;
use crate::disk::{Location, OtherHolders};
use crate::support::wake::Wake;

const BLOCK: usize = 4096;
const BYTES: u64 = 2 * BLOCK as u64;

/// An overlay on a disk of two blocks of ones.
fn overlay() -> (Overlay, NamedTempFile) {
    let file = NamedTempFile::new().expect("create a temporary file");
    fs::write(&file, [1; 2 * BLOCK]).expect("write");
    let store = Store::find(Location::Raw(file.path().into()), false).expect("find the backend");
    store.open(OtherHolders::Live).expect("open");
    let wake = Wake::new().expect("create an eventfd");
    let shared = Arc::new(Shared::new(vec![store], 1 << 20, wake));
    let overlay = Overlay::new(&shared);
    overlay.discard(Pace::default().limit());
    (overlay, file)
}

/// The first byte of each block.
fn contents(overlay: &Overlay) -> Result<[u8; 2], Failure> {
    let mut buffer = Buffer::new(2 * BLOCK);
    overlay.device(0, BYTES).read(0, &mut buffer)?;
    Ok([buffer[0], buffer[BLOCK]])
}

#[test]
fn changes_stay_in_memory_until_a_rollback_drops_them() {
    let (overlay, file) = overlay();
    let device = overlay.device(0, BYTES);
    device.write(0, vec![2; BLOCK].into()).expect("write");
    assert_eq!(contents(&overlay).expect("read"), [2, 1]);
    device.zero(BYTES / 2..BYTES, true).expect("zero");
    device.flush().expect("flush");
    assert_eq!(contents(&overlay).expect("read"), [2, 0]);
    assert_eq!(fs::read(&file).expect("read"), [1; 2 * BLOCK]);
    overlay.discard(Load::default());
    assert_eq!(contents(&overlay).expect("read"), [1, 1]);
}

#[test]
fn attached_changes_join_the_current_epoch_with_their_flush() {
    let (overlay, _file) = overlay();
    let device = overlay.device(0, BYTES);
    device.write(0, vec![2; BLOCK].into()).expect("write");
    device.flush().expect("flush");
    overlay.attach();
    overlay.discard(Load::default());
    assert_eq!(contents(&overlay).expect("read"), [2, 1]);
    let writes = overlay.shared.lock().complete_buffer().seal(1);
    assert_eq!(writes.bytes(), BLOCK as u64);
    assert!(writes.is_flushed());
}

#[test]
fn read_error_is_recorded() {
    let (overlay, _file) = overlay();
    assert_eq!(overlay.read_error(), None);
    overlay.shared.stores[0].close();
    contents(&overlay).expect_err("the store is closed");
    assert!(overlay.read_error().is_some());
}

#[test]
fn follower_of_a_failed_primary_cannot_queue_unlimited_flushes() {
    let (overlay, _file) = overlay();
    let flushes = || (overlay.lock().writes.as_ref()).map(|writes| writes.load().flushes);
    thread::scope(|scope| {
        scope.spawn(|| {
            let device = overlay.device(0, BYTES);
            for _ in 0..2 * FLUSHES_MIN {
                device.write(0, vec![2; BLOCK].into()).expect("write");
                device.flush().expect("flush");
            }
        });
        while flushes() < Some(FLUSHES_MIN) {
            thread::yield_now();
        }
        thread::sleep(Duration::from_millis(50));
        let queued = flushes();
        overlay.drain();
        assert_eq!(queued, Some(FLUSHES_MIN));
    });
}
