//! The machine properties that must match for one host to load the other's guest state.

mod compare;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Maximum number of set elements that a mismatch message lists. It counts the rest.
const LISTED_MAX: usize = 8;

/// A machine's configuration, with human-readable keys and values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// Single-valued properties. A mismatch message reports the most significant one first.
    pub values: BTreeMap<String, String>,
    /// Set-valued properties. A mismatch message lists the elements that only one node has.
    pub sets: BTreeMap<String, BTreeSet<String>>,
    /// Properties that are compared only if both nodes report them. New properties belong here, because the previous
    /// release compares `values` and `sets` even if only one node reports them.
    #[serde(default)]
    pub extended: BTreeMap<String, String>,
}

/// The order in which to report mismatches: causes before their effects. Unlisted properties come last.
const REPORT_ORDER: [&str; 8] = [
    "memory (MiB)",
    "vCPUs",
    "machine type",
    "CPU model",
    "accelerator",
    "QEMU version",
    "QEMU build",
    "CPU features",
];

impl Fingerprint {
    /// The key of the disk sizes in `values`.
    pub const DISK_SIZES: &str = "sizes of the disks (bytes)";

    /// The key of the identities of the writable shared disks in `values`.
    pub const STORES: &str = "stores of the disks";

    /// The key of a CD-ROM image in `values`, before the number of its drive. The first drive has the number 1.
    pub const MEDIUM: &str = "CD-ROM image ";

    /// The index of the first CD-ROM drive whose images differ.
    pub fn differing_medium(&self, other: &Self) -> Option<usize> {
        let number = |name: &str| name.strip_prefix(Self::MEDIUM)?.parse::<usize>().ok();
        let names = different(&self.values, &other.values);
        names.into_iter().find_map(number)?.checked_sub(1)
    }

    /// Whether both machines write to the same shared storage, or both write to none.
    pub fn has_same_storage(&self, other: &Self) -> bool {
        self.values.get(Self::STORES) == other.values.get(Self::STORES)
    }

    /// The sizes of the disks in bytes, or `None` if the machine has no disks.
    pub fn disk_sizes(&self) -> Option<Vec<u64>> {
        let sizes = self.values.get(Self::DISK_SIZES)?.split(", ");
        sizes.map(|size| size.parse().ok()).collect()
    }

    /// Describes how the `values` and `sets` of two nodes differ, for use after a colon in an error message. Returns `None` if they match.
    pub fn difference(&self, node: &str, theirs: &Self, their_node: &str) -> Option<String> {
        let mut names = different(&self.values, &theirs.values);
        let of_values = names.len();
        names.extend(different(&self.sets, &theirs.sets));
        let (first, others) = names.split_first()?;
        let mut message = if of_values > 0 {
            let value = |of: &Self| match of.values.get(*first) {
                Some(value) => format!("\"{value}\""),
                None => "nothing".to_owned(),
            };
            format!(
                "{first}: {} on {node}, {} on {their_node}",
                value(self),
                value(theirs)
            )
        } else {
            let nothing = BTreeSet::new();
            let set = |of: &Self| of.sets.get(*first).unwrap_or(&nothing).clone();
            let only = |on: &str, has: &Self, lacks: &Self| {
                list(set(has).difference(&set(lacks)))
                    .map(|elements| format!("only {on} has {elements}"))
            };
            let sides = [only(node, self, theirs), only(their_node, theirs, self)];
            let sides: Vec<String> = sides.into_iter().flatten().collect();
            format!("{first}: {}", sides.join("; "))
        };
        if !others.is_empty() {
            message.push_str("; also different: ");
            message.push_str(&others.join(", "));
        }
        Some(message)
    }
}

/// Returns the keys whose values differ, most significant first.
fn different<'a, T: PartialEq>(
    ours: &'a BTreeMap<String, T>,
    theirs: &'a BTreeMap<String, T>,
) -> Vec<&'a str> {
    let names: BTreeSet<&String> = ours.keys().chain(theirs.keys()).collect();
    let mut names: Vec<&str> = names
        .into_iter()
        .filter(|name| ours.get(*name) != theirs.get(*name))
        .map(String::as_str)
        .collect();
    names.sort_by_key(|name| rank(name));
    names
}

fn rank(name: &str) -> usize {
    REPORT_ORDER
        .iter()
        .position(|key| *key == name)
        .unwrap_or(REPORT_ORDER.len())
}

fn list<'a>(elements: impl Iterator<Item = &'a String>) -> Option<String> {
    let elements: Vec<&str> = elements.map(String::as_str).collect();
    let (named, counted) = elements.split_at(elements.len().min(LISTED_MAX));
    match (named, counted.len()) {
        ([], _) => None,
        (_, 0) => Some(named.join(", ")),
        (_, more) => Some(format!("{} and {more} more", named.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(values: &[(&str, &str)], sets: &[(&str, &[&str])]) -> Fingerprint {
        let owned = |text: &&str| (*text).to_owned();
        Fingerprint {
            values: values
                .iter()
                .map(|(name, value)| (owned(name), owned(value)))
                .collect(),
            sets: sets
                .iter()
                .map(|(name, elements)| (owned(name), elements.iter().map(owned).collect()))
                .collect(),
            ..Fingerprint::default()
        }
    }

    #[test]
    fn reports_both_values_of_first_mismatch_and_names_the_rest() {
        let one = fingerprint(
            &[("CPU model", "qemu64"), ("vCPUs", "2"), ("kernel", "1a")],
            &[("CPU features", &["sse2"])],
        );
        assert_eq!(one.difference("n1", &one.clone(), "n2"), None);
        for (values, features, expected) in [
            (
                [("CPU model", "max"), ("vCPUs", "2"), ("kernel", "1a")],
                "avx2",
                "CPU model: \"qemu64\" on n1, \"max\" on n2; also different: CPU features",
            ),
            (
                [("CPU model", "max"), ("vCPUs", "4"), ("kernel", "2b")],
                "sse2",
                "vCPUs: \"2\" on n1, \"4\" on n2; also different: CPU model, kernel",
            ),
            (
                [("CPU model", "qemu64"), ("vCPUs", "2"), ("kernel", "1a")],
                "avx2",
                "CPU features: only n1 has sse2; only n2 has avx2",
            ),
        ] {
            let other = fingerprint(&values, &[("CPU features", &[features])]);
            assert_eq!(
                one.difference("n1", &other, "n2").as_deref(),
                Some(expected)
            );
        }
        let lacking = fingerprint(&[("CPU model", "qemu64"), ("vCPUs", "2")], &[]);
        assert_eq!(
            one.difference("n1", &lacking, "n2").as_deref(),
            Some("kernel: \"1a\" on n1, nothing on n2; also different: CPU features")
        );
    }

    #[test]
    fn only_the_stores_decide_whether_the_storage_is_the_same() {
        let of = |store, cpus| fingerprint(&[(Fingerprint::STORES, store), ("vCPUs", cpus)], &[]);
        assert!(of("inode 1", "1").has_same_storage(&of("inode 1", "2")));
        assert!(!of("inode 1", "1").has_same_storage(&of("inode 2", "1")));
    }

    #[test]
    fn truncates_long_lists() {
        let many: Vec<String> = (10..30).map(|number| format!("f{number}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        let one = fingerprint(&[], &[("CPU features", &["mmx"])]);
        let other = fingerprint(&[], &[("CPU features", &many)]);
        assert_eq!(
            one.difference("n1", &other, "n2").as_deref(),
            Some(
                "CPU features: only n1 has mmx; only n2 has f10, f11, f12, f13, f14, f15, f16, f17 and 12 more"
            )
        );
    }
}
