//! A model of the output that survives a failover. Transactions are atomic here, which the main model justifies.
//!
//! A checkpoint may omit any TCP data. The guest keeps that data until the client has acknowledged it, and a running guest
//! retransmits what it keeps. The guest keeps no other packet.

use std::collections::VecDeque;

use stateright::{Checker, Model, Property};

use crate::search::{assert_violated, search};

const DELIVERED: &str =
    "each packet of the promoted checkpoint is released, replayed or retransmitted";
const ONLY_DATA: &str = "only TCP data waits for a retransmission";
const COVERED: &str = "I1: the promoted guest has produced all released output";
const RETRANSMITTED: &str = "a promoted guest retransmits omitted data";

const PACKETS: u8 = 3;
const EPOCHS: u8 = 3;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// `without_bulk_data` omits only TCP data.
    OmitOnlyData,
    /// `Checkpoints::encode_state` omits nothing for a halted guest.
    FinalEpochIsWhole,
    /// `OutputCommit` buffers the omitted packets too.
    OmittedWaitsForAck,
}

/// A set of packets, with one bit for each.
type Packets = u8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Guest {
    sent: Packets,
    /// The packets that are TCP data.
    data: Packets,
    /// The data that the client has not acknowledged.
    kept: Packets,
    is_off: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Checkpoint {
    guest: Guest,
    outputs: Packets,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
struct State {
    guest: Guest,
    epochs: u8,
    /// For each checkpoint without an ack, all packets up to its capture.
    unacked: VecDeque<Packets>,
    /// The last of those checkpoints, which the secondary has not received.
    link: VecDeque<Checkpoint>,
    replica: Option<Checkpoint>,
    /// The packets that the client has.
    received: Packets,
    is_promoted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Send { is_data: bool },
    ClientAcks,
    PowerOff,
    Checkpoint { omitted: Packets },
    Deliver,
    TakeAck,
    LoseLink,
    Promote,
}

struct Output {
    missing: Option<Guard>,
}

impl Output {
    fn omissible(&self, state: &State) -> Packets {
        let buffered = state.guest.sent & !state.received;
        match self.missing {
            _ if state.guest.is_off && self.missing != Some(Guard::FinalEpochIsWhole) => 0,
            Some(Guard::OmitOnlyData) => buffered,
            _ => buffered & state.guest.data,
        }
    }
}

impl State {
    /// The promoted guest, and the packets of its history that the client lacks after the replay.
    fn missing(&self) -> Option<(Guest, Packets)> {
        let Checkpoint { guest, .. } = self.replica.filter(|_| self.is_promoted)?;
        Some((guest, guest.sent & !self.received))
    }
}

impl Model for Output {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.is_promoted {
            return;
        }
        if !state.guest.is_off {
            actions.extend([Action::ClientAcks, Action::PowerOff]);
            if state.guest.sent.count_ones() < PACKETS.into() {
                actions.extend([false, true].map(|is_data| Action::Send { is_data }));
            }
        }
        if state.epochs < EPOCHS && state.unacked.len() < 2 {
            let subsets = (0..1 << PACKETS).filter(|set| set & !self.omissible(state) == 0);
            actions.extend(subsets.map(|omitted| Action::Checkpoint { omitted }));
        }
        if state.unacked.len() > state.link.len() {
            actions.push(Action::TakeAck);
        }
        actions.extend([Action::Deliver, Action::LoseLink, Action::Promote]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        let guest = &mut state.guest;
        match action {
            Action::Send { is_data } => {
                let packet = guest.sent + 1;
                guest.sent |= packet;
                if is_data {
                    (guest.data, guest.kept) = (guest.data | packet, guest.kept | packet);
                }
            }
            Action::ClientAcks => guest.kept &= !state.received,
            Action::PowerOff => guest.is_off = true,
            Action::Checkpoint { omitted } => {
                let (guest, outputs) = (*guest, guest.sent & !state.received & !omitted);
                state.epochs += 1;
                state.unacked.push_back(guest.sent);
                state.link.push_back(Checkpoint { guest, outputs });
                if self.missing == Some(Guard::OmittedWaitsForAck) {
                    state.received |= omitted;
                }
            }
            Action::Deliver => state.replica = Some(state.link.pop_front()?),
            Action::TakeAck => state.received |= state.unacked.pop_front()?,
            Action::LoseLink => (state.unacked, state.link) = Default::default(),
            Action::Promote => {
                state.received |= state.replica?.outputs;
                state.is_promoted = true;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(DELIVERED, |_, state: &State| {
                state.missing().is_none_or(|(guest, missing)| {
                    missing == 0 || (!guest.is_off && missing & !guest.kept == 0)
                })
            }),
            Property::always(ONLY_DATA, |_, state: &State| {
                (state.missing()).is_none_or(|(guest, missing)| missing & !guest.data == 0)
            }),
            Property::always(COVERED, |_, state: &State| {
                (state.missing()).is_none_or(|(guest, _)| state.received & !guest.sent == 0)
            }),
            Property::sometimes(RETRANSMITTED, |_, state: &State| {
                state.missing().is_some_and(|(_, missing)| missing != 0)
            }),
        ]
    }
}

#[test]
fn no_output_is_lost_in_any_order_of_events() {
    search(Output { missing: None }, None).assert_properties();
}

#[test]
fn every_guard_of_omitted_output_is_needed() {
    for (guard, property) in [
        (Guard::OmitOnlyData, DELIVERED),
        (Guard::FinalEpochIsWhole, DELIVERED),
        (Guard::OmittedWaitsForAck, COVERED),
    ] {
        let missing = Some(guard);
        assert_violated(guard, Output { missing }, property);
    }
}
