//! Tests of memory files and their mappings.

use super::*;
use std::os::fd::AsRawFd;

#[test]
fn bytes_written_through_one_mapping_are_read_through_another() {
    let file = MemoryFile::create("test", 8192).expect("memfd");
    file.reserve().expect("reserve");
    let mut one = SharedMapping::new(&file).expect("map");
    let other = SharedMapping::new(&file).expect("map");
    one.copy_in(4096, b"abc");
    let mut read = [0; 3];
    other.copy_out(4096, &mut read);
    assert_eq!(&read, b"abc");
    one.zero(4096, 3);
    other.copy_out(4096, &mut read);
    assert_eq!(read, [0; 3]);
    let page = [7; 4096];
    one.write_through(4096, &page);
    let mut read = [0; 4097];
    other.copy_out(4095, &mut read);
    assert_eq!((read[0], &read[1..]), (0, &page[..]));
}

#[test]
fn bulk_reads_and_zeroing_leave_untouched_pages_untouched() {
    let file = MemoryFile::create("test", 8 * BULK_BYTES).expect("memfd");
    file.reserve().expect("reserve");
    let mut mapping = SharedMapping::new(&file).expect("map");
    // The first page of the copy lies in another huge page than the data.
    let (start, data) = (4 * BULK_BYTES - PAGE_BYTES, 4 * BULK_BYTES + 9);
    mapping.copy_in(data, b"abc");
    let mut read = vec![1; BULK_BYTES];
    mapping.copy_out(start, &mut read);
    assert_eq!(&read[data - start..][..3], b"abc");
    assert_eq!(read.iter().filter(|&&byte| byte != 0).count(), 3);
    mapping.zero_through(0, data + 2);
    mapping.copy_out(data, &mut read[..3]);
    assert_eq!(&read[..3], b"\0\0c");
    assert!(!mapping.is_resident(start) && mapping.is_resident(data));
}

#[test]
fn a_bulk_read_finds_a_single_byte_in_untouched_ram() {
    let last_page = BULK_BYTES - PAGE_BYTES;
    for data in [0, PAGE_BYTES, last_page - 1, last_page, BULK_BYTES - 1] {
        let file = MemoryFile::create("test", 2 * BULK_BYTES).expect("memfd");
        file.reserve().expect("reserve");
        let mut mapping = SharedMapping::new(&file).expect("map");
        mapping.copy_in(data, &[7]);
        let mut read = vec![1; BULK_BYTES];
        mapping.copy_out(0, &mut read);
        let found = read.iter().enumerate().filter(|(_, byte)| **byte != 0);
        assert_eq!(found.collect::<Vec<_>>(), [(data, &7)]);
    }
}

#[test]
fn failed_pwrite_falls_back_to_mapping() {
    let file = MemoryFile::create("test", 8192).expect("memfd");
    let mut mapping = SharedMapping::new(&file).expect("map");
    let read_only = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    mapping.file = std::fs::File::open(read_only).expect("open").into();
    mapping.write_through(4096, b"abc");
    let mut read = [0; 3];
    mapping.copy_out(4096, &mut read);
    assert_eq!(&read, b"abc");
}

#[test]
#[should_panic(expected = "outside a mapping")]
fn a_copy_beyond_the_end_is_a_programming_error() {
    let file = MemoryFile::create("test", 4096).expect("memfd");
    SharedMapping::new(&file)
        .expect("map")
        .copy_out(4095, &mut [0; 2]);
}
