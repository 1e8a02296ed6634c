//! Imitates QEMU's save of a device state that fills its write buffer.

use std::fs::File;
use std::io::{BufRead, BufReader, IoSlice, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::process::{Command, Stdio};
use std::time::Duration;

use kemari_engine::guest::qemu::monitor::state_gate::StateGate;
use kemari_engine::sys::clock_page::ClockPage;
use kemari_engine::sys::process::spawn_bound;

use crate::built;

const BUFFER_BYTES: usize = 32 << 10;
/// One process saves these states in turn. The first ends exactly with its buffer.
const STATE_BYTES: [usize; 3] = [BUFFER_BYTES, 100_000, BUFFER_BYTES + 1];
const PIPE: &str = "KEMARI_TEST_PIPE";

fn state(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().skip(bytes % 7).take(bytes).collect()
}

/// Begins each save at a line of standard input, and prints a line before it closes the pipe.
pub fn run() {
    let path = format!("/proc/self/fd/{}", std::env::var(PIPE).expect("a pipe"));
    for (bytes, _) in STATE_BYTES.into_iter().zip(std::io::stdin().lines()) {
        let mut pipe = File::create(&path).expect("open the pipe");
        for buffer in state(bytes).chunks(BUFFER_BYTES) {
            let (one, other) = buffer.split_at(buffer.len() / 3);
            let written = pipe.write_vectored(&[IoSlice::new(one), IoSlice::new(other)]);
            assert_eq!(written.expect("write"), buffer.len());
        }
        println!("saved");
    }
}

pub fn test() {
    let gate = StateGate::create().expect("create the pipe");
    let page = ClockPage::create().expect("create the clock page");
    let mut command = Command::new(std::env::current_exe().expect("locate the test binary"));
    command
        .args(["child", "state-pipe"])
        .env("LD_PRELOAD", built::preload())
        .env("KEMARI_PRELOAD_CLOCK", page.as_fd().as_raw_fd().to_string())
        .envs(["KEMARI_PRELOAD_STATE", PIPE].map(|name| (name, gate.path_in_qemu())))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = spawn_bound(command, &[page.as_fd(), gate.as_fd()]).expect("spawn");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    for bytes in STATE_BYTES {
        gate.shut().expect("an empty pipe");
        writeln!(child.stdin.as_ref().expect("a pipe")).expect("begin a save");
        assert_eq!(lines.next().expect("a line").expect("read"), "saved");
        // The close would have ended by now, if nothing blocked it.
        std::thread::sleep(crate::PAUSE / 10);
        gate.verify_and_open(child.id()).expect("the gate holds");
        let mut read = vec![0; bytes + 1];
        let length = gate.read(&mut read, Duration::from_secs(60)).expect("read");
        assert!(read[..length] == state(bytes), "{length} of {bytes} bytes");
    }
    assert!(child.wait().expect("wait").success());
}
