//! The searches of the three models of a copy that goes back in time.

mod points {
    use stateright::Checker;

    use crate::rollback::{EQUAL_COPIES, Guard, NEWER_IS_KEPT, NO_FALSE_ALARM, Rollback};
    use crate::search::{assert_violated, search};

    #[test]
    fn a_host_or_a_disk_from_a_snapshot_is_never_taken_for_current() {
        search(Rollback { missing: &[] }, None).assert_properties();
    }

    #[test]
    fn each_guard_is_needed() {
        let cases: [(&[Guard], &str); 9] = [
            (&[Guard::ComparePoints], EQUAL_COPIES),
            (&[Guard::RetainClearedBits], EQUAL_COPIES),
            (&[Guard::AwaitAnswer], NO_FALSE_ALARM),
            (&[Guard::PointAtResync], EQUAL_COPIES),
            (&[Guard::TargetMarksResync], EQUAL_COPIES),
            (&[Guard::RefuseOlderSource], NEWER_IS_KEPT),
            // A target of release 0.8.0 knows no boots.
            (
                &[Guard::BehindStaysBehind, Guard::BootIsListed],
                NEWER_IS_KEPT,
            ),
            // Either of these makes the resync full.
            (
                &[Guard::SampleRenewsId, Guard::SampleResetsHistory],
                EQUAL_COPIES,
            ),
            (&[Guard::SampleResetsHistory], NEWER_IS_KEPT),
        ];
        for (missing, property) in cases {
            assert_violated(missing, Rollback { missing }, property);
        }
    }
}

mod boots {
    use stateright::Checker;

    use crate::cold_boot::{
        BRANCH_IS_KEPT, ColdBoot, Event, Guard, NEWER_IS_KEPT, NO_FALSE_REFUSAL,
        NO_NEEDLESS_CHOICE, Start,
    };
    use crate::history::BOOTS_MAX;
    use crate::search::{assert_violated, search};

    const ROLLBACKS: &[Event] = &[Event::RollBack, Event::RollBackDisk];
    const RULES_OF_0_8_0: &[Guard] = &[Guard::PointsAreCounters, Guard::BootsShowRun];

    fn three_hosts(events: &'static [Event], missing: &'static [Guard]) -> ColdBoot {
        ColdBoot {
            missing,
            events,
            start: Start::New,
            hosts: 3,
            promotions_max: 2,
            list_length: BOOTS_MAX,
        }
    }

    fn pair(events: &'static [Event], missing: &'static [Guard]) -> ColdBoot {
        ColdBoot {
            hosts: 2,
            ..three_hosts(events, missing)
        }
    }

    fn from(start: Start, model: ColdBoot) -> ColdBoot {
        ColdBoot { start, ..model }
    }

    fn assert_holds(model: ColdBoot) {
        search(model, None).assert_properties();
    }

    fn assert_fails(model: ColdBoot, property: &'static str) {
        assert_violated(model.missing, model, property);
    }

    #[test]
    fn a_third_host_hides_no_rollback() {
        for start in [Start::New, Start::Upgraded] {
            assert_holds(from(start, three_hosts(ROLLBACKS, &[])));
        }
    }

    #[test]
    fn a_restored_backup_boots_without_a_choice_in_a_pair() {
        assert_holds(pair(&[Event::Restore], &[]));
    }

    #[test]
    fn a_snapshot_without_points_needs_a_choice() {
        assert_holds(from(Start::SnapshotWithoutPoints, pair(ROLLBACKS, &[])));
    }

    /// The newer host cannot tell such a branch from a spare node whose last boot has left the list.
    #[test]
    fn a_branch_from_before_the_list_can_lose_its_writes_once_it_has_a_replica() {
        let model = three_hosts(&[Event::RollBack], &[]);
        let checker = search(from(Start::SnapshotWithoutPoints, model), None);
        checker.assert_no_discovery(NEWER_IS_KEPT);
        checker.assert_any_discovery(BRANCH_IS_KEPT);
    }

    /// A restore or a full list drops the last boot of a spare node. If the spare has shared no point in that boot, it looks
    /// like a host from a snapshot.
    #[test]
    fn a_dropped_boot_can_cause_a_needless_choice_but_no_refusal() {
        let full_list = ColdBoot {
            promotions_max: 3,
            list_length: 2,
            ..three_hosts(&[], &[])
        };
        for model in [full_list, three_hosts(&[Event::Restore], &[])] {
            let checker = search(model, None);
            checker.assert_no_discovery(NO_FALSE_REFUSAL);
            checker.assert_any_discovery(NO_NEEDLESS_CHOICE);
        }
    }

