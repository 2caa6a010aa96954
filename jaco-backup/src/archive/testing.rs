//! Archives that JACO does not write, for tests and fuzzing.

use std::io::{self, Write as _};

use super::frame;

/// Returns an archive with any tar file, and with the right digest at its end: otherwise nothing would read the tar file.
///
/// # Errors
/// When the tar file cannot be compressed.
pub fn frame_tar(tar: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = frame::begin(Vec::new(), frame::PLAIN_FORMAT);
    encoder.write_all(tar)?;
    let (archive, _) = frame::finish(encoder)?;
    Ok(archive)
}
