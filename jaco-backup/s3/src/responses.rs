//! Parses the XML with which stores respond. Pure.

use std::{collections::BTreeMap, fmt};

use serde::Deserialize;

/// The maximum number of characters that an error quotes of a store's code or message.
const MAX_QUOTED_CHARS: usize = 300;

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
    #[error("it returns no valid list of the bucket: {0}")]
    Malformed(String),
    #[error("it returns no complete list of the bucket")]
    Incomplete,
}

/// A store's own description of an error. Parts that it does not report are empty.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Refusal {
    pub(crate) code: String,
    pub(crate) message: String,
}

/// The response to `ListObjectsV2`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListBucketResult {
    #[serde(default)]
    contents: Vec<ListedFile>,
    #[serde(default)]
    common_prefixes: Vec<ListedDirectory>,
    is_truncated: Option<bool>,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedFile {
    key: String,
    #[serde(default)]
    size: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedDirectory {
    prefix: String,
}

impl ListPage {
    pub(crate) fn parse(body: &[u8]) -> Result<Self, InvalidList> {
        let list: ListBucketResult = quick_xml::de::from_str(&String::from_utf8_lossy(body))
            .map_err(|error| InvalidList::Malformed(quote(&error.to_string())))?;

        let mut files = BTreeMap::new();
        for file in list.contents {
            files.insert(take_last_name(&file.key), file.size);
        }
        for directory in list.common_prefixes {
            files.insert(take_last_name(&directory.prefix), 0);
        }

        // A repository takes an unlisted file for lost, so a list ends only where the store says so.
        if list.is_truncated == Some(false) {
            return Ok(Self { files, continuation: None });
        }
        match list.next_continuation_token {
            Some(token) if !token.is_empty() => Ok(Self { files, continuation: Some(token) }),
            _ => Err(InvalidList::Incomplete),
        }
    }
}

impl Refusal {
    pub(crate) fn parse(body: &[u8]) -> Self {
        match quick_xml::de::from_str::<Self>(&String::from_utf8_lossy(body)) {
            Ok(refusal) => Self { code: quote(&refusal.code), message: quote(&refusal.message) },
            // Proxies respond with web pages, which add nothing to the status.
            Err(_) => Self::default(),
        }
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

/// Shortens a store's words to one line, for messages and logs.
fn quote(words: &str) -> String {
    let one_line = words.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
    one_line.take(MAX_QUOTED_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_list(elements: &str) -> Result<ListPage, InvalidList> {
        ListPage::parse(format!("<ListBucketResult>{elements}</ListBucketResult>").as_bytes())
    }

    #[test]
    fn entities_are_decoded_in_names_and_tokens() {
        let page = parse_list(
            "<IsTruncated>true</IsTruncated>\
             <NextContinuationToken>a&amp;b&#43;&#x3D;</NextContinuationToken>\
             <Contents><Key>x/R&amp;D</Key><Size>7</Size></Contents>\
             <CommonPrefixes><Prefix><![CDATA[x/a<b/]]></Prefix></CommonPrefixes>\
             <!-- <Contents><Key>comment</Key></Contents> -->\
             <Contents><Key>x/last</Key><Size>1</Size></Contents>",
        );
        let files = [("R&D", 7), ("a<b", 0), ("last", 1)].map(|(name, size)| (name.into(), size));
        let expected = ListPage { files: files.into(), continuation: Some("a&b+=".to_owned()) };
        assert_eq!(page.unwrap(), expected);
    }

    #[test]
    fn namespaces_and_attributes_hide_no_file() {
        let namespace = "http://s3.amazonaws.com/doc/2006-03-01/";
        let prefixed = format!(
            "<?xml version='1.0'?>\n<s3:ListBucketResult xmlns:s3='{namespace}'>\n\
             <s3:IsTruncated>false</s3:IsTruncated>\n\
             <s3:Contents><s3:Key>a</s3:Key><s3:Size>1</s3:Size></s3:Contents>\n\
             </s3:ListBucketResult>"
        );
        let repeated = format!(
            "<ListBucketResult><IsTruncated>false</IsTruncated>\
             <Contents xmlns='{namespace}'><Key>a</Key><Size>1</Size></Contents>\
             </ListBucketResult>"
        );
        for xml in [prefixed, repeated] {
            let page = ListPage::parse(xml.as_bytes()).unwrap();
            assert_eq!(page.files, [("a".to_owned(), 1)].into(), "{xml}");
        }
    }

    #[test]
    fn a_list_that_may_lack_something_is_refused() {
        for elements in [
            "",
            "<IsTruncated>true</IsTruncated>",
            "<IsTruncated>true</IsTruncated><NextContinuationToken/>",
            "<IsTruncated>false</IsTruncated><Contents><Key>a</Key><Size>big</Size></Contents>",
            "<IsTruncated>false</IsTruncated><Contents><Key>&unknown;</Key></Contents>",
        ] {
            assert!(parse_list(elements).is_err(), "{elements}");
        }
        let cut_off = b"<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a</Key>";
        assert!(ListPage::parse(cut_off).is_err());
    }

    #[test]
    fn deep_nesting_does_not_exhaust_the_stack() {
        let nested = ["<a>".repeat(50_000), "</a>".repeat(50_000)].concat();
        assert!(parse_list(&nested).is_err());
    }

    #[test]
    fn a_refusal_is_decoded_and_stays_on_one_line() {
        for (body, expected) in [
            ("<Error><Code>A</Code><Message>&#34;b&#34;&#10;c</Message></Error>", "A: \"b\" c"),
            ("<Error><Code>SlowDown</Code></Error>", "SlowDown"),
            ("<html><body><hr>Bad Gateway</body></html>", ""),
            ("", ""),
        ] {
            assert_eq!(Refusal::parse(body.as_bytes()).to_string(), expected);
        }
    }
}
