//! Runs shell commands on the host, or in a test guest that was booted with `kemari.shell=1`.

use std::io::{Read, Write};
use std::process::Command;

use serde_json::{Value, json};

use super::client::connect;

/// Adds `words` to the kernel command line in `spec`.
pub fn add_to_cmdline(spec: &mut Value, words: &str) {
    let cmdline = &mut spec["machine"]["cmdline"];
    *cmdline = json!(format!("{} {words}", cmdline.as_str().expect("cmdline")));
}

/// Runs a busybox shell command in the guest and returns its trimmed output, including standard error.
pub fn run(command: &str) -> String {
    let mut stream = connect(7001);
    let script = format!("exec 2>&1\n{command}\nexit\n");
    stream.write_all(script.as_bytes()).expect("send a command");
    let mut output = String::new();
    stream.read_to_string(&mut output).expect("command output");
    output.trim().to_owned()
}

/// Runs a shell script in the namespaces of this thread, asserts its success and returns its output.
pub fn on_host(script: &str) -> String {
    let output = (Command::new("sh").args(["-exc", script]).output()).expect("sh");
    let trace = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{trace}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
