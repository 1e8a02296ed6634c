//! The transition function of the disk model.

mod backends;
mod failures;
mod properties;
mod resync;
mod state;

use stateright::{Model, Property};

use self::properties::properties;
pub use self::properties::{DURABLE, MARKED, NOTHING_LOST};
use self::state::{
    Action, BLOCKS, Contents, Guest, HOSTS, InFlight, Mode, Parts, Replica, State, Step, Write,
};

/// The safeguards against data loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The primary writes back only acknowledged epochs.
    SettleOnAck,
    /// The next checkpoint waits for write-back, because the replica keeps the writes of only one epoch.
    StoredBeforeNextEpoch,
    /// `Storage::take_over` replays the replica's writes.
    ReplayAtFailover,
    /// With `flush=strict`, packets wait for write-back on the primary.
    PacketsWaitForStores,
    /// With `flush=strict`, packets also wait for the secondary's disk replicas.
    PacketsWaitForCopies,
    /// The writes of a failed checkpoint join the next epoch.
    UnsealKeepsWrites,
    /// An unprotected guest's writes wait for older buffered writes.
    WritesWaitForOlder,
    /// A host sets the dirty bit before it writes a block.
    MarkBeforeWrite,
    /// The primary merges both dirty bitmaps before the peer clears its own.
    MergeBeforeResync,
    /// The primary flushes a block before it sends the block in a resync.
    FlushWhatIsRead,
    /// A block that was rewritten after the resync read it stays dirty.
    ConfirmSparesNewer,
    /// The disk replicas count as equal only after both have stored an epoch.
    AgreeWhenBothHaveIt,
    /// Replay never overwrites a block with older data.
    ReplaySkipsStored,
}

/// Where the guest's disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskMode {
    /// On shared storage.
    Shared,
    /// On each host.
    Replicated,
}

/// Model parameters. `missing` is the disabled guard.
#[derive(Debug, Clone, Copy)]
pub struct Disks {
    pub mode: DiskMode,
    pub missing: Option<Guard>,
    /// Maximum number of guest writes.
    pub writes_max: u8,
    /// Maximum number of power and link failures.
    pub failures_max: u8,
}

const fn other(host: usize) -> usize {
    1 - host
}

fn later(one: Contents, than: Contents) -> Contents {
    std::array::from_fn(|block| one[block].max(than[block]))
}

fn written(writes: &[Write]) -> Parts {
    std::array::from_fn(|block| {
        let is_it = |write: &Write| matches!(write, Write::Block(other, _) if *other == block);
        writes.iter().any(is_it)
    })
}

