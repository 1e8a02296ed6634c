//! The pipe that receives the device state and blocks QEMU until the engine has captured guest RAM.
//!
//! ```text
//!  engine    send save           scan, copy         open ──► read
//!  QEMU            stop, save, write ··· blocked ···     ──► written, close, cont
//!                  └─────────── the guest is paused ─────────────────┘
//! ```
//! `xen-save-devices-state` stops the guest, writes its state and resumes it. The shut pipe is smaller than the state, so
//! the write blocks until the engine opens the gate by enlarging the pipe. One command and one wakeup of QEMU's main thread
//! thus replace stop, save and cont. QEMU closes the pipe before it resumes the guest after a complete save. An open write end
//! and a later end of file therefore prove that the guest was still paused.
//!
//! A state can exceed QEMU's write buffer. The preload library then delays the blocking write until the close, so that QEMU
//! saves its remaining devices during the scan and the copy. If one of them fails, QEMU resumes the guest without closing the
//! pipe. The engine then never reads the end of that state, and commits nothing.

use std::cell::{Cell, RefCell};
use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, fcntl_setpipe_size, pipe_with};

use crate::support::deadline::Deadline;

use crate::guest::error::{GuestError, call};
use crate::limits::{DEVICE_STATE_GATE_BYTES, DEVICE_STATE_PIPE_BYTES};

/// QEMU's working directory, in which a descriptor number is a valid path. It also becomes QEMU's root directory.
pub const WORKING_DIRECTORY: &str = "/proc/self/fd";

/// The pipe.
#[derive(Debug)]
pub struct StateGate {
    reader: OwnedFd,
    /// Keeps a write end open until QEMU opens one. Without a writer, poll(2) would return `POLLHUP` immediately.
    placeholder_writer: RefCell<Option<OwnedFd>>,
    /// The pipe's path in the engine.
    path: CString,
    /// The capacity of the open gate. If the state did not fit, the guest would stay paused until the engine reads it.
    open_bytes: Cell<usize>,
}

impl StateGate {
    /// Creates an open gate without a writer.
    ///
    /// # Errors
    /// Returns the error from `pipe2(2)` or `fchmod(2)`.
    pub fn create() -> io::Result<Self> {
        let (reader, _) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // QEMU reopens the pipe for writing as another user. Only a process that has the descriptor can reach it.
        rustix::fs::fchmod(&reader, Mode::RUSR | Mode::WUSR | Mode::WOTH)?;
        let path = format!("{WORKING_DIRECTORY}/{}", reader.as_raw_fd());
        Ok(Self {
            reader,
            placeholder_writer: RefCell::default(),
            path: CString::new(path)?,
            open_bytes: Cell::new(DEVICE_STATE_PIPE_BYTES),
        })
    }

    /// The pipe's path in QEMU, relative to [`WORKING_DIRECTORY`]. It is short because QEMU parses it byte by byte at every
    /// checkpoint. QEMU inherits only the read end, because an inherited write end would prevent end of file.
    pub fn path_in_qemu(&self) -> String {
        self.reader.as_raw_fd().to_string()
    }

    /// Shrinks the pipe to [`DEVICE_STATE_GATE_BYTES`]. The pipe must be empty.
    ///
    /// # Errors
    /// Returns the error from `fcntl(2)`.
    pub fn shut(&self) -> io::Result<()> {
        Ok(fcntl_setpipe_size(&self.reader, DEVICE_STATE_GATE_BYTES).map(|_| ())?)
    }

