//! Fuzzes the validation of the definition that a primary sends to a secondary.

use std::path::Path;
use std::sync::LazyLock;

use kemari_engine::definition::{Description, Registry};
use serde_json::{Value, json};

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let golden = include_str!("../../../test/contract/spec/disks.json");
    let mut spec: Value = serde_json::from_str(golden).expect("the golden sample is JSON");
    for pointer in ["/firmware", "/kernel", "/initrd", "/video/firmware"] {
        if let Some(path @ Value::String(_)) = spec["machine"].pointer_mut(pointer) {
            *path = json!("/dev/null");
        }
    }
    // The registry only logs its failure to write there.
    Registry::new(spec, Path::new("/nonexistent").to_owned()).expect("/dev/null is readable")
});

/// An accepted definition must keep the local executables, extra arguments and disk sources.
pub fn run(data: &[u8]) {
    let Ok(peer) = serde_json::from_slice::<Description>(data) else {
        return;
    };
    let Ok(bound) = REGISTRY.bind(&peer) else {
        return;
    };
    let active = REGISTRY.active();
    let local = &active.description().machine;
    for key in ["qemu", "storage_daemon", "console_log", "qemu_arguments"] {
        assert_eq!(bound.machine[key], local[key]);
    }
    let sources = |machine: &Value| -> Vec<Value> {
        let disks = machine["disks"].as_array().into_iter().flatten();
        disks.map(|disk| disk["source"].clone()).collect()
    };
    for source in sources(&bound.machine) {
        assert!(sources(local).contains(&source));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let active = REGISTRY.active();
    REGISTRY
        .bind(active.description())
        .expect("the local definition is valid");
    vec![serde_json::to_vec(active.description()).expect("in-memory operation succeeds")]
}
