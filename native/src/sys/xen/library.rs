//! Loads `libkemari_xen.so`. `native/xen/kemari_xen.c` defines and documents its functions.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The value of `kemari_xen_interface` that this file describes.
const INTERFACE: u32 = 2;
/// The most words that a set of CPU features can have.
pub const FEATURE_WORDS_MAX: usize = 64;

/// A `struct connection *`.
pub(super) type Handle = *mut c_void;

/// `struct host`.
#[repr(C)]
pub(super) struct RawHost {
    pub(super) version: u32,
    pub(super) is_compatible: u32,
    pub(super) feature_words: u32,
    pub(super) features: [u32; FEATURE_WORDS_MAX],
    pub(super) max_features: [u32; FEATURE_WORDS_MAX],
}

/// `struct domain_state`.
#[repr(C)]
#[derive(Default)]
pub(super) struct RawState {
    pub(super) shutdown_reason: i64,
    pub(super) pages: usize,
    pub(super) shared_info_frame: usize,
    pub(super) callback_irq: u64,
}

// Frame numbers and counts cross the interface as `uint64_t`.
const _: () = assert!(size_of::<usize>() == size_of::<u64>());

macro_rules! functions {
    ($($name:ident: $signature:ty,)*) => {
        /// The functions of the loaded library. It is never unloaded, so a package update does not affect a running engine.
        #[derive(Debug, Clone, Copy)]
        pub struct Library {
            $(pub(super) $name: $signature,)*
        }

        impl Library {
            fn resolve(library: *mut c_void) -> Result<Self, String> {
                Ok(Self {$(
                    // SAFETY: the library has the expected interface version, so the function has this signature.
                    $name: unsafe {
                        let address = symbol(library, concat!("kemari_xen_", stringify!($name)))?;
                        std::mem::transmute::<*mut c_void, $signature>(address)
                    },
                )*})
            }
        }
    };
}

functions! {
    open: unsafe extern "C" fn(*mut Handle) -> c_int,
    close: unsafe extern "C" fn(Handle),
    describe: unsafe extern "C" fn(Handle, *mut RawHost) -> c_int,
    find: unsafe extern "C" fn(Handle, *const c_char) -> c_int,
    has_value: unsafe extern "C" fn(Handle, *const c_char, *const c_char) -> c_int,
    write: unsafe extern "C" fn(Handle, *const c_char, *const c_char) -> c_int,
    attach: unsafe extern "C" fn(Handle, u32, usize, usize) -> c_int,
    clear_event: unsafe extern "C" fn(Handle) -> c_int,
    state: unsafe extern "C" fn(Handle, u32, *mut RawState) -> c_int,
    has_left_loader: unsafe extern "C" fn(Handle) -> c_int,
    unpause: unsafe extern "C" fn(Handle) -> c_int,
    suspend: unsafe extern "C" fn(Handle) -> c_int,
    resume: unsafe extern "C" fn(Handle, c_int) -> c_int,
    press_power_button: unsafe extern "C" fn(Handle) -> c_int,
    set_features: unsafe extern "C" fn(Handle, *const u32) -> c_int,
    save: unsafe extern "C" fn(Handle, *mut u8, u32) -> c_int,
    save_capacity: unsafe extern "C" fn(Handle) -> c_int,
    load: unsafe extern "C" fn(Handle, *const u8, u32) -> c_int,
    map: unsafe extern "C" fn(Handle, u32, *const usize, usize, *mut c_int, *mut *mut c_void) -> c_int,
    unmap: unsafe extern "C" fn(Handle, *mut c_void, usize),
    set_populated: unsafe extern "C" fn(Handle, *mut usize, usize, c_int) -> c_int,
    start_dirty_log: unsafe extern "C" fn(Handle) -> c_int,
    read_dirty_log: unsafe extern "C" fn(Handle, *mut u8, c_int, c_int) -> c_int,
}

impl Library {
    /// Loads the library at `path`.
    ///
    /// # Errors
    /// The reason why the library is unusable.
    pub fn load(path: &Path) -> Result<Self, String> {
        let path = CString::new(path.as_os_str().as_bytes()).map_err(|error| error.to_string())?;
        // SAFETY: the path is NUL-terminated. The library belongs to the installation, like the engine itself.
        let library = unsafe { libc::dlopen(path.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
        if library.is_null() {
            return Err(last_error());
        }
        let interface = symbol(library, "kemari_xen_interface")?;
        // SAFETY: every version of the library defines this symbol as a `uint32_t`.
        match unsafe { interface.cast::<u32>().read() } {
            INTERFACE => Self::resolve(library),
            other => Err(format!(
                "it has interface {other}, but this engine needs {INTERFACE}"
            )),
        }
    }
}

fn symbol(library: *mut c_void, name: &str) -> Result<*mut c_void, String> {
    let name = CString::new(name).map_err(|error| error.to_string())?;
    // SAFETY: dlopen returned the handle, and the name is NUL-terminated.
    let address = unsafe { libc::dlsym(library, name.as_ptr()) };
    if address.is_null() {
        return Err(last_error());
    }
    Ok(address)
}

fn last_error() -> String {
    // SAFETY: the call takes no arguments.
    let message = unsafe { libc::dlerror() };
    if message.is_null() {
        return "unknown error".to_owned();
    }
    // SAFETY: the string is NUL-terminated, and valid until this thread's next call of the dynamic linker.
    let message = unsafe { CStr::from_ptr(message) };
    message.to_string_lossy().into_owned()
}
