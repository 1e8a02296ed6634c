//! Boots, protects and kills a guest.

use serde_json::Value;

use super::client::guest_command;
use super::engine::{Engine, wait_gone};
use super::eventually;

fn wait_for_boot(engine: &Engine, trigger: impl FnOnce()) {
    let boots = || engine.console().matches("READY").count();
    let before = boots();
    trigger();
    eventually("the guest boots", || (boots() > before).then_some(()));
}

pub fn cold_boot(spec: &Value, generation: u64) -> Engine {
    let engine = Engine::start(spec);
    wait_for_boot(&engine, || {
        engine.promote("cold", generation).expect("cold");
    });
    engine
}

pub fn reboot(engine: &Engine) {
    wait_for_boot(engine, || drop(guest_command("reboot", false)));
}

pub fn protect(primary: &Engine, spec: &Value) -> Engine {
    let secondary = Engine::start(spec);
    primary.wait_state("protected");
    secondary
}

pub fn kill(engine: Engine) {
    let qemu = engine.qemu_pid();
    engine.kill();
    wait_gone(qemu);
}
