//! The recent cold boots in the history of a disk replica.
//!
//! A host that boots the guest from a snapshot counts its [sync points](super::sync_points) a second time. Each cold boot
//! therefore gets a random ID, which tells the two histories apart. A hot promotion needs none, because its replica is current.

use uuid::Uuid;

/// The number of boots that a replica remembers. Points from before the oldest one are compared by their number alone.
pub const BOOTS_MAX: usize = 16;

/// Draws the ID of a boot.
pub fn new_boot_id() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

/// One cold boot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Boot {
    /// A random number.
    pub id: u64,
    /// The last point that the replica had reached before this boot.
    pub after: u64,
}

/// The last [`BOOTS_MAX`] boots, oldest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Boots {
    list: [Boot; BOOTS_MAX],
    count: u8,
}

impl Boots {
    /// The boots, oldest first.
    pub fn as_slice(&self) -> &[Boot] {
        &self.list[..usize::from(self.count)]
    }

    /// Appends `boot`. A full list drops its oldest one.
    pub fn push(&mut self, boot: Boot) {
        if usize::from(self.count) == BOOTS_MAX {
            self.list.rotate_left(1);
            self.count -= 1;
        }
        self.list[usize::from(self.count)] = boot;
        self.count += 1;
    }

    /// The ID of the boot during which `point` was recorded, unless that precedes the list.
    pub fn id_at(&self, point: u64) -> Option<u64> {
        let boot = self.as_slice().iter().rfind(|boot| boot.after < point)?;
        Some(boot.id)
    }

    /// The last point that this history has in common with the boot `id`. `None` means that it still continues that boot.
    pub fn end_of(&self, id: Option<u64>) -> Option<u64> {
        let boots = self.as_slice();
        let found = boots.iter().position(|boot| Some(boot.id) == id);
        Some(boots.get(found.map_or(0, |index| index + 1))?.after)
    }

    /// Appends the form of the bitmap file and the wire: `u8 count, (u64 ID, u64 after)*`.
    pub fn encode(&self, into: &mut Vec<u8>) {
        into.push(self.count);
        for Boot { id, after } in self.as_slice() {
            into.extend([id, after].into_iter().flat_map(|word| word.to_le_bytes()));
        }
    }

    /// Consumes the output of [`Self::encode`]. Returns `None` if it is truncated or too long.
    pub fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let count = usize::from(*bytes.split_off_first()?);
        let entries = bytes
            .split_off(..count * 16)
            .filter(|_| count <= BOOTS_MAX)?;
        let mut boots = Self::default();
        for words in entries.as_chunks().0.as_chunks::<2>().0 {
            let [id, after] = words.map(u64::from_le_bytes);
            boots.push(Boot { id, after });
        }
        Some(boots)
    }
}
