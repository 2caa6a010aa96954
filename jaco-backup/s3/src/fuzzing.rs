//! Exposes the parsers of responses to the fuzzer.

use std::collections::BTreeMap;

use crate::responses::{ListPage, Refusal};

/// Parses a page of a list. Returns its files, and the token for the next page.
///
/// # Errors
/// Returns the message for a body that is not a list.
pub fn parse_list(body: &[u8]) -> Result<(BTreeMap<String, u64>, Option<String>), String> {
    let page = ListPage::parse(body).map_err(|error| error.to_string())?;
    Ok((page.files, page.continuation))
}

/// Returns what an error quotes of a refusal.
#[must_use]
pub fn describe_refusal(body: &[u8]) -> String {
    Refusal::parse(body).to_string()
}
