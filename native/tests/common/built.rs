//! Builds the artifacts that `cargo test` does not build.

// No test binary needs all of them.
#![allow(dead_code)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The preload library, or the file that `KEMARI_TEST_PRELOAD` names. Building it does not compile the engine.
pub fn preload() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| match std::env::var_os("KEMARI_TEST_PRELOAD") {
        Some(path) => path.into(),
        None => built(&["-p", "kemari-preload"], "libkemari_preload.so"),
    })
}

/// The benchmark's `measure` program.
pub fn measure() -> PathBuf {
    built(&["--workspace", "--example", "measure"], "examples/measure")
}

/// Runs `cargo build` with the target selection `what`, and returns the path of `file` in the output directory.
fn built(what: &[&str], file: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_BIN_EXE_kemari-engine"))
        .parent()
        .expect("the binary has a parent directory");
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["build", "--locked", "--offline", "--quiet"])
        .args(what)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env("CARGO_TARGET_DIR", folder.parent().expect("target"));
    // Build scripts watch these variables, so inheriting them would cause a rebuild.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&*name);
        }
    }
    // The dev profile has another optimization level and would compile the engine again.
    let release = folder.ends_with("release");
    cargo.args(["--profile", if release { "release" } else { "test" }]);
    let output = cargo.output().expect("cargo");
    let path = folder.join(file);
    assert!(
        output.status.success() && path.is_file(),
        "failed to build {}: {}",
        path.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    path
}
