//! `kemari-engine probe` and `compare-probes`: the checks of a start and of the handshake, for a guest that still runs
//! elsewhere. The probe opens no disk for writing, allocates no guest RAM and creates no network device.

use std::error::Error;
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::guest::accel::{self, Accel};
use crate::guest::cpu::Cpu;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::command::{self, Descriptors, Purpose};
use crate::guest::qemu::launch;
use crate::guest::qemu::machine::checks;
use crate::guest::qemu::machine::fingerprint;
use crate::guest::qemu::machine::identity::Identity;
use crate::guest::qemu::machine::vcpus::Vcpus;
use crate::guest::qemu::spawn::{Backends, confine, spawn};
use crate::guest::stores;
use crate::limits::QEMU_START_TIMEOUT;
use crate::spec::Spec;
use crate::support::wake::Wake;
use crate::sys::memory::MemoryFile;
use crate::wire::{CpuProperties, Fingerprint};

/// What a node would tell its peer in the handshake, and what it would compare the answer with.
#[derive(Debug, Serialize, Deserialize)]
struct Probe {
    node: String,
    fingerprint: Fingerprint,
    cpu: CpuProperties,
    scales_tsc: bool,
}

impl Probe {
    /// Describes why this node would refuse a replica from `primary`.
    fn refusal(&self, primary: &Self) -> Option<String> {
        let cpu = Cpu {
            properties: self.cpu.clone(),
            scales_tsc: self.scales_tsc,
        };
        self.fingerprint
            .incompatibility(&self.node, &primary.fingerprint, &primary.node)
            .or_else(|| cpu.difference(&self.node, &primary.cpu, &primary.node))
    }
}

/// Checks the disks of the specification at `path`, and prints a description of its machine as one line of JSON. The
/// description omits the disks, because another node may not have its copies yet.
///
/// # Errors
/// Fails with the error that a start would report for the specification, a disk or QEMU.
pub fn run(path: &Path) -> Result<(), Box<dyn Error>> {
    let mut spec = Spec::read(path)?;
    drop(stores::disks(&spec, &[], Wake::new()?)?);
    spec.machine.disks.clear();
    let probe = describe(&spec, accel::choose(spec.machine.accel)?.accel)?;
    Ok(writeln!(
        io::stdout(),
        "{}",
        serde_json::to_string(&probe)?
    )?)
}

/// Reads two outputs of [`run`] from standard input. Prints why the guest could not move between the two nodes, or nothing.
///
/// # Errors
/// Fails if the input is not a JSON array of two such outputs.
pub fn compare() -> Result<(), Box<dyn Error>> {
    let [first, second]: [Probe; 2] = serde_json::from_reader(io::stdin().lock())?;
    if let Some(difference) = first.refusal(&second).or_else(|| second.refusal(&first)) {
        writeln!(io::stdout(), "{difference}")?;
    }
    Ok(())
}

/// Queries a temporary QEMU like that of a test restore.
fn describe(spec: &Spec, accel: Accel) -> Result<Probe, GuestError> {
    let machine = &spec.machine;
    let ram = MemoryFile::create("kemari-probe", machine.ram_bytes() + machine.video_bytes())
        .map_err(call("memfd_create"))?;
    let disks = stores::disks(spec, &[], Wake::new().map_err(call("eventfd"))?)?;
    let agent = AgentPort::create(machine).map_err(call("socketpair"))?;
    let backends = Backends {
        ram: Some(&ram),
        disks: &disks,
        agent: agent.as_ref(),
        log: &spec.runtime_dir.join("qemu-probe.log"),
    };
    let purpose = Purpose::TestRestore;
    let arguments =
        |fds: Descriptors<'_>| command::arguments(machine, &spec.resource, accel, fds, purpose);
    let spawned = spawn(spec, arguments, purpose, backends, &[], |_, _| ())?;
    let mut monitor = (spawned.monitors.negotiate("", || QEMU_START_TIMEOUT))
        .map_err(|error| launch::explain(error.into(), spawned.log.last_line()))?;
    confine(spawned.confinement)?;
    let identity = Identity::ask(&mut monitor, spawned.child.pid(), machine, accel)?;
    let vcpus = Vcpus::query(&mut monitor, accel)?;
    vcpus.require(&mut monitor, &machine.required_cpu_features, accel)?;
    checks::state(&mut monitor)?;
    Ok(Probe {
        node: spec.node.clone(),
        fingerprint: fingerprint::of(machine, &spec.resource, accel, &identity)
            .map_err(call("reading the guest's boot files"))?,
        cpu: vcpus.cpu().properties.clone(),
        scales_tsc: vcpus.cpu().scales_tsc,
    })
}
