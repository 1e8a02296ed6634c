//! A model of the list of boots on up to three hosts. It checks the refusal of a resync and the comparison before a cold boot.
//!
//! `rollback.rs` covers the bitmaps and the exchange of points, so a resync and an exchange are single steps here. The cluster
//! model covers generations and forced boots. `Replica::may_boot` stands for their result.

mod state;

use stateright::{Model, Property};

use self::state::{Action, Clock, Past, Replica, State, TICK};
use crate::history::History;

pub const NEWER_IS_KEPT: &str = "a copy from a snapshot neither wins nor overwrites shared writes";
pub const BRANCH_IS_KEPT: &str = "only a choice discards the writes that follow a rollback";
pub const NO_FALSE_REFUSAL: &str = "without a rollback, the newest copy lacks nothing";
pub const NO_NEEDLESS_CHOICE: &str = "only a rollback causes a choice";

const WRITES_MAX: u8 = 2;
const RESYNCS_MAX: u8 = 3;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Points are counters. In release 0.8.0, a point is at least the time, and a restored disk starts at the time.
    PointsAreCounters,
    /// The boots show whether a host has run the guest. Release 0.8.0 compares a file time with the peer's common point.
    BootsShowRun,
    /// A cold boot appends to the list.
    BootIsListed,
    /// A resync passes the list to its target.
    ResyncPassesBoots,
    /// A source with an empty list begins one.
    ResyncBeginsList,
    /// The engine also refuses a source without points.
    RefuseWithoutPoints,
    /// A restored disk starts above all published points.
    RestoreAbovePoints,
    /// A restore empties the list.
    RestoreEmptiesList,
    /// The engine resets the history of a disk that has gone back alone.
    SampleResetsHistory,
}

/// What a search may do. Each event occurs at most once, and only one of the first three occurs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A host returns from a snapshot with its records.
    RollBack,
    /// Only its disk returns.
    RollBackDisk,
    /// `kemari restore`.
    Restore,
    /// The clocks are ahead for a while.
    ClockStep,
    /// All files of a host get the present time, as after `cp -r`.
    LoseFileTimes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Host 0 has booted the guest for the first time.
    New,
    /// Two hosts have the points of release 0.8.0 and no boots. A snapshot follows their first resync.
    Upgraded,
    /// As `Upgraded`, with a snapshot of host 0 from before the first point.
    SnapshotWithoutPoints,
}

#[derive(Debug, Clone, Copy)]
pub struct ColdBoot {
    pub missing: &'static [Guard],
    pub events: &'static [Event],
    pub start: Start,
    pub hosts: usize,
    /// Maximum number of cold boots and failovers.
    pub promotions_max: u8,
    /// The number of boots that a list holds.
    pub list_length: usize,
}

