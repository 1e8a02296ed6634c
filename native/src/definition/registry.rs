//! Owns this engine's definitions: the configured one, the active one, and a peer's one that waits for a QEMU restart.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Definition, DefinitionError, Description, allowed, bind, media, pending};
use crate::spec::{DriveAction, DriveChange, Machine, Spec};

/// How long the engine refuses a definition with which QEMU failed to start. The primary redials four times a second.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The file in the runtime directory from which `kemari status` reads the pending changes.
const PENDING_FILE: &str = "pending.json";
/// The file from which the libvirt server reads the hardware of the current QEMU, and the keys of a machine that it holds.
const MACHINE_FILE: &str = "machine.json";
const MACHINE_KEYS: [&str; 6] = [
    "type",
    "memory_mib",
    "vcpus",
    "max_vcpus",
    "topology",
    "interfaces",
];

/// Only the data thread changes the registry. The link's threads read it.
#[derive(Debug)]
pub struct Registry {
    /// The specification as the agent wrote it.
    spec: Value,
    runtime_dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    configured: Arc<Definition>,
    /// The definition of the current QEMU.
    active: Arc<Definition>,
    proposed: Option<Arc<Definition>>,
    failed: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    definition: Arc<Definition>,
    reason: String,
    at: Instant,
}

impl Registry {
    /// Activates the machine of the valid specification `spec`.
    ///
    /// # Errors
    /// If a boot file cannot be read.
    pub fn new(spec: Value, runtime_dir: PathBuf) -> Result<Self, DefinitionError> {
        if let Err(error) = media::prune(&spec["machine"]) {
            tracing::warn!(%error, "failed to remove outdated media from the record");
        }
        let configured = Arc::new(Definition::snapshot(&media::for_boot(&spec["machine"]))?);
        let state = Mutex::new(State {
            configured: configured.clone(),
            active: configured.clone(),
            proposed: None,
            failed: None,
        });
        let registry = Self {
            spec,
            runtime_dir,
            state,
        };
        registry.activate(configured);
        Ok(registry)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The definition of the current QEMU.
    pub fn active(&self) -> Arc<Definition> {
        self.state().active.clone()
    }

    /// The definitions whose boot files this engine already has.
    pub fn known(&self) -> Vec<Arc<Definition>> {
        let state = self.state();
        let failed = state.failed.iter().map(|failure| &failure.definition);
        failed
            .chain([&state.active, &state.configured])
            .cloned()
            .collect()
    }

    /// Returns to the local configuration for a cold boot, and reads its boot files again.
    ///
    /// # Errors
    /// If a boot file cannot be read.
    pub fn activate_configured(&self) -> Result<Machine, DefinitionError> {
        let configured = media::for_boot(&self.spec["machine"]);
        let configured = Arc::new(Definition::snapshot(&configured)?);
        self.state().configured = configured.clone();
        let machine = configured.machine();
        self.activate(configured);
        Ok(machine)
    }

    /// Returns the active machine for a new QEMU. Empties the drives whose image this node has lost since the last one started.
    pub fn activate_without_missing_media(&self) -> Machine {
        let active = self.active();
        let usable = active.modified(media::empty_missing);
        if usable.description != active.description {
            self.activate(Arc::new(usable));
        }
        self.active().machine()
    }

    /// Binds a peer's description to this node's back ends, and validates the result like a local specification.
    ///
    /// # Errors
    /// A [`DefinitionError`] that names the device or the value.
    pub fn bind(&self, peer: &Description) -> Result<Description, DefinitionError> {
        let bound = bind::bind(&self.spec["machine"], peer)?;
        let mut spec = self.spec.clone();
        spec["machine"] = bound.machine.clone();
        let spec = Spec::parse(&serde_json::to_vec(&spec)?, Path::new("from the primary"))?;
        allowed::check(&spec.machine)?;
        Ok(bound)
    }

    /// Selects `definition` for the next QEMU. Returns false if the current QEMU already has it.
    ///
    /// # Errors
    /// The reason why QEMU recently failed to start with it.
    pub fn propose(&self, definition: Definition, now: Instant) -> Result<bool, String> {
        let mut state = self.state();
        let is_same = |other: &Definition| {
            let (other, proposed) = (&other.description.machine, &definition.description.machine);
            let sizes = proposed.get("disk_bytes");
            pending::changes(other, proposed).is_empty()
                && sizes.is_none_or(|sizes| *sizes == other["disk_bytes"])
                && proposed["xen_features"] == other["xen_features"]
        };
        if is_same(&state.active) {
            return Ok(false);
        }
        if let Some(failure) = &state.failed
            && is_same(&failure.definition)
            && now < failure.at + RETRY_INTERVAL
        {
            return Err(failure.reason.clone());
        }
        state.proposed = Some(Arc::new(definition));
        Ok(true)
    }

    /// Takes the proposed definition. The caller starts QEMU, then calls [`Self::activate`] or [`Self::reject`].
    pub fn take_proposed(&self) -> Option<Arc<Definition>> {
        self.state().proposed.take()
    }

    /// Records that QEMU failed to start with `definition`.
    pub fn reject(&self, definition: Arc<Definition>, reason: String, at: Instant) {
        self.state().failed = Some(Failure {
            definition,
            reason,
            at,
        });
    }

    /// Applies `change` to the active definition.
    ///
    /// # Errors
    /// See [`Self::record_media`].
    pub fn change_drive(&self, change: &DriveChange) -> io::Result<()> {
        let changed = self.active().modified(|machine| {
            match change.action {
                // The storage has the new size.
                DriveAction::Resize { .. } => machine["disk_bytes"] = json!([]),
                DriveAction::Withdraw => media::empty(&mut machine["cdroms"][change.index]),
                DriveAction::Insert { .. } | DriveAction::Eject => {
                    let medium = change.action.medium();
                    media::change(machine, change.index, medium, &self.spec["machine"]);
                }
            }
        });
        self.activate(Arc::new(changed));
        self.record_media()
    }

    /// Makes the changed media of the active definition apply to the next cold boot too.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub fn record_media(&self) -> io::Result<()> {
        let active = self.active();
        media::record(&active.description.machine)?;
        let recorded = media::with_recorded(&self.spec["machine"]);
        if let Some(drives) = recorded.get("cdroms") {
            let mut state = self.state();
            let configured =
                (state.configured).modified(|machine| machine["cdroms"] = drives.clone());
            state.configured = Arc::new(configured);
        }
        self.activate(active);
        Ok(())
    }

    /// Records `definition` as that of the current QEMU, and publishes its hardware and the pending changes.
    pub fn activate(&self, definition: Arc<Definition>) {
        let mut state = self.state();
        let configured = &state.configured.description.machine;
        let changes = pending::changes(&definition.description.machine, configured);
        let machine = &definition.description.machine;
        let hardware = MACHINE_KEYS.map(|key| (key, machine[key].clone()));
        (state.active, state.failed) = (definition, None);
        drop(state);
        if !changes.is_empty() {
            tracing::info!(
                ?changes,
                "using the running guest's definition; local changes apply at the next cold boot"
            );
        }
        self.publish(PENDING_FILE, &json!(changes));
        self.publish(MACHINE_FILE, &Value::from_iter(hardware));
    }

    fn publish(&self, file: &str, contents: &Value) {
        let path = self.runtime_dir.join(file);
        let temporary = path.with_extension("new");
        let written = fs::write(&temporary, contents.to_string());
        if let Err(error) = written.and_then(|()| fs::rename(&temporary, &path)) {
            tracing::warn!(%error, "failed to write {}", path.display());
        }
    }
}
