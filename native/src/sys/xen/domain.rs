//! The hypercalls that act on one HVM domain.

use std::ffi::c_int;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::connection::{Connection, check};
use super::library::{FEATURE_WORDS_MAX, Handle, RawState};
use super::mapping::Mapping;

/// Why a domain has shut down (`SHUTDOWN_*` in Xen's `sched.h`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// The guest powered off.
    PowerOff,
    /// The guest asked for a reboot or a soft reset.
    Reboot,
    /// The domain is suspended and can be resumed.
    Suspend,
    /// The guest crashed, or Xen's watchdog expired.
    Crash,
}

/// What Xen reports about a domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DomainState {
    /// Set once all vCPUs have stopped for a shutdown.
    pub shutdown: Option<Shutdown>,
    /// The pages that the domain owns.
    pub pages: usize,
    /// Where the guest has mapped its shared info page. The number is out of range if it has not.
    pub shared_info_frame: usize,
    /// Whether the guest has asked for the delivery of event channels.
    pub has_event_callback: bool,
}

impl Connection {
    /// Queries any domain.
    ///
    /// # Errors
    /// `ESRCH` if the domain does not exist or is being destroyed.
    pub fn state_of(&self, domain: u32) -> io::Result<DomainState> {
        let mut raw = RawState::default();
        // SAFETY: the handle is open, and the pointer refers to a local.
        check(unsafe { (self.library.state)(self.handle, domain, &raw mut raw) })?;
        Ok(DomainState {
            shutdown: match raw.shutdown_reason {
                ..0 => None,
                0 => Some(Shutdown::PowerOff),
                1 | 5 => Some(Shutdown::Reboot),
                2 => Some(Shutdown::Suspend),
                _ => Some(Shutdown::Crash),
            },
            pages: raw.pages,
            shared_info_frame: raw.shared_info_frame,
            has_event_callback: raw.callback_irq != 0,
        })
    }
}

/// How to read the dirty log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogRead {
    /// Leaves the log as it is, so the guest takes no further write faults.
    Peek,
    /// Empties the log.
    Clean,
    /// Empties the log of a suspended domain, and adds the frames that Xen writes without logging.
    Final,
}

/// Controls a domain that the toolstack has created. Each method returns the error of the failed hypercall.
#[derive(Debug)]
pub struct Domain {
    connection: Arc<Connection>,
    id: u32,
    frames: usize,
    events: c_int,
}

#[expect(clippy::missing_errors_doc, reason = "documented on the type")]
impl Domain {
    /// Takes control of the domain `id` and lets it own `max_pages`. The dirty log covers `frames`, a multiple of 8.
    pub fn attach(
        connection: Connection,
        id: u32,
        frames: usize,
        max_pages: usize,
    ) -> io::Result<Self> {
        // SAFETY: the handle is open, and this function owns it.
        let events =
            unsafe { (connection.library.attach)(connection.handle, id, frames, max_pages) };
        check(events)?;
        Ok(Self {
            connection: Arc::new(connection),
            id,
            frames,
            events,
        })
    }

