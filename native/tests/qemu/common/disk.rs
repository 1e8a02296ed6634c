//! Guest disks and the client of the guest's write verifier.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use kemari_engine::disk::{identity_of, label_of};
use serde_json::{Value, json};

use super::Lab;
use super::client::connect;

pub const ENTRY_BYTES: usize = 4096;
pub const ENTRIES: usize = 4096;

/// Creates a disk image that both nodes share.
pub fn store(lab: &Lab) -> PathBuf {
    let path = lab.folder().join("store");
    fs::write(&path, vec![0; ENTRIES * ENTRY_BYTES]).expect("a store");
    path
}

/// Adds a disk to `spec`.
pub fn with(mut spec: Value, disk: Value) -> Value {
    let disks = spec["machine"]["disks"].as_array_mut().expect("a list");
    disks.push(disk);
    spec
}

pub fn with_disk(spec: Value, store: &Path) -> Value {
    let source = json!({"kind": "local", "path": store});
    let disk = json!({"source": source, "format": "raw", "read_only": false, "serial": "shared"});
    with(spec, disk)
}

/// Adds a replicated disk to `spec`. Also returns the path of this node's replica.
pub fn with_replicated_disk(spec: Value, lab: &Lab, node: u8) -> (Value, PathBuf) {
    let path = lab.folder().join(format!("copy-{node}"));
    let marks = lab.folder().join(format!("copy-{node}.marks"));
    // The replicas start with different contents and no valid entries.
    fs::write(&path, vec![node - 1; ENTRIES * ENTRY_BYTES]).expect("a copy");
    let identity = identity_of(&path).expect("identify the copy");
    let permit = label_of(&path.display().to_string(), &identity);
    fs::write(marks.with_extension("overwrite"), permit).expect("permit the resync");
    let source = json!({"kind": "local", "path": path});
    let disk = json!({"source": source, "format": "raw", "read_only": false, "serial": "copied", "marks": marks});
    (with(spec, disk), path)
}

/// Counts the consecutive valid entries at the start of an image.
pub fn stored(store: &Path) -> usize {
    let content = fs::read(store).expect("the store");
    let is_there = |number: usize| {
        let line = format!("entry {number}\n");
        let entry = &content[number * ENTRY_BYTES..][..ENTRY_BYTES];
        let wanted = line.bytes().cycle();
        entry.iter().copied().eq(wanted.take(ENTRY_BYTES))
    };
    (0..ENTRIES).take_while(|&number| is_there(number)).count()
}

/// A connection to the guest's write verifier.
pub struct WriteVerifier {
    pub stream: TcpStream,
    pub lines: BufReader<TcpStream>,
    /// Number of entries that the guest has confirmed as durable.
    pub confirmed: usize,
}

impl WriteVerifier {
    pub fn open() -> Self {
        let stream = connect(7000);
        let lines = BufReader::new(stream.try_clone().expect("clone"));
        let confirmed = 0;
        Self {
            stream,
            lines,
            confirmed,
        }
    }

    pub fn request_write(&mut self) {
        writeln!(self.stream, "note {}", self.confirmed).expect("send the request");
    }

    pub fn read_reply(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).expect("an answer");
        line
    }

    pub fn write(&mut self, more: usize) {
        for _ in 0..more {
            self.request_write();
            assert_eq!(self.read_reply(), format!("note {}\n", self.confirmed));
            self.confirmed += 1;
        }
    }

    /// Asserts that the guest reads back exactly the confirmed entries.
    pub fn check(&mut self) {
        writeln!(self.stream, "noted").expect("send the request");
        assert_eq!(self.read_reply(), format!("noted {}\n", self.confirmed));
    }
}
