//! Run-time skips, which Rust's test harness lacks. `test/runner/tally.ts` counts them.

use std::io::Write;

/// Reports that the current test cannot run on this host. The test must return after this call.
pub fn skip(reason: &str) {
    // The harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed test");
    let line = format!("SKIPPED: {test}: {}\n", reason.replace('\n', " "));
    // The harness would capture `eprintln!`. A single write keeps parallel tests from splitting the line.
    std::io::stderr()
        .write_all(line.as_bytes())
        .expect("write to stderr");
}