    /// The domain ID.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The connection, for xenstore.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    fn call(&self, function: unsafe extern "C" fn(Handle) -> c_int) -> io::Result<u32> {
        // SAFETY: the handle is open and attached, and the library's functions of this type need nothing else.
        check(unsafe { function(self.connection.handle) })
    }

    /// Sets the CPU features. The domain must never have run.
    pub fn set_features(&self, words: &[u32]) -> io::Result<()> {
        let mut padded = [0; FEATURE_WORDS_MAX];
        let used = padded.get_mut(..words.len());
        used.ok_or(io::ErrorKind::InvalidInput)?
            .copy_from_slice(words);
        let connection = &self.connection;
        // SAFETY: the handle is open and attached, and the array has the length that the library reads.
        check(unsafe { (connection.library.set_features)(connection.handle, padded.as_ptr()) })
            .map(drop)
    }

    /// Queries the domain.
    pub fn state(&self) -> io::Result<DomainState> {
        self.connection.state_of(self.id)
    }

    /// Whether the first vCPU is past hvmloader right now. Later boot stages can look like hvmloader again.
    pub fn has_left_loader(&self) -> io::Result<bool> {
        Ok(self.call(self.connection.library.has_left_loader)? == 1)
    }

    /// Starts the vCPUs of a new domain.
    pub fn unpause(&self) -> io::Result<()> {
        self.call(self.connection.library.unpause).map(drop)
    }

    /// Starts to suspend the domain without the guest's knowledge.
    pub fn suspend(&self) -> io::Result<()> {
        self.call(self.connection.library.suspend).map(drop)
    }

    /// Waits up to `timeout` for a suspend. The wait can also end without one.
    pub fn wait_for_suspend(&self, timeout: Duration) -> io::Result<()> {
        // SAFETY: the connection owns the descriptor, and outlives this call.
        let events = unsafe { BorrowedFd::borrow_raw(self.events) };
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(&events, PollFlags::IN)], Some(&timeout)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => Ok(()),
            Ok(_) => self.call(self.connection.library.clear_event).map(drop),
            Err(error) => Err(error.into()),
        }
    }

    /// Resumes the suspended domain. `is_cooperative` tells a guest that suspended itself that it has not moved.
    pub fn resume(&self, is_cooperative: bool) -> io::Result<()> {
        let xen = &self.connection;
        // SAFETY: the handle is attached.
        check(unsafe { (xen.library.resume)(xen.handle, is_cooperative.into()) }).map(drop)
    }

    /// Presses the ACPI power button.
    pub fn press_power_button(&self) -> io::Result<()> {
        (self.call(self.connection.library.press_power_button)).map(drop)
    }

    /// The size of the buffer that [`Self::save`] needs.
    pub fn save_capacity(&self) -> io::Result<usize> {
        Ok(self.call(self.connection.library.save_capacity)? as usize)
    }

    /// Saves the vCPUs and the devices that Xen emulates. Returns the length of the state.
    pub fn save(&self, into: &mut [u8]) -> io::Result<usize> {
        let (xen, capacity) = (&self.connection, into.len().try_into().unwrap_or(u32::MAX));
        // SAFETY: the handle is attached, and the buffer has at least this capacity.
        Ok(check(unsafe { (xen.library.save)(xen.handle, into.as_mut_ptr(), capacity) })? as usize)
    }

    /// Loads a state from [`Self::save`] into a new domain. Xen validates it.
    pub fn load(&self, state: &[u8]) -> io::Result<()> {
        let (xen, length) = (
            &self.connection,
            state.len().try_into().map_err(io::Error::other)?,
        );
        // SAFETY: the handle is attached, and the buffer has this length.
        check(unsafe { (xen.library.load)(xen.handle, state.as_ptr(), length) }).map(drop)
    }

    /// See [`Mapping::new`].
    pub fn map(&self, frames: &[usize]) -> io::Result<Mapping> {
        Mapping::new(&self.connection, self.id, frames)
    }

    /// Gives memory with undefined contents to `frames`, or takes it from them.
    pub fn set_populated(&self, mut frames: Vec<usize>, is_populated: bool) -> io::Result<()> {
        let (xen, count) = (&self.connection, frames.len());
        // SAFETY: the handle is attached, and the list has this length.
        check(unsafe {
            (xen.library.set_populated)(xen.handle, frames.as_mut_ptr(), count, is_populated.into())
        })
        .map(drop)
    }

    /// Starts logging writes. Call this once.
    pub fn start_dirty_log(&self) -> io::Result<()> {
        self.call(self.connection.library.start_dirty_log).map(drop)
    }

    /// Replaces the contents of `into` with one bit for each frame, lowest first.
    pub fn read_dirty_log(&mut self, how: LogRead, into: &mut Vec<u8>) -> io::Result<()> {
        into.resize(self.frames / 8, 0);
        let xen = &self.connection;
        let (clears, is_final) = (how != LogRead::Peek, how == LogRead::Final);
        // SAFETY: the handle is attached, and the buffer covers the frames. Only this method uses the library's own buffer.
        check(unsafe {
            (xen.library.read_dirty_log)(
                xen.handle,
                into.as_mut_ptr(),
                clears.into(),
                is_final.into(),
            )
        })
        .map(drop)
    }
}
