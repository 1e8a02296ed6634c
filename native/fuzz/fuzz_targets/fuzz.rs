//! The program that libFuzzer drives.
#![no_main]

use std::sync::OnceLock;

use kemari_fuzz::Target;
use libfuzzer_sys::fuzz_target;

static TARGET: OnceLock<Target> = OnceLock::new();

/// Makes writes to a closed socket return an error. Rust's runtime normally does this, but libFuzzer provides its own
/// `main`.
fn ignore_broken_pipes() {
    // SAFETY: no other thread runs yet, and `SIG_IGN` installs no handler.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
}

fuzz_target!(init: ignore_broken_pipes(), |data: &[u8]| {
    let target = TARGET.get_or_init(|| {
        let name = std::env::var("KEMARI_FUZZ_TARGET").unwrap_or_default();
        Target::by_name(&name)
            .unwrap_or_else(|| panic!("unknown target in KEMARI_FUZZ_TARGET: \"{name}\""))
    });
    (target.run)(data);
});
