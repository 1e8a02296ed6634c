//! The journal that a guest of release 0.5.0 has left.

use std::io::Read;
use std::process::Command;

use super::super::record::{MAGIC, Origin, Record};
use super::*;

/// The blocks that the guest has written. Each starts with its number.
const ENTRIES: std::ops::Range<usize> = 20..118;

#[test]
fn released_journal_is_merged_whole() {
    let fixture = "../test/fixtures/released/0.5.0/journal/failover.journal.gz";
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture);
    let contents = Command::new("zcat")
        .arg(fixture)
        .output()
        .expect("zcat")
        .stdout;
    let (mut rest, mut checksum) = (contents.strip_prefix(MAGIC).expect("the magic"), 0);
    let mut records: Vec<_> =
        std::iter::from_fn(|| Record::decode(&mut checksum, &mut rest)).collect();
    assert!(rest.iter().all(|&byte| byte == 0), "a record is unreadable");

    // The journal names the original image file, so the test gives it a new one.
    let site = Site::new();
    let Record::Disk(Origin { name, bytes, stamp }) = &mut records[0] else {
        panic!("the journal starts without a disk");
    };
    assert_eq!((name.as_str(), *bytes), ("/srv/vm1.img", 2 << 30));
    let image = site.path("b");
    fs::File::create(&image)
        .and_then(|file| file.set_len(*bytes))
        .expect("create the image");
    (*name, *stamp) = (image.display().to_string(), 0);
    JournalFile::create(&site.path("journal"), 1 << 20, &records).expect("write the journal");
    site.merge(&site.disks(&["b"])).expect("merge");

    let mut merged = vec![0; ENTRIES.end * BLOCK];
    fs::File::open(image)
        .and_then(|mut file| file.read_exact(&mut merged))
        .expect("read the image");
    for entry in ENTRIES {
        assert!(
            merged[entry * BLOCK..].starts_with(format!("entry {entry}\n").as_bytes()),
            "{entry}"
        );
    }
}
