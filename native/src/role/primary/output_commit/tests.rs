use super::*;

fn in_flight(writes: Writes, last: bool) -> OutputCommit {
    let mut output = OutputCommit::new(Mode::Replicated, OutputBuffer::new(1 << 16));
    let awaited = Awaited {
        generation: 1,
        epoch: 1,
    };
    output.begin_transaction(awaited, Arc::new(writes), None, last, 0);
    output
}

/// With `flush=strict`, the output of any other epoch must also wait for the disks.
#[test]
fn only_an_epoch_without_disk_data_may_be_overlapped() {
    assert!(in_flight(Writes::new(1), false).may_overlap());
    assert!(!in_flight(Writes::new(1), true).may_overlap());
    let mut writes = Writes::new(1);
    writes.zero(0, 0..512, false);
    assert!(!in_flight(writes, false).may_overlap());
    let mut resynced = in_flight(Writes::new(1), false);
    resynced.peer_disks = PeerDisks::Awaited(1);
    assert!(!resynced.may_overlap());
}
