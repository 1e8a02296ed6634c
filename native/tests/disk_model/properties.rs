//! Safety properties, and a reachability property that shows that the model is not vacuous.

use stateright::Property;

use super::state::{BLOCKS, Backend, Contents, Guest, State, Step, Write};
use super::{DiskMode, Disks};

pub const NOTHING_LOST: &str = "I6: the disk contains exactly the guest's writes";
pub const DURABLE: &str = "an externally visible flush survives a power failure";
pub const MARKED: &str = "a block that differs between replicas is dirty in at least one bitmap";

/// The backend contents overlaid with the buffered writes.
fn read(guest: &Guest, backend: Backend) -> Contents {
    let mut contents = backend.cached;
    let due = guest.due.iter().filter_map(|step| match step {
        Step::Write(write) => Some(write),
        _ => None,
    });
    let sealed = guest.in_flight.iter().flat_map(|sealed| &sealed.writes);
    for write in due.chain(sealed).chain(&guest.open) {
        if let Write::Block(block, number) = write {
            contents[*block] = *number;
        }
    }
    contents
}

pub fn properties() -> Vec<Property<Disks>> {
    vec![
        Property::always(NOTHING_LOST, |disks: &Disks, state: &State| {
            let reads = |guest: &Guest| read(guest, state.backends[disks.backend_of(guest.host)]);
            (state.guest.iter()).all(|guest| reads(guest) == guest.expected)
        }),
        Property::always(DURABLE, |_: &Disks, state: &State| {
            let has = |guest: &Guest| (0..BLOCKS).all(|at| guest.expected[at] >= state.seen[at]);
            state.guest.iter().all(has)
        }),
        Property::always(MARKED, |disks: &Disks, state: &State| {
            let [one, other] = state.backends;
            // Either the cached or the durable value can survive a power failure.
            let differs = |at: usize| {
                let ones = [one.cached[at], one.durable[at]];
                let others = [other.cached[at], other.durable[at]];
                ones.iter()
                    .any(|one| others.iter().any(|other| one != other))
            };
            let is_marked = |at: usize| state.bitmap.iter().any(|bitmap| bitmap.dirty[at]);
            disks.mode == DiskMode::Shared || (0..BLOCKS).all(|at| !differs(at) || is_marked(at))
        }),
        Property::sometimes(
            "a replica is promoted after an externally visible flush",
            |_: &Disks, state: &State| {
                state.was_promoted && state.guest.is_some() && state.seen != [0; BLOCKS]
            },
        ),
    ]
}
