use std::fs;

use tempfile::NamedTempFile;

use super::*;
use crate::disk::{Location, OtherHolders, Store};
use crate::support::wake::Wake;

const BLOCK: usize = 4096;

/// A chip of two blocks of ones, whose write buffer is always full.
fn chip() -> (Arc<Shared>, NamedTempFile) {
    let file = NamedTempFile::new().expect("create a temporary file");
    fs::write(&file, [1; 2 * BLOCK]).expect("write");
    let store = Store::find(Location::Raw(file.path().into()), false).expect("find the backend");
    store.open(OtherHolders::Live).expect("open");
    let shared = Shared::new(vec![store], 0, Wake::new().expect("create an eventfd"));
    let image = ChipImage::placeholder(2 * BLOCK as u64);
    shared.lock().chips.insert(0, image);
    load(&shared).expect("load");
    (Arc::new(shared), file)
}

fn write(shared: &Arc<Shared>, block: usize, byte: u8) -> Result<(), Failure> {
    let chip = Chip::new(shared, 0).expect("a chip");
    chip.write((block * BLOCK) as u64, vec![byte; BLOCK].into())
}

#[test]
fn held_writes_never_wait_and_are_merged() {
    let (shared, file) = chip();
    shared.lock().mode = Mode::Held;
    write(&shared, 0, 1).expect("a write that changes nothing");
    for byte in 2..200 {
        write(&shared, 1, byte).expect("write");
    }
    let writes = shared.lock().complete_buffer().seal(1);
    assert_eq!(writes.bytes(), BLOCK as u64);
    assert!(writes.is_flushed() && writes.charged() < 3 * BLOCK);
    assert_eq!(shared.lock().complete_buffer().charged_to_epoch(), 0);
    assert_eq!(fs::read(&file).expect("read"), [1; 2 * BLOCK]);
}

#[test]
fn a_failed_write_is_retried_with_the_next_one() {
    let (shared, file) = chip();
    shared.stores[0].close();
    write(&shared, 0, 2).expect_err("the store is closed");
    shared.stores[0].open(OtherHolders::Live).expect("open");
    load(&shared).expect("load");
    write(&shared, 1, 2).expect("write");
    assert_eq!(fs::read(&file).expect("read"), [2; 2 * BLOCK]);
}

#[test]
fn an_update_learns_whether_the_previous_one_is_pending() {
    let (shared, file) = chip();
    let update = |byte, expected| {
        let decide = |_: &[u8], is_pending| {
            assert_eq!(is_pending, expected);
            Some((0, vec![byte; 2 * BLOCK]))
        };
        let chip = Chip::new(&shared, 0).expect("a chip");
        chip.update(decide).expect("update");
    };
    update(2, false);
    shared.lock().mode = Mode::Held;
    update(3, false);
    update(4, true);
    assert!(shared.lock().complete_buffer().seal(1).is_flushed());
    update(5, false);
    assert_eq!(fs::read(&file).expect("read"), [2; 2 * BLOCK]);
}
