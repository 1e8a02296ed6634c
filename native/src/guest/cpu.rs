//! Compares the guest's CPU with what a host provides. QEMU only warns about these differences, or ignores them.

use crate::wire::CpuProperties;

/// Without TSC scaling, QEMU accepts this frequency error (`freq_within_bounds`, target/i386/kvm/kvm.c).
const TSC_TOLERANCE_PPM: u64 = 250;
/// Maximum number of features that a message names.
const LISTED_MAX: usize = 8;

/// The guest's CPU on this host.
#[derive(Debug, Clone, Default)]
pub struct Cpu {
    pub(super) properties: CpuProperties,
    /// The host can give a guest another TSC frequency than its own.
    pub(super) scales_tsc: bool,
}

impl Cpu {
    /// The properties for the handshake.
    pub fn properties(&self) -> &CpuProperties {
        &self.properties
    }

    /// Describes why `node` cannot resume a guest that has the properties `theirs` on `their_node`. Returns `None` if it can.
    pub fn difference(
        &self,
        node: &str,
        theirs: &CpuProperties,
        their_node: &str,
    ) -> Option<String> {
        let ours = &self.properties;
        if !self.scales_tsc && !is_same_frequency(ours.tsc_khz, theirs.tsc_khz) {
            return Some(format!(
                "TSC frequency: {} kHz on {node}, {} kHz on {their_node}, and {node} has no TSC scaling; use hosts with the same CPU",
                ours.tsc_khz, theirs.tsc_khz
            ));
        }
        if ours.phys_bits != theirs.phys_bits {
            return Some(format!(
                "physical address bits: {} on {node}, {} on {their_node}; set <maxphysaddr mode='emulate'> to the smaller value",
                ours.phys_bits, theirs.phys_bits
            ));
        }
        let lacks = |node: &str, one: &CpuProperties, other: &CpuProperties| {
            let features = (one.unavailable_features).difference(&other.unavailable_features);
            let features = list(features);
            (!features.is_empty()).then(|| {
                format!("CPU features: {node} lacks {features}; disable them in <cpu>, or update the microcode")
            })
        };
        lacks(node, ours, theirs).or_else(|| lacks(their_node, theirs, ours))
    }
}

/// An unknown frequency matches every other.
fn is_same_frequency(host_khz: u64, guest_khz: u64) -> bool {
    let tolerance = host_khz.saturating_mul(TSC_TOLERANCE_PPM) / 1_000_000;
    host_khz == 0 || guest_khz == 0 || host_khz.abs_diff(guest_khz) <= tolerance
}

/// Names `features` for a message.
pub(super) fn list<'a>(features: impl Iterator<Item = &'a String>) -> String {
    let features: Vec<&str> = features.map(String::as_str).collect();
    match features.split_at(features.len().min(LISTED_MAX)) {
        (named, []) => named.join(", "),
        (named, more) => format!("{} and {} more", named.join(", "), more.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(scales_tsc: bool, change: impl FnOnce(&mut CpuProperties)) -> String {
        let properties = CpuProperties {
            tsc_khz: 2_000_000,
            phys_bits: 46,
            unavailable_features: ["hle".to_owned()].into(),
        };
        let mut theirs = properties.clone();
        change(&mut theirs);
        let cpu = Cpu {
            properties,
            scales_tsc,
        };
        cpu.difference("n2", &theirs, "n1").unwrap_or_default()
    }

    #[test]
    fn tsc_frequency_must_match_unless_the_host_scales_it() {
        for khz in [0, 1_999_500, 2_000_000, 2_000_500] {
            assert_eq!(difference(false, |cpu| cpu.tsc_khz = khz), "", "{khz}");
        }
        for khz in [1_999_499, 2_000_501, u64::MAX] {
            let expected = format!("TSC frequency: 2000000 kHz on n2, {khz} kHz on n1, and n2 ");
            assert!(difference(false, |cpu| cpu.tsc_khz = khz).starts_with(&expected));
            assert_eq!(difference(true, |cpu| cpu.tsc_khz = khz), "", "{khz}");
        }
    }

    #[test]
    fn address_width_must_match() {
        let text = difference(true, |cpu| cpu.phys_bits = 39);
        assert!(text.starts_with("physical address bits: 46 on n2, 39 on n1; "));
    }

    #[test]
    fn a_feature_that_only_one_host_lacks_is_named() {
        let text = difference(true, |cpu| cpu.unavailable_features.clear());
        assert!(text.starts_with("CPU features: n2 lacks hle; "), "{text}");
        let ten = (0..10).map(|number| format!("f{number}"));
        let text = difference(true, |cpu| cpu.unavailable_features.extend(ten));
        assert!(text.contains("n1 lacks f0, f1, f2, f3, f4, f5, f6, f7 and 2 more; "));
    }
}