    /// Asserts that the last of the `events` violates `property`, and that it does so only without the `missing` guards.
    fn assert_last_event_needs_guards(model: ColdBoot, property: &'static str) {
        let events = &model.events[..model.events.len() - 1];
        assert_holds(ColdBoot { events, ..model });
        assert_holds(ColdBoot {
            missing: &[],
            ..model
        });
        assert_fails(model, property);
    }

    #[test]
    fn a_clock_step_must_not_hide_the_writes_of_a_lone_boot() {
        let model = pair(&[Event::RollBack, Event::ClockStep], RULES_OF_0_8_0);
        assert_last_event_needs_guards(model, BRANCH_IS_KEPT);
    }

    #[test]
    fn a_clock_step_must_not_keep_a_restored_backup_down() {
        let model = pair(
            &[Event::Restore, Event::ClockStep],
            &[Guard::PointsAreCounters],
        );
        assert_last_event_needs_guards(model, NO_FALSE_REFUSAL);
    }

    #[test]
    fn lost_file_times_on_a_spare_must_not_keep_the_guest_down() {
        let model = three_hosts(&[Event::LoseFileTimes], RULES_OF_0_8_0);
        assert_last_event_needs_guards(model, NO_NEEDLESS_CHOICE);
    }

    #[test]
    fn each_other_guard_is_needed() {
        let cases: [(&[Guard], Start, &str); 7] = [
            (&[Guard::BootIsListed], Start::New, NEWER_IS_KEPT),
            (&[Guard::ResyncPassesBoots], Start::New, BRANCH_IS_KEPT),
            (&[Guard::ResyncBeginsList], Start::Upgraded, BRANCH_IS_KEPT),
            (
                &[Guard::RefuseWithoutPoints],
                Start::SnapshotWithoutPoints,
                NEWER_IS_KEPT,
            ),
            (&[Guard::RestoreAbovePoints], Start::New, NO_FALSE_REFUSAL),
            (&[Guard::RestoreEmptiesList], Start::New, NO_FALSE_REFUSAL),
            (&[Guard::SampleResetsHistory], Start::New, NEWER_IS_KEPT),
        ];
        let events = &[Event::RollBack, Event::RollBackDisk, Event::Restore];
        for (missing, start, property) in cases {
            assert_fails(from(start, three_hosts(events, missing)), property);
        }
    }

    mod deep {
        use super::{ColdBoot, Event, ROLLBACKS, assert_holds, pair, three_hosts};

        #[test]
        fn clocks_and_file_times_do_not_matter_in_any_combination() {
            const EVENTS: &[Event] = &[
                Event::RollBack,
                Event::RollBackDisk,
                Event::Restore,
                Event::ClockStep,
                Event::LoseFileTimes,
            ];
            assert_holds(pair(EVENTS, &[]));
        }

        #[test]
        fn three_promotions_hide_no_rollback() {
            assert_holds(ColdBoot {
                promotions_max: 3,
                ..three_hosts(ROLLBACKS, &[])
            });
        }
    }
}

mod sample {
    use stateright::Checker;

    use crate::sample::{Guard, NO_FALSE_ALARM, ROLLBACK_IS_NOTICED, Sample};
    use crate::search::{assert_violated, search};

    #[test]
    fn a_rollback_differs_from_a_power_cut() {
        search(Sample { missing: None }, None).assert_properties();
    }

    #[test]
    fn each_guard_is_needed() {
        for (guard, property) in [
            (Guard::AddAfterFlush, NO_FALSE_ALARM),
            (Guard::WriteBeforeFlush, NO_FALSE_ALARM),
            (Guard::WriteDropsCandidate, NO_FALSE_ALARM),
            (Guard::RemoveBeforeWrite, NO_FALSE_ALARM),
            (Guard::RemovalIsFlushed, NO_FALSE_ALARM),
            (Guard::FlushAtStart, NO_FALSE_ALARM),
            (Guard::CompareAtStart, ROLLBACK_IS_NOTICED),
            (Guard::RecordMismatch, ROLLBACK_IS_NOTICED),
        ] {
            let missing = Some(guard);
            assert_violated(guard, Sample { missing }, property);
        }
    }
}
