//! The TPM emulator swtpm, and the file that holds a TPM's permanent state. `guest/qemu/tpm` connects both to QEMU.

mod convert;
mod error;
pub(super) mod protocol;
pub(super) mod state_file;
mod swtpm;

pub use convert::{export, import};
pub use error::TpmError;
pub(super) use swtpm::Swtpm;
