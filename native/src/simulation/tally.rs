//! Coverage counters, which show the cases that the simulation has exercised.

/// Counters for one or more seeds.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Tally {
    pub(super) captures: u64,
    pub(super) epochs_held: u64,
    pub(super) packets_seen: u64,
    pub(super) hot_promotions: u64,
    /// Promotions that left bulk TCP data to the guest's retransmission.
    pub(super) retransmissions: u64,
    pub(super) powered_off_promotions: u64,
    /// Switchovers with role reversal.
    pub(super) swaps: u64,
    /// Drive changes of a replica.
    pub(super) drive_changes: u64,
    pub(super) rollbacks: u64,
    /// Packets released without a checkpoint.
    pub(super) packets_matched: u64,
    pub(super) follower_promotions: u64,
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.captures += other.captures;
        self.epochs_held += other.epochs_held;
        self.packets_seen += other.packets_seen;
        self.hot_promotions += other.hot_promotions;
        self.retransmissions += other.retransmissions;
        self.powered_off_promotions += other.powered_off_promotions;
        self.swaps += other.swaps;
        self.drive_changes += other.drive_changes;
        self.rollbacks += other.rollbacks;
        self.packets_matched += other.packets_matched;
        self.follower_promotions += other.follower_promotions;
    }
}
