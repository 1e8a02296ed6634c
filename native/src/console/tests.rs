use std::fs::{self, File};
use std::io::{PipeReader, PipeWriter, Read, Write, pipe};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;

use super::client::{Ending, run_session};
use super::{Console, Input};

/// A relay, and the ends of its pipes that QEMU would have.
struct Fixture {
    folder: TempDir,
    input: PipeReader,
    output: PipeWriter,
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (relay_input, input) = Input::create().expect("pipe");
        let (relay_output, output) = pipe().expect("pipe");
        let socket = folder.path().join("socket");
        Console::open(&folder.path().join("log"))
            .and_then(|console| console.serve(&socket, Arc::new(relay_input), relay_output.into()))
            .expect("start the relay");
        Self {
            folder,
            input,
            output,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns once the relay has accepted the client.
    fn connect(&mut self) -> UnixStream {
        let mut client = UnixStream::connect(self.path("socket")).expect("connect");
        client.write_all(b"?").expect("type");
        assert_eq!(read(&mut self.input, 1), b"?");
        client
    }
}

fn read(source: &mut impl Read, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    source.read_exact(&mut bytes).expect("read");
    bytes
}

fn file(end: impl Into<OwnedFd>) -> File {
    File::from(end.into())
}

#[test]
fn output_reaches_the_client_and_the_private_log() {
    let mut console = Fixture::new();
    let mut client = console.connect();
    console.output.write_all(b"login: ").expect("print");
    assert_eq!(read(&mut client, 7), b"login: ");
    assert_eq!(fs::read(console.path("log")).expect("log"), b"login: ");
    for name in ["log", "socket"] {
        let mode = fs::metadata(console.path(name)).expect(name).permissions();
        assert_eq!(mode.mode() & 0o777, 0o600);
    }
}

/// Prints `bytes` bytes while a client reads nothing. Returns how many the client got, and the size of each log file.
fn print_with_stalled_client(bytes: usize) -> (usize, Vec<u64>) {
    let mut console = Fixture::new();
    let mut stalled = console.connect();
    console.output.write_all(&vec![b'x'; bytes]).expect("print");
    let logs = ["log", "log.1", "log.2", "log.3", "log.4"].map(|name| console.path(name));
    drop(console.output);
    let mut seen = Vec::new();
    stalled.read_to_end(&mut seen).expect("end of the session");
    let files = logs.iter().flat_map(fs::metadata);
    (seen.len(), files.map(|file| file.len()).collect())
}

#[test]
fn stalled_client_does_not_block_the_guest_or_shorten_the_log() {
    let (seen, sizes) = print_with_stalled_client(7 << 20);
    assert!(seen < 7 << 20);
    assert_eq!(sizes.iter().sum::<u64>(), 7 << 20);
}

#[test]
fn endless_output_fills_only_four_files_of_2_mib() {
    let (_, sizes) = print_with_stalled_client(21 << 20);
    assert_eq!(sizes.len(), 4);
    assert!(sizes.iter().all(|size| *size < (2 << 20) + 4096));
}

#[test]
fn new_client_replaces_the_current_one() {
    let mut console = Fixture::new();
    let first = console.connect();
    let mut second = console.connect();
    let (keys, _keyboard) = pipe().expect("pipe");
    let screen = tempfile::tempfile().expect("a file");
    let ending = run_session(&first, &file(keys), &screen).expect("session");
    assert_eq!(ending, Ending::Disconnected);
    console.output.write_all(b"$").expect("print");
    assert_eq!(read(&mut second, 1), b"$");
}

#[test]
fn escape_ends_the_session_and_is_not_sent() {
    let mut console = Fixture::new();
    let client = console.connect();
    let (keys, mut keyboard) = pipe().expect("pipe");
    keyboard.write_all(b"ls\x03\x1dlate").expect("type");
    let screen = tempfile::tempfile().expect("a file");
    let ending = run_session(&client, &file(keys), &screen).expect("session");
    assert_eq!(ending, Ending::Left);
    assert_eq!(read(&mut console.input, 3), b"ls\x03");
    // The next byte that the guest receives comes from the next client.
    console.connect();
}

#[test]
fn escape_works_while_the_guest_takes_no_input() {
    let mut console = Fixture::new();
    let client = console.connect();
    let (keys, mut keyboard) = pipe().expect("pipe");
    let screen = tempfile::tempfile().expect("a file");
    let session = std::thread::spawn(move || run_session(&client, &file(keys), &screen));
    keyboard.write_all(&vec![b'x'; 2 << 20]).expect("paste");
    keyboard.write_all(b"\x1d").expect("type");
    assert_eq!(session.join().expect("join").ok(), Some(Ending::Left));
}

#[test]
fn a_closed_input_drops_unread_and_later_bytes() {
    let (input, mut qemu_end) = Input::create().expect("pipe");
    input.send(b"unread");
    input.close();
    input.send(b"later");
    input.open();
    input.send(b"resumed");
    assert_eq!(read(&mut qemu_end, 7), b"resumed");
}
