//! A connection to the hypervisor and to xenstore.

use std::ffi::{CString, c_int};
use std::io;
use std::ptr;

use super::library::{Handle, Library, RawHost};

/// What the hypervisor reports about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostInfo {
    /// The major and minor version, such as `4.20`.
    pub version: String,
    /// Whether the hypervisor accepts the calls of the library.
    pub is_compatible: bool,
    /// The default CPU features of an HVM domain, in the format of Xen's `cpufeatureset.h`.
    pub features: Vec<u32>,
    /// All CPU features that an HVM domain can get.
    pub max_features: Vec<u32>,
}

/// An open connection. Each method returns the error of the failed hypercall or xenstore request.
#[derive(Debug)]
pub struct Connection {
    pub(super) library: Library,
    pub(super) handle: Handle,
}

// SAFETY: the handles of Xen's libraries are not tied to a thread.
unsafe impl Send for Connection {}
// SAFETY: Xen's libraries lock their handles. Only `Domain` changes the library's own state, and it needs exclusive access.
unsafe impl Sync for Connection {}

/// Converts the result of a library function.
pub(super) fn check(result: c_int) -> io::Result<u32> {
    u32::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

#[expect(clippy::missing_errors_doc, reason = "documented on the type")]
impl Connection {
    /// Connects. This fails outside a privileged Xen domain.
    pub fn open(library: Library) -> io::Result<Self> {
        let mut handle = ptr::null_mut();
        // SAFETY: the pointer refers to a local.
        check(unsafe { (library.open)(&raw mut handle) })?;
        Ok(Self { library, handle })
    }

    /// Queries the hypervisor.
    pub fn describe(&self) -> io::Result<HostInfo> {
        // SAFETY: the structure consists of integers.
        let mut host: RawHost = unsafe { std::mem::zeroed() };
        // SAFETY: the handle is open, and the pointer refers to a local.
        check(unsafe { (self.library.describe)(self.handle, &raw mut host) })?;
        let used = |words: &[u32]| {
            let words = words.iter().copied();
            words.take(host.feature_words as usize).collect()
        };
        Ok(HostInfo {
            version: format!("{}.{}", host.version >> 16, host.version & 0xffff),
            is_compatible: host.is_compatible != 0,
            features: used(&host.features),
            max_features: used(&host.max_features),
        })
    }

    /// Returns the ID of a domain with this name, if there is one.
    pub fn find(&self, name: &str) -> io::Result<Option<u32>> {
        let name = CString::new(name)?;
        // SAFETY: the handle is open, and the string is NUL-terminated.
        match check(unsafe { (self.library.find)(self.handle, name.as_ptr()) }) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Whether the xenstore node `path` exists and has `value`.
    pub fn has_value(&self, path: &str, value: &str) -> io::Result<bool> {
        let (path, value) = (CString::new(path)?, CString::new(value)?);
        // SAFETY: the handle is open, and both strings are NUL-terminated.
        let result =
            unsafe { (self.library.has_value)(self.handle, path.as_ptr(), value.as_ptr()) };
        Ok(check(result)? == 1)
    }

    /// Sets the node to `value`, or removes it with its children if there is no value.
    pub fn write(&self, path: &str, value: Option<&str>) -> io::Result<()> {
        let (path, value) = (CString::new(path)?, value.map(CString::new).transpose()?);
        let value = value.as_ref().map_or(ptr::null(), |value| value.as_ptr());
        // SAFETY: the handle is open, and each string is NUL-terminated or null.
        check(unsafe { (self.library.write)(self.handle, path.as_ptr(), value) }).map(drop)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // SAFETY: the handle is open, and each mapping keeps its connection alive.
        unsafe { (self.library.close)(self.handle) };
    }
}
