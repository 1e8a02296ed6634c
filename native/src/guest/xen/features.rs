//! The CPU features of a domain, as the words of Xen's `cpufeatureset.h`.
//!
//! A guest boots with its host's default features. An update of Xen or of the microcode can change that default, so a replica's
//! domain gets the features of the running guest instead. The fingerprint carries them in every release.

use std::collections::BTreeSet;

use super::error::XenError;
use crate::guest::cpu::list;
use crate::spec::TscMode;
use crate::sys::xen::{FEATURE_WORDS_MAX, HostInfo};
use crate::wire::Fingerprint;

/// The word and the bit of the invariant TSC.
const INVARIANT_TSC: (usize, u32) = (7, 8);

/// Names each feature by its position.
pub(super) fn names(words: &[u32]) -> BTreeSet<String> {
    let bits = words.iter().enumerate().flat_map(|(index, word)| {
        let set = (0..u32::BITS).filter(move |bit| word >> bit & 1 == 1);
        set.map(move |bit| format!("{index}*32+{bit}"))
    });
    bits.collect()
}

/// The features in the fingerprint of a Xen guest, without trailing zeroes. Returns `None` for any other fingerprint.
pub fn features_in(fingerprint: &Fingerprint) -> Option<Vec<u32>> {
    let mut words = Vec::new();
    for name in fingerprint.sets.get("CPU bits")? {
        let (index, bit) = name.split_once("*32+")?;
        let index: usize = index.parse().ok().filter(|at| *at < FEATURE_WORDS_MAX)?;
        words.resize(words.len().max(index + 1), 0);
        words[index] |= 1_u32.checked_shl(bit.parse().ok()?)?;
    }
    (!words.is_empty()).then_some(words)
}

/// Returns the features to give a new domain of `guest`, or `None` if it has them by default. An empty `guest` takes the default.
///
/// # Errors
/// If the host cannot provide one of them. Xen would drop that feature without an error.
pub(super) fn to_apply(
    guest: &[u32],
    host: &HostInfo,
    tsc_mode: TscMode,
) -> Result<Option<Vec<u32>>, XenError> {
    let wanted = names(guest);
    if guest.is_empty() || wanted == names(&host.features) {
        return Ok(None);
    }
    let missing = list(wanted.difference(&names(&host.max_features)));
    if !missing.is_empty() {
        return Err(XenError::Features(missing));
    }
    let mut words = guest.to_vec();
    // xl has added this feature to the default of the running guest (`libxl__cpuid_legacy`).
    if tsc_mode == TscMode::AlwaysEmulate {
        let (index, bit) = INVARIANT_TSC;
        words.resize(words.len().max(index + 1), 0);
        words[index] |= 1 << bit;
    }
    Ok(Some(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: [u32; 2] = [0b11, 1 << 31];
    /// The update adds a bit, and a word.
    const AFTER: [u32; 3] = [0b111, 1 << 31, 0b10];

    fn host(default: &[u32], max: &[u32]) -> HostInfo {
        HostInfo {
            version: "4.20".to_owned(),
            is_compatible: true,
            features: default.to_vec(),
            max_features: max.to_vec(),
        }
    }

    fn fingerprint(bits: BTreeSet<String>) -> Fingerprint {
        Fingerprint {
            sets: [("CPU bits".to_owned(), bits)].into(),
            ..Fingerprint::default()
        }
    }

    #[test]
    fn an_updated_host_gives_a_replica_the_features_of_the_running_guest() {
        let running = fingerprint(["0*32+0", "0*32+1", "1*32+31"].map(str::to_owned).into());
        let guest = features_in(&running).expect("features");
        let applied = to_apply(&guest, &host(&AFTER, &AFTER), TscMode::Default);
        assert_eq!(applied.expect("accepted"), Some(BEFORE.to_vec()));
        let replica = fingerprint(names(&guest));
        assert_eq!(replica.incompatibility("n2", &running, "n1"), None);
    }

    #[test]
    fn a_domain_that_has_the_features_by_default_stays_unchanged() {
        let host = host(&[0b11, 1 << 31, 0], &AFTER);
        for guest in [&[][..], &BEFORE] {
            let applied = to_apply(guest, &host, TscMode::AlwaysEmulate);
            assert_eq!(applied.expect("accepted"), None);
        }
    }

    #[test]
    fn a_feature_may_leave_the_default_but_not_the_maximum() {
        let applied = to_apply(&AFTER, &host(&BEFORE, &AFTER), TscMode::Default);
        assert_eq!(applied.expect("accepted"), Some(AFTER.to_vec()));
        let refused = to_apply(&AFTER, &host(&BEFORE, &BEFORE), TscMode::Default);
        let message = refused.expect_err("refused").to_string();
        assert!(message.contains("(0*32+2, 2*32+1)"), "{message}");
    }

    #[test]
    fn an_emulated_tsc_stays_invariant() {
        let applied = to_apply(&BEFORE, &host(&AFTER, &AFTER), TscMode::AlwaysEmulate);
        let applied = applied.expect("accepted").expect("changed");
        let added = &names(&applied) - &names(&BEFORE);
        assert_eq!(added, ["7*32+8".to_owned()].into());
    }

    #[test]
    fn other_fingerprints_have_no_features() {
        for bit in ["CPUID.01H:EDX[26]", "64*32+0", "0*32+32", "-1*32+0"] {
            assert_eq!(features_in(&fingerprint([bit.to_owned()].into())), None);
        }
        assert_eq!(features_in(&fingerprint(BTreeSet::new())), None);
    }
}
