//! Fuzzes the NBD server's negotiation and request parser.

use std::io::{self, Cursor, Read, Write};

use kemari_engine::disk::nbd::{Command, Export, Outcome, Request, negotiate, reply};

const EXPORT: Export = Export {
    bytes: 1 << 20,
    block_bytes: 512,
    read_only: false,
    trims: true,
};

/// A client that discards all replies.
struct Client<'a>(Cursor<&'a [u8]>);

impl Read for Client<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)
    }
}

impl Write for Client<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn run(data: &[u8]) {
    let mut client = Client(Cursor::new(data));
    if !matches!(negotiate(&mut client, &EXPORT), Ok(Outcome::Serve)) {
        return;
    }
    while let Ok(Some(request)) = Request::read(&mut client, &EXPORT) {
        if let Ok(
            Command::Read(range) | Command::Write { range, .. } | Command::Zero { range, .. },
        ) = &request.command
        {
            assert!(range.start < range.end && range.end <= EXPORT.bytes);
            assert!((range.start | range.end).is_multiple_of(EXPORT.block_bytes.into()));
        }
        if let Ok(Command::Trim { range, .. }) = &request.command {
            assert!(range.start < range.end && range.end <= EXPORT.bytes);
        }
        let position = client.0.position() + u64::from(request.payload);
        client.0.set_position(position);
        reply(request.cookie, request.command.map(|_| ()));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let option = |number: u32, data: &[u8]| {
        let length = u32::try_from(data.len())
            .expect("the value fits the integer type")
            .to_be_bytes();
        [&b"IHAVEOPT"[..], &number.to_be_bytes(), &length, data].concat()
    };
    let request = |kind: u16, flags: u16, offset: u64, length: u32| {
        let mut bytes = 0x2560_9513_u32.to_be_bytes().to_vec();
        bytes.extend(flags.to_be_bytes());
        bytes.extend(kind.to_be_bytes());
        bytes.extend([7; 8]);
        bytes.extend(offset.to_be_bytes());
        bytes.extend(length.to_be_bytes());
        bytes
    };
    let go = [&[0; 4][..], &[0; 2]].concat();
    let flags = 3_u32.to_be_bytes();
    vec![
        [
            &flags[..],
            &option(7, &go),
            &request(0, 0, 512, 1024),
            &request(1, 1, 0, 512),
            &[9; 512],
            &request(6, 2, 4096, 4096),
            &request(4, 0, 4096, 4096),
            &request(3, 0, 0, 0),
            &request(2, 0, 0, 0),
        ]
        .concat(),
        [&flags[..], &option(3, &[]), &option(1, b"disk")].concat(),
    ]
}
