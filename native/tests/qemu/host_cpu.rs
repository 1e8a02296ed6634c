//! The secondary refuses a guest whose CPU it cannot reproduce, although the machine fingerprints match.

use kemari_engine::guest::Vm;
use std::path::Path;

use kemari_engine::wire::CpuProperties;
use serde_json::json;

use crate::common::engine::{Engine, bare_spec};
use crate::common::guest::emulated;
use crate::common::in_lab;
use crate::common::unauthorized::{handshake, hello};

#[test]
fn handshake_compares_host_dependent_cpu_properties() {
    in_lab(|lab| {
        let [first, second] = [1, 2].map(|node| {
            let mut spec = bare_spec(lab, node);
            // TCG cannot provide this MSR feature.
            spec["machine"]["cpu"] = json!("qemu64,tsc-frequency=2000000000,split-lock-detect=on");
            spec["machine"]["accel"] = json!("tcg");
            spec
        });
        let (guest, parsed) = emulated(lab, &first);
        let ours = guest.cpu().expect("a CPU").properties().clone();
        let expected = CpuProperties {
            tsc_khz: 2_000_000,
            phys_bits: 40,
            unavailable_features: ["split-lock-detect".to_owned()].into(),
        };
        assert_eq!(ours, expected);

        let _secondary = Engine::start(&second);
        let key = Path::new(first["transport"]["key"].as_str().expect("a path"));
        let mut hello = hello(&first);
        hello.fingerprint = guest.fingerprint(&parsed).expect("fingerprint");
        let mut outcome = |cpu| {
            hello.cpu = cpu;
            handshake(key, &hello).map_or_else(|outcome| outcome, |refusal| refusal.message)
        };
        let changed = |change: fn(&mut CpuProperties)| {
            let mut cpu = ours.clone();
            change(&mut cpu);
            Some(cpu)
        };
        for (cpu, expected) in [
            (
                changed(|cpu| cpu.tsc_khz = 2_600_000),
                "TSC frequency: 2000000 kHz on n2, 2600000 kHz on n7",
            ),
            (
                changed(|cpu| cpu.phys_bits = 46),
                "physical address bits: 40 on n2, 46 on n7",
            ),
            (
                changed(|cpu| cpu.unavailable_features.clear()),
                "n2 lacks split-lock-detect",
            ),
            (changed(|_| ()), "accepted the handshake"),
            // The CPU properties are optional.
            (None, "accepted the handshake"),
        ] {
            let outcome = outcome(cpu);
            assert!(outcome.contains(expected), "{outcome}");
        }
    });
}
