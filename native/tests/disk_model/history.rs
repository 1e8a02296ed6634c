//! The points and the list of boots in `DISK.marks`, and the comparison of two copies. It follows `SyncPoints` and `Boots`.

/// The model's longest list.
pub const BOOTS_MAX: usize = 4;

/// A cold boot. `after` is the point that the copy had reached before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Boot {
    id: u8,
    after: u8,
}

/// The default is a copy without points.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub own: u8,
    pub common: u8,
    /// The newest boot is the last.
    boots: [Option<Boot>; BOOTS_MAX],
}

impl History {
    /// A copy without boots.
    pub fn at(own: u8, common: u8) -> Self {
        Self {
            own,
            common,
            ..Self::default()
        }
    }

    /// A copy whose sample does not match its disk.
    pub fn rolled_back() -> Self {
        Self::at(1, 0)
    }

    /// The history of a secondary that has received this copy's own point.
    pub fn shared(self) -> Self {
        Self {
            common: self.own,
            ..self
        }
    }

    /// Appends a boot to a list of at most `length` boots.
    pub fn boot(&mut self, id: u8, length: usize) {
        let count = self.boots().count();
        if count == length {
            self.boots[..length].rotate_left(1);
        }
        let after = self.own;
        self.boots[count.min(length - 1)] = Some(Boot { id, after });
    }

    pub fn has_boots(&self) -> bool {
        self.boots().next().is_some()
    }

    /// Whether this copy lacks writes that `other` has shared.
    pub fn lacks(&self, other: &Self) -> bool {
        self.reached(other.boot_of(other.common)) < other.common
    }

    /// Whether this copy has run the guest alone, in a boot that `other` does not know.
    pub fn has_run_since(&self, other: &Self) -> bool {
        self.boots()
            .next_back()
            .is_some_and(|last| other.index_of(last).is_none() && self.common <= last.after)
    }

    fn boots(&self) -> impl DoubleEndedIterator<Item = Boot> {
        self.boots.into_iter().flatten()
    }

    fn index_of(&self, boot: Boot) -> Option<usize> {
        self.boots().position(|known| known.id == boot.id)
    }

    /// The boot in which this copy has recorded `point`.
    fn boot_of(&self, point: u8) -> Option<Boot> {
        self.boots().rfind(|boot| boot.after < point)
    }

    /// The last point of `boot` that this copy has. An unknown boot counts as older than the list.
    fn reached(&self, boot: Option<Boot>) -> u8 {
        let index = boot.and_then(|boot| self.index_of(boot));
        let next = self.boots().nth(index.map_or(0, |index| index + 1));
        next.map_or(self.own, |next| next.after)
    }
}
