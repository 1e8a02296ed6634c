//! Power failures and failover.

use super::state::{Action, BLOCKS, Guest, HOSTS, State, Write};
use super::{DiskMode, Disks, Guard, other};

impl Disks {
    pub(super) fn power_fails(self, state: &mut State, hosts: [bool; HOSTS], kept: u8) {
        state.failures += 1;
        for host in self.backends_without_power(hosts) {
            let backend = &mut state.backends[host];
            for block in (0..BLOCKS).filter(|block| !is_kept(kept, host, *block)) {
                backend.cached[block] = backend.durable[block];
            }
            backend.write(Write::Flush);
        }
        let receiver = state.receiver();
        let is_receiver_off = receiver.is_some_and(|host| hosts[host]);
        if is_receiver_off {
            state.receiving.clear();
        }
        if let Some(guest) = state.guest.take_if(|guest| hosts[guest.host]) {
            let is_copied = state.has_good_copy || !self.has_copies();
            state.may_boot[guest.host] = true;
            state.may_boot[other(guest.host)] =
                guest.takes_over || (state.replica.is_some() && is_copied);
        } else if is_receiver_off {
            self.lose_link(state);
        }
        state.replica.take_if(|replica| hosts[replica.host]);
    }

    /// The backends that lose unflushed writes. Shared storage loses power only if both hosts do.
    pub(super) fn backends_without_power(self, hosts: [bool; HOSTS]) -> Vec<usize> {
        match self.mode {
            DiskMode::Shared if hosts == [true; HOSTS] => vec![0],
            DiskMode::Shared => Vec::new(),
            DiskMode::Replicated => (0..HOSTS).filter(|host| hosts[*host]).collect(),
        }
    }

    /// Adds every power failure, with every subset of unflushed writes that could survive.
    pub(super) fn power_failures(self, state: &State, actions: &mut Vec<Action>) {
        for hosts in [[true, false], [false, true], [true, true]] {
            let backends = self.backends_without_power(hosts);
            let is_open = |host: usize, block: usize| {
                let backend = state.backends[host];
                backends.contains(&host) && backend.cached[block] != backend.durable[block]
            };
            let places = || (0..HOSTS).flat_map(|host| (0..BLOCKS).map(move |block| (host, block)));
            let combinations = (0..1 << (HOSTS * BLOCKS)).filter(|kept| {
                places().all(|(host, block)| !is_kept(*kept, host, block) || is_open(host, block))
            });
            actions.extend(combinations.map(|kept| Action::PowerFails { hosts, kept }));
        }
    }

    pub(super) fn promote_hot(self, state: &mut State) -> Option<()> {
        let replica = state.replica.take()?;
        let mut guest = Guest::on(replica.host, replica.expected);
        let backend = state.backends[self.backend_of(replica.host)];
        if self.has_guard(Guard::ReplaySkipsStored) {
            guest
                .due
                .extend(self.replay(&replica.writes, backend.cached));
        } else {
            guest.due.extend(self.write_back(&replica.writes));
        }
        if !self.has_guard(Guard::ReplayAtFailover) {
            guest.due.clear();
        }
        guest.takes_over = true;
        state.may_boot = [false; HOSTS];
        state.guest = Some(guest);
        state.was_promoted = true;
        Some(())
    }
}

fn is_kept(kept: u8, host: usize, block: usize) -> bool {
    kept & 1 << (host * BLOCKS + block) != 0
}
