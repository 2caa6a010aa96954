//! Decodes amounts of memory: `512m`, `1.5g`, `1048576`.

use jaco_model::model::units::parse_bytes;

use super::{ProblemList, YamlNode, wrong};

/// Decodes an amount of memory and returns it in bytes.
pub(crate) fn bytes(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u64> {
    node.as_text()
        .and_then(parse_bytes)
        .or_else(|| wrong(node, "an amount of memory such as 512m or 1.5g", report))
}

/// Decodes the size of a message and returns it in bytes.
pub(crate) fn size(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u64> {
    node.as_text().and_then(parse_bytes).or_else(|| wrong(node, "a size such as 10m or 1g", report))
}

/// Decodes an amount of memory in bytes, or `-1` for no limit.
pub(crate) fn bytes_or_unlimited(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<i64> {
    if node.as_text().map(str::trim) == Some("-1") {
        return Some(-1);
    }
    bytes(node, report).and_then(|n| i64::try_from(n).ok())
}
