//! Drives QEMU directly, without an engine process.

use std::fs;

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::{self, Kind};
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{GuestError, Memory, Platform, Start};
use kemari_engine::spec::{Spec, TrackerPreference};
use kemari_engine::support::wake::Wake;
use serde_json::Value;

use super::{Lab, kvm};

/// Parses `spec` as the engine does and starts QEMU with the guest paused.
///
/// # Errors
/// Fails if this host cannot start the guest.
pub fn start(
    lab: &Lab,
    spec: &Value,
    accel: Accel,
    kind: Kind,
) -> Result<(Guest, Spec), GuestError> {
    start_as(lab, spec, &Platform::of(accel, kind), Start::Cold)
}

/// Like [`start`], and also for a QEMU that waits for a device state.
///
/// # Errors
/// Fails if this host cannot start the guest.
pub fn start_as(
    lab: &Lab,
    spec: &Value,
    platform: &Platform,
    how: Start,
) -> Result<(Guest, Spec), GuestError> {
    let file = lab.folder().join("spec.json");
    fs::write(&file, spec.to_string()).expect("write");
    let spec = Spec::read(&file).expect("valid");
    let wake = Wake::new().expect("an eventfd");
    let guest = Guest::start(&spec, platform, how, wake)?;
    Ok((guest, spec))
}

/// The tracker that `auto` selects for a small guest on this kernel. A suite can name another one for KVM.
pub fn default_tracker(accel: Accel) -> Kind {
    let requested = match accel {
        Accel::Kvm => serde_json::from_value(kvm::tracker()).expect("a tracker"),
        Accel::Tcg | Accel::Xen => TrackerPreference::Auto,
    };
    choice::choose(requested, accel, 0).expect("supported").kind
}

/// Like [`start`], with TCG and the default tracker, which all test hosts support.
pub fn emulated(lab: &Lab, spec: &Value) -> (Guest, Spec) {
    start(lab, spec, Accel::Tcg, default_tracker(Accel::Tcg)).expect("QEMU")
}

/// Enables dirty page tracking.
pub fn track(guest: &mut Guest) {
    guest.track().expect("tracking begins");
    while !guest.track_more().expect("continue tracking") {}
}
