//! Parses the XML with which stores respond. Pure.

use std::{collections::BTreeMap, fmt};

/// One page of a list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ListPage {
    /// The sizes of files by their last names. Directories have the size 0.
    pub(crate) files: BTreeMap<String, u64>,
    /// The token for the next page, unless this is the last one.
    pub(crate) continuation: Option<String>,
}

/// The reason why a response is not a page of a list.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidList {
    #[error("it returns no complete list of the bucket")]
    Incomplete,
}

/// A store's own description of an error. Parts that it does not report are empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) code: String,
    pub(crate) message: String,
}

impl ListPage {
    pub(crate) fn parse(body: &[u8]) -> Result<Self, InvalidList> {
        let xml = String::from_utf8_lossy(body);
        let mut files = BTreeMap::new();
        for file in elements(&xml, "Contents") {
            let size = elements(file, "Size").concat().parse().unwrap_or_default();
            files.insert(take_last_name(&elements(file, "Key").concat()), size);
        }
        for directory in elements(&xml, "CommonPrefixes") {
            files.insert(take_last_name(&elements(directory, "Prefix").concat()), 0);
        }

        if elements(&xml, "IsTruncated").pop() == Some("false") {
            return Ok(Self { files, continuation: None });
        }
        let token = elements(&xml, "NextContinuationToken").pop().ok_or(InvalidList::Incomplete)?;
        Ok(Self { files, continuation: Some(token.to_owned()) })
    }
}

impl Refusal {
    pub(crate) fn parse(body: &[u8]) -> Self {
        let xml = String::from_utf8_lossy(body);
        Self { code: elements(&xml, "Code").concat(), message: elements(&xml, "Message").concat() }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.code.is_empty() || self.message.is_empty() { "" } else { ": " };
        write!(f, "{}{separator}{}", self.code, self.message)
    }
}

/// Returns the last part of a file's or a directory's key.
fn take_last_name(key: &str) -> String {
    let key = key.trim_end_matches('/');
    key.rsplit_once('/').map_or(key, |(_, name)| name).to_owned()
}

/// Returns the texts of all elements of this name. The answers of stores have none inside of each other.
fn elements<'x>(xml: &'x str, name: &str) -> Vec<&'x str> {
    let start = format!("<{name}>");
    let end = format!("</{name}>");
    let rests = xml.split(start.as_str()).skip(1);
    rests.filter_map(|rest| rest.split_once(end.as_str()).map(|(text, _)| text)).collect()
}
