//! Converts between trees and tar archives.

mod pack;
mod unpack;

pub use pack::write_tar;
pub(crate) use unpack::unpack;
pub use unpack::{ArchiveOutline, UnpackOptions};

/// The prefix of the pax records with extended attributes.
const ATTRIBUTE: &str = "SCHILY.xattr.";
/// The same for values in Base64. The `tar` crate cannot read a value that contains a line feed.
const ENCODED_ATTRIBUTE: &str = "LIBARCHIVE.xattr.";

/// Writes the name of an attribute as GNU tar does, because `=` ends the key of a record.
fn escape_attribute(name: &str) -> String {
    name.replace('%', "%25").replace('=', "%3D")
}

fn unescape_attribute(name: &str) -> String {
    name.replace("%3D", "=").replace("%25", "%")
}