impl ColdBoot {
    fn has(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    fn point_after(&self, state: &State, point: u8) -> u8 {
        if self.has(Guard::PointsAreCounters) {
            point + 1
        } else {
            state.now().max(point + 1)
        }
    }

    fn touch(&self, state: &mut State, host: usize, time: u8) {
        if !self.has(Guard::BootsShowRun) {
            state.replicas[host].began = time;
        }
    }

    fn refuses(&self, source: &Replica, target: &Replica) -> bool {
        let is_compared = source.history.own != 0 || self.has(Guard::RefuseWithoutPoints);
        is_compared && source.history.lacks(&target.history)
    }

    /// Whether `behind` lacks writes of `ahead`, and may also have writes that `ahead` lacks.
    fn needs_choice(&self, behind: &Replica, ahead: &Replica) -> bool {
        let has_run_since = if self.has(Guard::BootsShowRun) {
            behind.history.has_run_since(&ahead.history)
        } else {
            behind.began > ahead.history.common
        };
        behind.history.lacks(&ahead.history)
            && (has_run_since || ahead.history.lacks(&behind.history))
    }

    /// The pair records the two points after which it forgets the dirty bits.
    fn exchange_points(&self, state: &mut State) -> Option<()> {
        let (primary, secondary) = (state.primary?, state.secondary?);
        let common = self.point_after(state, state.replicas[primary].history.own);
        for (host, common) in [(primary, common), (secondary, common + 1)] {
            state.replicas[host].history.common = common;
            state.replicas[host].shared = state.replicas[host].writes;
        }
        state.replicas[primary].history.own = common + 1;
        state.replicas[secondary].history.own = common + 1;
        Some(())
    }

    fn write(&self, state: &mut State) -> Option<()> {
        let primary = state.primary?;
        state.writes += 1;
        state.replicas[primary].writes |= 1 << state.writes;
        if let Some(secondary) = state.secondary {
            state.replicas[secondary].writes |= 1 << state.writes;
            self.exchange_points(state)?;
        }
        Some(())
    }

    fn resync(&self, state: &mut State, target: usize) -> Option<()> {
        let primary = state.primary.filter(|&primary| primary != target)?;
        let (mut ours, theirs) = (state.replicas[primary], state.replicas[target]);
        if state.secondary.is_some() || self.refuses(&ours, &theirs) {
            return None;
        }
        state.resyncs += 1;
        if !ours.history.has_boots() && self.has(Guard::ResyncBeginsList) {
            // The host has not booted the guest, so no boot has this number.
            ours.history.boot(0, self.list_length);
        }
        ours.history.own = self.point_after(state, ours.history.own.max(theirs.history.own));
        let history = if self.has(Guard::ResyncPassesBoots) {
            ours.history.shared()
        } else {
            History::at(ours.history.own, ours.history.own)
        };
        state.replicas[primary] = ours;
        state.replicas[target] = Replica { history, ..ours };
        state.secondary = Some(target);
        self.touch(state, target, state.now());
        if theirs.writes != ours.writes {
            self.exchange_points(state)?;
        }
        Some(())
    }

    fn promote(&self, state: &mut State, host: usize) {
        state.promotions += 1;
        if state.primary.is_none() && self.has(Guard::BootIsListed) {
            state.replicas[host]
                .history
                .boot(state.promotions, self.list_length);
        }
        self.touch(state, host, state.now());
        state.run_alone(host);
    }

    fn roll_back(&self, state: &mut State, has_records: bool) -> Option<()> {
        let Past::Snapshot {
            host,
            replica: mut old,
            is_solo,
        } = state.past
        else {
            return None;
        };
        let present = state.replicas[host];
        if !has_records {
            // The sample notices only a disk that has changed.
            (old.writes != present.writes).then_some(())?;
            (old.history, old.began) = (present.history, present.began);
            if self.has(Guard::SampleResetsHistory) {
                (old.history, old.shared) = (History::rolled_back(), 0);
            }
        }
        state.replicas[host] = Replica {
            may_boot: true,
            is_branch: true,
            ..old
        };
        let is_forced = !(is_solo && has_records);
        state.past = Past::RolledBack { is_forced };
        Some(())
    }

    /// The backup replaces all writes by the operator's will, so it counts as a write that follows them.
    fn restore(&self, state: &mut State, host: usize) {
        state.writes += 1;
        let mut history = state.replicas[host].history;
        let points = state.replicas.iter().map(|replica| replica.history.own);
        let own = if !self.has(Guard::PointsAreCounters) {
            state.now()
        } else if self.has(Guard::RestoreAbovePoints) {
            points.fold(0, u8::max) + 1
        } else {
            history.own + 1
        };
        if self.has(Guard::RestoreEmptiesList) {
            history = History::default();
        }
        (history.own, history.common) = (own, 0);
        state.replicas[host] = Replica {
            history,
            writes: (2 << state.writes) - 1,
            ..Replica::default()
        };
        state.run_alone(host);
        (state.primary, state.past) = (None, Past::Restored);
    }

    fn event_actions(&self, state: &State, event: Event, actions: &mut Vec<Action>) {
        let hosts = (0..self.hosts).filter(|&host| state.replicas[host].writes != 0);
        let is_off = state.primary.is_none();
        match (event, state.past) {
            (Event::RollBack | Event::RollBackDisk, Past::Intact)
                if self.start == Start::New || state.resyncs > 0 =>
            {
                actions.extend(hosts.map(Action::TakeSnapshot));
            }
            (Event::RollBack, Past::Snapshot { .. }) if is_off => actions.push(Action::RollBack),
            (Event::RollBackDisk, Past::Snapshot { .. }) if is_off => {
                actions.push(Action::RollBackDisk);
            }
            (Event::Restore, Past::Intact) if is_off => actions.extend(hosts.map(Action::Restore)),
            (Event::ClockStep, _) if state.clock != Clock::Corrected => {
                actions.push(Action::StepClock);
            }
            (Event::LoseFileTimes, _) if is_off && !state.has_lost_file_times => {
                actions.extend(hosts.map(Action::LoseFileTimes));
            }
            _ => {}
        }
    }

    /// Whether `other` cannot replace the writes of `kept` without a choice.
    fn keeps(&self, state: &State, kept: &Replica, other: &Replica) -> bool {
        let is_overwritable = kept.shared & !other.writes != 0 && !self.refuses(other, kept);
        let is_forced = state.past == Past::RolledBack { is_forced: true };
        let loses_cold_boot = kept.writes & !other.writes != 0
            && kept.history.lacks(&other.history)
            && !self.needs_choice(kept, other);
        if is_forced {
            kept.is_branch || !is_overwritable
        } else {
            !is_overwritable && !loses_cold_boot
        }
    }

    /// Whether the copies of one side of the rollback are safe from those of the other.
    fn keeps_side(&self, state: &State, is_branch: bool) -> bool {
        let side = |is_branch: bool| {
            (state.replicas.iter()).filter(move |it| it.may_boot && it.is_branch == is_branch)
        };
        side(is_branch).all(|kept| side(!is_branch).all(|other| self.keeps(state, kept, other)))
    }

    /// Whether another copy stops the newest one although no rollback has occurred.
    fn has_false_alarm(state: &State, stops: impl Fn(&Replica, &Replica) -> bool) -> bool {
        let mut newest = state.replicas.iter().filter(|replica| replica.may_boot);
        !matches!(state.past, Past::RolledBack { .. })
            && newest.any(|newest| state.replicas.iter().any(|other| stops(other, newest)))
    }
}

impl Model for ColdBoot {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let first = Replica {
            may_boot: true,
            writes: 1,
            ..Replica::default()
        };
        let mut replicas = [first, Replica::default(), Replica::default()];
        let mut past = Past::Intact;
        if self.start == Start::New {
            replicas[0].history.boot(0, self.list_length);
        } else {
            replicas[0].history = History::at(TICK, TICK);
            replicas[1] = replicas[0];
            replicas[1].may_boot = false;
        }
        if self.start == Start::SnapshotWithoutPoints {
            past = Past::Snapshot {
                host: 0,
                replica: first,
                is_solo: true,
            };
        }
        vec![State {
            replicas,
            primary: Some(0),
            secondary: None,
            past,
            clock: Clock::Right,
            has_lost_file_times: false,
            writes: 0,
            resyncs: 0,
            promotions: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::LoseSecondary, Action::CutPower]);
        if state.writes < WRITES_MAX {
            actions.push(Action::Write);
        }
        if state.resyncs < RESYNCS_MAX {
            // Blank hosts are alike, so the first stands for all.
            let used = state.replicas.iter().filter(|it| it.writes != 0).count();
            actions.extend((0..self.hosts.min(used + 1)).map(Action::Resync));
        }
        if state.promotions < self.promotions_max {
            actions.push(Action::FailOver);
            let may_boot = |&host: &usize| state.primary.is_none() && state.replicas[host].may_boot;
            actions.extend((0..self.hosts).filter(may_boot).map(Action::Boot));
        }
        for &event in self.events {
            self.event_actions(state, event, actions);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Write => self.write(&mut state)?,
            Action::Resync(target) => self.resync(&mut state, target)?,
            Action::LoseSecondary => state.run_alone(last.secondary.and(last.primary)?),
            Action::FailOver => self.promote(&mut state, last.secondary?),
            Action::CutPower => (state.primary, state.secondary) = (None, None),
            Action::Boot(host) => self.promote(&mut state, host),
            Action::TakeSnapshot(host) => {
                state.past = Past::Snapshot {
                    host,
                    replica: last.replicas[host],
                    is_solo: last.primary == Some(host) && last.secondary.is_none(),
                };
            }
            Action::RollBack => self.roll_back(&mut state, true)?,
            Action::RollBackDisk => self.roll_back(&mut state, false)?,
            Action::Restore(host) => self.restore(&mut state, host),
            Action::StepClock if last.clock == Clock::Right => state.clock = Clock::Ahead,
            Action::StepClock => state.clock = Clock::Corrected,
            Action::LoseFileTimes(host) => {
                state.has_lost_file_times = true;
                self.touch(&mut state, host, last.now() + TICK - 1);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEWER_IS_KEPT, |model: &Self, state| {
                model.keeps_side(state, false)
            }),
            Property::always(BRANCH_IS_KEPT, |model: &Self, state| {
                model.keeps_side(state, true)
            }),
            Property::always(NO_FALSE_REFUSAL, |_, state| {
                !Self::has_false_alarm(state, |other, newest| newest.history.lacks(&other.history))
            }),
            Property::always(NO_NEEDLESS_CHOICE, |model: &Self, state| {
                !Self::has_false_alarm(state, |other, newest| model.needs_choice(other, newest))
            }),
        ]
    }
}