impl Disks {
    fn has_guard(self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn has_copies(self) -> bool {
        self.mode == DiskMode::Replicated
    }

    /// The backend that `host` writes to.
    fn backend_of(self, host: usize) -> usize {
        if self.has_copies() { host } else { 0 }
    }

    fn guest_writes(self, state: &mut State, block: usize) -> Option<()> {
        state.writes += 1;
        let number = state.writes;
        let guest = state.guest.as_mut()?;
        guest.expected[block] = number;
        if guest.mode == Mode::Held {
            let write = Write::Block(block, number);
            guest.open.push(write);
            if !self.has_guard(Guard::SettleOnAck) {
                state.backends[self.backend_of(guest.host)].write(write);
            }
            return Some(());
        }
        state.backends[self.backend_of(guest.host)].cached[block] = number;
        state.bitmap[guest.host].dirty[block] = true;
        if let Some(sending) = &mut guest.sending {
            sending.pending[block] = true;
        }
        Some(())
    }

    fn guest_reports_flush(self, state: &mut State) -> Option<()> {
        let guest = state.guest.as_mut()?;
        if guest.mode == Mode::Held {
            guest.open.push(Write::Flush);
            guest.reported_open = guest.expected;
        } else {
            state.backends[self.backend_of(guest.host)].write(Write::Flush);
            state.seen = later(guest.expected, state.seen);
        }
        Some(())
    }

    /// Ends the running epoch of a guest that is stopped.
    fn seal(state: &mut State, is_first: bool) -> Option<()> {
        let guest = state.guest.as_mut()?;
        guest.mode = Mode::Held;
        guest.reported_sealed = std::mem::take(&mut guest.reported_open);
        guest.peer_has_stored = false;
        guest.in_flight = Some(InFlight {
            writes: std::mem::take(&mut guest.open),
            expected: guest.expected,
            is_first,
            has_arrived: false,
        });
        Some(())
    }

    /// Sends the remaining dirty blocks, then the first checkpoint.
    fn first_checkpoint(self, state: &mut State) -> Option<()> {
        let sending = state.guest.as_ref()?.sending.clone();
        let pending = sending.map_or([false; BLOCKS], |sending| sending.pending);
        for block in (0..BLOCKS).filter(|block| pending[*block]) {
            self.send_part(state, block)?;
        }
        Self::seal(state, true)
    }

    /// The secondary receives the complete transaction and acknowledges it.
    fn take_transaction(self, state: &mut State) -> Option<()> {
        let guest = state.guest.as_mut()?;
        let host = other(guest.host);
        let in_flight = guest.in_flight.as_mut()?;
        in_flight.has_arrived = true;
        let (expected, writes) = (in_flight.expected, in_flight.writes.clone());
        if self.has_copies() {
            state.receiving.push_back(Step::BeginEpoch);
            state.receiving.extend(self.write_back(&writes));
            state.receiving.push_back(Step::Stored);
        }
        state.replica = Some(Replica {
            host,
            expected,
            writes,
        });
        Some(())
    }

    fn take_ack(self, state: &mut State) -> Option<()> {
        let guest = state.guest.as_mut()?;
        let in_flight = guest.in_flight.take()?;
        guest.sending = None;
        guest.due.extend(self.write_back(&in_flight.writes));
        guest.is_storing = true;
        if !self.has_guard(Guard::PacketsWaitForStores) {
            state.seen = later(state.seen, std::mem::take(&mut guest.reported_sealed));
        }
        Some(())
    }

    /// Merges a failed transaction back into the current epoch.
    fn unseal(self, guest: &mut Guest) {
        let Some(in_flight) = guest.in_flight.take() else {
            return;
        };
        if self.has_guard(Guard::UnsealKeepsWrites) {
            guest.open.splice(0..0, in_flight.writes);
        }
        guest.reported_open = later(
            guest.reported_open,
            std::mem::take(&mut guest.reported_sealed),
        );
    }

    fn lose_link(self, state: &mut State) -> Option<()> {
        let guest = state.guest.as_mut()?;
        guest.sending = None;
        match &guest.in_flight {
            // The secondary reports this epoch when it reconnects.
            Some(in_flight) if in_flight.has_arrived => {}
            Some(in_flight) if in_flight.is_first => self.go_solo(state)?,
            _ => self.unseal(guest),
        }
        Some(())
    }

    /// Gives up the replica and writes back all buffered writes.
    fn go_solo(self, state: &mut State) -> Option<()> {
        state.replica = None;
        let guest = state.guest.as_mut()?;
        guest.sending = None;
        // Stop waiting for the peer's disk replica.
        guest.peer_has_stored = false;
        self.unseal(guest);
        guest.mode = Mode::Through;
        let open = std::mem::take(&mut guest.open);
        guest.due.extend(self.write_back(&open));
        Some(())
    }

    /// Releases packets whose write-back has completed.
    fn release_stored(self, state: &mut State) {
        let Some(guest) = &mut state.guest else {
            return;
        };
        if !guest.due.is_empty() {
            return;
        }
        guest.takes_over = false;
        let is_solo = guest.mode == Mode::Through;
        let have_copies = guest.peer_has_stored || !self.has_copies();
        if guest.is_storing && (have_copies || !self.has_guard(Guard::AgreeWhenBothHaveIt)) {
            state.bitmap[guest.host].dirty = [false; BLOCKS];
        }
        if guest.is_storing
            && (have_copies || is_solo || !self.has_guard(Guard::PacketsWaitForCopies))
        {
            state.seen = later(state.seen, std::mem::take(&mut guest.reported_sealed));
        }
        guest.is_storing &= !(have_copies || is_solo);
        if is_solo {
            state.seen = later(state.seen, std::mem::take(&mut guest.reported_open));
        }
    }
}

impl Model for Disks {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::solo()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let may_fail = state.failures < self.failures_max;
        if may_fail {
            self.power_failures(state, actions);
        }
        if !state.receiving.is_empty() {
            actions.push(Action::StoreCopy);
        }
        match &state.guest {
            Some(guest) => self.actions_of(guest, state, may_fail, actions),
            None if state.replica.is_some() => {
                // Promotion waits for queued writes to the disk replica.
                if state.receiving.is_empty() {
                    actions.push(Action::PromoteHot);
                }
            }
            None => actions.extend(
                (0..HOSTS)
                    .filter(|host| state.may_boot[*host])
                    .map(|host| Action::Boot { host }),
            ),
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::GuestWrites { block } => self.guest_writes(&mut state, block)?,
            Action::GuestReportsFlush => self.guest_reports_flush(&mut state)?,
            Action::BeginInitialSync => self.begin_initial_sync(&mut state)?,
            Action::SendPart { block } => self.send_part(&mut state, block)?,
            Action::FirstCheckpoint => self.first_checkpoint(&mut state)?,
            Action::Checkpoint => Self::seal(&mut state, false)?,
            Action::TakeTransaction => self.take_transaction(&mut state)?,
            Action::TakeAck => self.take_ack(&mut state)?,
            Action::WriteBack => {
                let guest = state.guest.as_mut()?;
                let (host, step) = (guest.host, guest.due.pop_front()?);
                self.step(&mut state, host, step);
            }
            Action::StoreCopy => {
                let host = state.receiver()?;
                let step = state.receiving.pop_front()?;
                self.step(&mut state, host, step);
            }
            Action::LoseLink => {
                state.failures += 1;
                self.lose_link(&mut state)?;
            }
            Action::GoSolo => {
                state.failures += u8::from(state.replica.is_some());
                self.go_solo(&mut state)?;
            }
            Action::PowerFails { hosts, kept } => self.power_fails(&mut state, hosts, kept),
            Action::PromoteHot => self.promote_hot(&mut state)?,
            Action::Boot { host } => {
                state.may_boot = [false; HOSTS];
                let contents = state.backends[self.backend_of(host)].cached;
                state.guest = Some(Guest::on(host, contents));
            }
        }
        self.release_stored(&mut state);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties()
    }
}