    /// Prepares the pipe for polling after the save command was sent. See [`StateGate::is_reached`].
    ///
    /// # Errors
    /// Returns the error from `open(2)`.
    pub fn await_writer(&self) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let placeholder_writer = rustix::fs::open(&self.path, flags, Mode::empty())?;
        self.placeholder_writer.replace(Some(placeholder_writer));
        Ok(())
    }

    /// Whether QEMU has begun to write, which means that the guest is paused. QEMU has then serialised up to one write
    /// buffer (32 KiB). It saves the rest while the engine captures guest RAM. The checkpoint stays
    /// consistent, because no supported device writes to guest RAM while it is saved.
    pub fn is_reached(&self, flags: PollFlags) -> bool {
        let is_reached = flags.contains(PollFlags::IN);
        if is_reached {
            // Leave QEMU as the only writer, so that its close is visible.
            self.placeholder_writer.take();
        }
        is_reached
    }

    /// Whether the gate still blocks QEMU. If so, the guest has not run since QEMU reached the gate.
    ///
    /// # Errors
    /// Returns the error from `poll(2)`.
    pub fn holds(&self) -> io::Result<bool> {
        let mut pipe = [PollFd::new(&self.reader, PollFlags::IN)];
        poll(&mut pipe, Some(&Timespec::default()))?;
        Ok(!pipe[0].revents().contains(PollFlags::HUP))
    }

    /// Verifies that the gate still blocks the QEMU process `pid`, then opens it.
    ///
    /// # Errors
    /// [`GuestError::ResumedEarly`] if QEMU has already passed the gate.
    pub fn verify_and_open(&self, pid: u32) -> Result<(), GuestError> {
        if !self.holds().map_err(call("poll"))? {
            return Err(GuestError::ResumedEarly { pid });
        }
        self.open().map_err(call("fcntl(F_SETPIPE_SZ)"))
    }

    /// Enlarges the pipe, so that QEMU can finish writing and continue.
    ///
    /// # Errors
    /// Returns the error from `fcntl(2)`.
    pub fn open(&self) -> io::Result<()> {
        self.placeholder_writer.take();
        let mut bytes = self.open_bytes.get();
        loop {
            match fcntl_setpipe_size(&self.reader, bytes) {
                // A size above fs.pipe-max-size needs CAP_SYS_RESOURCE.
                Err(rustix::io::Errno::PERM) if bytes > DEVICE_STATE_PIPE_BYTES => bytes /= 2,
                result => return Ok(result.map(|_| ())?),
            }
        }
    }

    /// Reads the state to its end into `into`, waiting for QEMU to write it; returns its length.
    ///
    /// # Errors
    /// `FileTooLarge` if it does not fit, `TimedOut` at the deadline.
    pub fn read(&self, into: &mut [u8], timeout: Duration) -> io::Result<usize> {
        let mut deadline = Deadline::after(timeout);
        let mut length = 0;
        loop {
            if length == into.len() {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            match rustix::io::read(&self.reader, &mut into[length..]) {
                Ok(0) => {
                    self.make_room_for(length);
                    return Ok(length);
                }
                Ok(count) => length += count,
                Err(rustix::io::Errno::AGAIN) => self.wait(deadline.next_step())?,
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Sizes the open gate for the next state. That state may be larger, and QEMU's writes can leave pages partly empty.
    fn make_room_for(&self, state_bytes: usize) {
        let wanted = (state_bytes + state_bytes / 4).next_power_of_two();
        self.open_bytes.set(wanted.max(self.open_bytes.get()));
    }

    /// Discards the data in the pipe.
    ///
    /// # Errors
    /// Returns the error from `read(2)`.
    pub fn empty(&self) -> io::Result<()> {
        let mut discarded = [0; 16 << 10];
        loop {
            match rustix::io::read(&self.reader, &mut discarded) {
                Ok(0) | Err(rustix::io::Errno::AGAIN) => return Ok(()),
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn wait(&self, left: Duration) -> io::Result<()> {
        let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
        match poll(
            &mut [PollFd::new(&self.reader, PollFlags::IN)],
            Some(&timeout),
        ) {
            Ok(0) if left.is_zero() => Err(io::ErrorKind::TimedOut.into()),
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl AsFd for StateGate {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.reader.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Instant;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Imitates QEMU: opens the pipe by path, writes, closes, then sets `finished`.
    fn save(
        gate: &StateGate,
        state: Vec<u8>,
        finished: &'static AtomicBool,
    ) -> std::thread::JoinHandle<()> {
        let path = format!("/proc/self/fd/{}", gate.path_in_qemu());
        std::thread::spawn(move || {
            let mut file = std::fs::OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .open(path)
                .expect("a pipe is opened for writing");
            file.write_all(&state).expect("written");
            drop(file);
            finished.store(true, Ordering::SeqCst);
        })
    }

    fn reached(gate: &StateGate) {
        let mut pipe = [PollFd::new(gate, PollFlags::IN)];
        while !gate.is_reached(pipe[0].revents()) {
            poll(&mut pipe, Some(&Timespec::default())).expect("poll");
            std::thread::yield_now();
        }
    }

    #[test]
    fn discarded_state_does_not_block_the_next_save() {
        static FINISHED: AtomicBool = AtomicBool::new(false);
        let gate = StateGate::create().expect("pipe");
        gate.shut().expect("empty");
        let saving = save(&gate, vec![7; 100_000], &FINISHED);
        reached(&gate);
        gate.open().expect("room for all of it");
        saving.join().expect("written");
        gate.shut().expect_err("it is full");
        gate.empty().expect("read");
        gate.shut().expect("empty");
    }

    #[test]
    fn gate_blocks_the_writer_on_every_save() {
        static FINISHED: AtomicBool = AtomicBool::new(false);
        let gate = StateGate::create().expect("pipe");
        for (round, bytes) in [10_050usize, 4097, 65_536, 300_000].into_iter().enumerate() {
            let state: Vec<u8> = (0..bytes)
                .map(|n| u8::try_from((n + round) % 251).expect("small"))
                .collect();
            FINISHED.store(false, Ordering::SeqCst);
            gate.shut().expect("empty");
            gate.await_writer().expect("open");
            let mut pipe = [PollFd::new(&gate, PollFlags::IN)];
            let ready = poll(&mut pipe, Some(&Timespec::default())).expect("poll");
            assert_eq!(
                ready, 0,
                "poll must block until the writer reaches the gate"
            );
            let saving = save(&gate, state.clone(), &FINISHED);
            reached(&gate);
            // Give the writer time to finish if it is not blocked.
            std::thread::sleep(Duration::from_millis(20));
            assert!(gate.holds().expect("poll") && !FINISHED.load(Ordering::SeqCst));
            gate.verify_and_open(7).expect("held until now");
            let mut into = vec![0; bytes + 1];
            let length = gate.read(&mut into, TIMEOUT).expect("read");
            assert_eq!(into[..length], state);
            assert!(!gate.holds().expect("poll"));
            // The writer may finish after the reader has seen end of file.
            saving.join().expect("writer finished");
        }
    }

    #[test]
    fn open_gate_takes_a_whole_state_as_large_as_the_last() {
        static FINISHED: AtomicBool = AtomicBool::new(false);
        let gate = StateGate::create().expect("pipe");
        let bytes = 3 * DEVICE_STATE_PIPE_BYTES;
        for is_known in [false, true] {
            gate.shut().expect("empty");
            let saving = save(&gate, vec![7; bytes], &FINISHED);
            reached(&gate);
            gate.verify_and_open(7).expect("held until now");
            let deadline = Instant::now() + TIMEOUT;
            while is_known && gate.holds().expect("poll") {
                assert!(Instant::now() < deadline, "the writer waits for a reader");
                std::thread::yield_now();
            }
            let length = gate.read(&mut vec![0; bytes + 1], TIMEOUT).expect("read");
            assert_eq!(length, bytes);
            saving.join().expect("written");
        }
    }

    #[test]
    fn state_too_small_to_block_the_writer_is_detected() {
        static FINISHED: AtomicBool = AtomicBool::new(false);
        let gate = StateGate::create().expect("pipe");
        gate.shut().expect("empty");
        save(&gate, vec![1; 4096], &FINISHED);
        while !FINISHED.load(Ordering::SeqCst) {
            std::thread::yield_now();
        }
        assert!(!gate.holds().expect("poll"));
        // RAM captured during this save could be inconsistent.
        let refused = gate
            .verify_and_open(7)
            .expect_err("the writer was not blocked");
        assert!(matches!(refused, GuestError::ResumedEarly { pid: 7 }));
    }

    #[test]
    fn oversized_and_unterminated_states_are_errors() {
        static FINISHED: AtomicBool = AtomicBool::new(false);
        let gate = StateGate::create().expect("pipe");
        save(&gate, vec![1; 100], &FINISHED);
        reached(&gate);
        let error = gate.read(&mut [0; 50], TIMEOUT).expect_err("too large");
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);

        let gate = StateGate::create().expect("pipe");
        let path = format!("/proc/self/fd/{}", gate.path_in_qemu());
        let _writer = std::fs::OpenOptions::new()
            .write(true)
            .open(path)
            .expect("opened");
        let error = gate
            .read(&mut [0; 50], Duration::ZERO)
            .expect_err("the writer is idle");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
