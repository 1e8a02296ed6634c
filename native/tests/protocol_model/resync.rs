//! The resync: the primary enters solo mode once, and the secondary keeps the RAM of its outdated replica as a base.

use super::state::{Action, Mode, PAGES, Primary, ReplicaState, Secondary, State};
use super::{Guard, Protocol, release};

impl Protocol {
    pub(super) fn outages(&self, state: &State, actions: &mut Vec<Action>) {
        let (Some(primary), secondary) = (&state.primary, &state.secondary) else {
            return;
        };
        if !self.resyncs || primary.link.is_some() {
            return;
        }
        let is_outdatable = secondary.state == ReplicaState::InSync && secondary.link.is_none();
        if primary.mode == Mode::Guarded && is_outdatable && !state.has_had_outage {
            actions.push(Action::EnterSolo);
        }
        if primary.base.is_some() {
            actions.push(Action::TrackerFails);
        }
        if secondary.base.is_some() && secondary.link.is_none() {
            actions.push(Action::RestartQemu);
        }
    }

    pub(super) fn take_outage_step(state: &mut State, action: Action) -> Option<()> {
        let (primary, secondary) = (state.primary.as_mut()?, &mut state.secondary);
        match action {
            // The cluster models check that the replica is outdated first.
            Action::EnterSolo => {
                state.has_had_outage = true;
                (secondary.state, secondary.base) = (ReplicaState::Empty, Some(secondary.epoch));
                primary.base = std::mem::take(&mut primary.replica_holder).then_some(primary.epoch);
                (primary.mode, primary.epoch) = (Mode::Solo, 0);
                release(&mut state.seen, &mut primary.open);
            }
            Action::TrackerFails => (primary.is_untracked, primary.dirty) = (true, [false; PAGES]),
            Action::RestartQemu => (secondary.ram, secondary.base) = ([u8::MAX; PAGES], None),
            _ => return None,
        }
        Some(())
    }

    /// Whether the initial sync on a new link may leave out the unchanged pages.
    pub(super) fn take_base(&self, primary: &mut Primary, secondary: &Secondary) -> bool {
        let Some(acked) = primary.base else {
            return false;
        };
        primary
            .base
            .take_if(|_| self.has_guard(Guard::SyncConsumesBase));
        let is_offered = (secondary.base).is_some_and(|epoch| (acked..=acked + 2).contains(&epoch));
        (is_offered || !self.has_guard(Guard::BaseIsOffered))
            && (!primary.is_untracked || !self.has_guard(Guard::TrackerHasNotFailed))
    }
}
