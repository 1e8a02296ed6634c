//! Queries QEMU for the properties of the guest's CPU.

use serde_json::{Value, json};

use crate::guest::accel::Accel;
use crate::guest::cpu::{Cpu, list};
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::qmp::QmpError;
use crate::sys::kvm;
use crate::wire::CpuProperties;

/// The vCPUs of one QEMU process.
#[derive(Debug, Default)]
pub(crate) struct Vcpus {
    /// The QOM path of the first vCPU.
    path: Value,
    cpu: Cpu,
}

impl Vcpus {
    pub(crate) fn cpu(&self) -> &Cpu {
        &self.cpu
    }

    /// Queries a newly started QEMU.
    pub(crate) fn query(monitor: &mut Monitor, accel: Accel) -> Result<Self, GuestError> {
        let listed = monitor.execute("query-cpus-fast", &Value::Null)?;
        let mut vcpus = Self {
            path: listed[0]["qom-path"].clone(),
            cpu: Cpu {
                properties: CpuProperties::default(),
                scales_tsc: accel == Accel::Kvm
                    && kvm::scales_tsc().map_err(call("querying KVM"))?,
            },
        };
        let unavailable = vcpus.get(monitor, "unavailable-features")?;
        let names = unavailable.as_array().into_iter().flatten();
        vcpus.cpu.properties = CpuProperties {
            tsc_khz: vcpus.tsc_khz(monitor)?,
            phys_bits: vcpus.get(monitor, "phys-bits")?.as_u64().unwrap_or(0),
            unavailable_features: (names.filter_map(Value::as_str))
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
        };
        Ok(vcpus)
    }

    /// Reads the TSC frequency again, because a loaded guest keeps the frequency of the host that booted it.
    pub(crate) fn refresh(&mut self, monitor: &mut Monitor) -> Result<(), QmpError> {
        if self.cpu.properties.tsc_khz != 0 {
            self.cpu.properties.tsc_khz = self.tsc_khz(monitor)?;
        }
        Ok(())
    }

    /// Checks that the guest has every `required` feature. TCG is exempt, because it is a fallback that emulates few
    /// features.
    pub(crate) fn require(
        &self,
        monitor: &mut Monitor,
        required: &[String],
        accel: Accel,
    ) -> Result<(), GuestError> {
        let mut missing = Vec::new();
        for name in required.iter().filter(|_| accel == Accel::Kvm) {
            // The property resolves the aliases of a feature. QEMU's -cpu option replaces underscores in the same way.
            if self.get(monitor, &name.replace('_', "-"))? != true {
                missing.push(name);
            }
        }
        if !missing.is_empty() {
            return Err(GuestError::CpuFeatures(list(missing.into_iter())));
        }
        let unavailable = &self.cpu.properties.unavailable_features;
        if !unavailable.is_empty() {
            let features = list(unavailable.iter());
            tracing::warn!(
                features,
                "the guest runs without CPU features that this host lacks"
            );
        }
        Ok(())
    }

    fn tsc_khz(&self, monitor: &mut Monitor) -> Result<u64, QmpError> {
        Ok(self.get(monitor, "tsc-frequency")?.as_u64().unwrap_or(0) / 1000)
    }

    fn get(&self, monitor: &mut Monitor, property: &str) -> Result<Value, QmpError> {
        monitor.execute("qom-get", &json!({"path": self.path, "property": property}))
    }
}