impl Disks {
    fn actions_of(self, guest: &Guest, state: &State, may_fail: bool, actions: &mut Vec<Action>) {
        let is_solo = guest.mode == Mode::Through;
        let waits = is_solo && !guest.due.is_empty();
        if state.writes < self.writes_max && (!waits || !self.has_guard(Guard::WritesWaitForOlder))
        {
            actions.extend((0..BLOCKS).map(|block| Action::GuestWrites { block }));
        }
        let reported = later(
            later(guest.reported_open, guest.reported_sealed),
            state.seen,
        );
        if !waits && later(guest.expected, reported) != reported {
            actions.push(Action::GuestReportsFlush);
        }
        if !guest.due.is_empty() {
            actions.push(Action::WriteBack);
        }
        let has_no_replica = is_solo && !waits && state.replica.is_none();
        match &guest.sending {
            None if has_no_replica && self.has_copies() && state.receiving.is_empty() => {
                actions.push(Action::BeginInitialSync);
            }
            Some(sending) if is_solo => {
                let pending = (0..BLOCKS).filter(|block| sending.pending[*block]);
                actions.extend(pending.map(|block| Action::SendPart { block }));
            }
            _ => {}
        }
        if has_no_replica && (guest.sending.is_some() || !self.has_copies()) {
            actions.push(Action::FirstCheckpoint);
        }
        match &guest.in_flight {
            Some(in_flight) if in_flight.has_arrived => actions.push(Action::TakeAck),
            Some(_) => actions.push(Action::TakeTransaction),
            None => {
                let is_stored = !guest.is_storing || !self.has_guard(Guard::StoredBeforeNextEpoch);
                if !is_solo && state.replica.is_some() && is_stored && !guest.open.is_empty() {
                    actions.push(Action::Checkpoint);
                }
            }
        }
        if may_fail && (guest.sending.is_some() || guest.in_flight.is_some()) {
            actions.push(Action::LoseLink);
        }
        // Dropping an existing replica counts as a link failure.
        if !is_solo && (state.replica.is_none() || may_fail) {
            actions.push(Action::GoSolo);
        }
    }
}
