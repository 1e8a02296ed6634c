//! Converts between the TPM state file and a state directory of swtpm. swtpm itself reads and writes its format.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::error::TpmError;
use super::state_file;
use super::swtpm::Swtpm;
use crate::limits::TPM_FILE_BYTES;

/// Creates `file` with the state in `directory`. swtpm may modify the directory.
///
/// # Errors
/// If swtpm cannot load the state, or `file` exists or cannot be written.
pub fn import(directory: &Path, file: &Path) -> Result<(), TpmError> {
    let blob = Swtpm::on_directory(directory)?.power_cycle(None)?;
    let (_, mut contents) = state_file::next_write(&[], false, &blob).unwrap_or_default();
    contents.resize(TPM_FILE_BYTES, 0);
    let mut options = File::options();
    let created = options.write(true).create_new(true).mode(0o600).open(file);
    (created.and_then(|mut created| created.write_all(&contents)))
        .map_err(|error| TpmError::File(file.to_owned(), error))
}

/// Fills the empty `directory` with the state in `file`.
///
/// # Errors
/// If `file` holds no state that swtpm can load.
pub fn export(file: &Path, directory: &Path) -> Result<(), TpmError> {
    let contents = fs::read(file).map_err(|error| TpmError::File(file.to_owned(), error))?;
    let blob = state_file::read(&contents)?.ok_or_else(|| TpmError::Blank(file.to_owned()))?;
    let mut swtpm = Swtpm::on_directory(directory)?;
    swtpm.power_cycle(Some(blob)).map(drop)
}
