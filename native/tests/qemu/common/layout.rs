//! The devices of a guest that virt-install has created.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::shell::add_to_cmdline;

pub fn with_virt_install_devices(mut spec: Value) -> Value {
    let layout = include_str!("../../../../test/bench/layouts/virt-install.json");
    let folder = PathBuf::from(spec["runtime_dir"].as_str().expect("a path"));
    let machine = &mut spec["machine"];
    merge(machine, &serde_json::from_str(layout).expect("JSON"));
    machine["guest_agent"]["socket"] = json!(folder.join("guest-agent.sock"));
    machine["memory_mib"] = json!(192);
    add_to_cmdline(
        &mut spec,
        "kemari.modules=xhci-pci,usbhid,hid-generic,virtio_console",
    );
    spec
}

/// Copies each value of `source` to the same place in `target`.
fn merge(target: &mut Value, source: &Value) {
    match (target, source) {
        (Value::Object(target), Value::Object(source)) => {
            for (key, value) in source {
                merge(target.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(target), Value::Array(source)) if target.len() == source.len() => {
            for (target, source) in target.iter_mut().zip(source) {
                merge(target, source);
            }
        }
        (target, source) => *target = source.clone(),
    }
}
