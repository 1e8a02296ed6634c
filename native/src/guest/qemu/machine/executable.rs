//! Identifies the QEMU build. Builds of the same version can contain different devices.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::Path;

use object::{Object, ReadCache};
use xxhash_rust::xxh3::Xxh3;

/// Returns the build id (`.note.gnu.build-id`) of process `pid`, or a digest of its executable if it has none.
///
/// Reads `/proc/PID/exe`, because the launch path may be a script or may have been replaced.
///
/// # Errors
/// If the program cannot be read.
pub fn build_of(pid: u32) -> io::Result<String> {
    let path = format!("/proc/{pid}/exe");
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("cannot read {path}: {error}"));
    let file = File::open(&path).map_err(named)?;
    identify(file).map_err(named)
}

/// Whether another file has taken the place of the executable of process `pid`, as after a package update.
pub fn is_replaced(pid: u32) -> bool {
    let target = fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
    let original = target
        .to_str()
        .and_then(|path| path.strip_suffix(" (deleted)"));
    original.is_some_and(|path| Path::new(path).exists())
}

/// Identifies an executable by its contents, like [`build_of`].
///
/// # Errors
/// If it cannot be read.
pub fn identify(mut file: impl Read + Seek) -> io::Result<String> {
    {
        let cache = ReadCache::new(&mut file);
        if let Ok(program) = object::File::parse(&cache)
            && let Ok(Some(id)) = program.build_id()
        {
            return Ok(id
                .iter()
                .fold(String::new(), |text, byte| format!("{text}{byte:02x}")));
        }
    }
    let mut digest = Xxh3::new();
    let mut buffer = vec![0; 1 << 16];
    file.rewind()?;
    loop {
        match file.read(&mut buffer)? {
            0 => {
                return Ok(format!(
                    "without a build id, digest {:016x}",
                    digest.digest()
                ));
            }
            count => digest.update(&buffer[..count]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn executable_without_a_build_id_is_identified_by_digest() {
        let file = |content: &[u8]| {
            let mut file = tempfile::tempfile().expect("file");
            file.write_all(content).expect("write");
            identify(file).expect("read")
        };
        let (one, other) = (file(b"#!/bin/sh"), file(b"#!/bin/bash"));
        assert!(one.starts_with("without a build id"), "{one}");
        assert_ne!(one, other);
        assert_eq!(one, file(b"#!/bin/sh"));
    }

    #[test]
    fn running_process_is_identified_by_its_build() {
        let ours = build_of(std::process::id()).expect("ours");
        assert_eq!(ours, build_of(std::process::id()).expect("again"));
        let missing = build_of(u32::MAX).expect_err("no such process");
        assert!(
            missing.to_string().contains("/proc/4294967295/exe"),
            "{missing}"
        );
    }
}
