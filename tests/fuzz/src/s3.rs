//! The XML with which S3-compatible stores respond.

use std::fmt::Write as _;

use jaco_s3::fuzzing::{describe_refusal, parse_list};

/// An error quotes a code and a message, of at most 300 characters each.
const MAX_MESSAGE_CHARS: usize = 602;

/// Errors stay short and on one line, and a list is read the same when it is written again.
pub(crate) fn response(data: &[u8]) {
    check_message(&describe_refusal(data));
    let (files, token) = match parse_list(data) {
        Ok(page) => page,
        Err(message) => return check_message(&message),
    };
    assert!(files.keys().all(|name| !name.contains('/')), "{files:?}");

    let mut xml = format!("<ListBucketResult><IsTruncated>{}</IsTruncated>", token.is_some());
    for (name, size) in &files {
        write!(xml, "<Contents><Key>{}</Key><Size>{size}</Size></Contents>", escape(name)).unwrap();
    }
    if let Some(token) = &token {
        write!(xml, "<NextContinuationToken>{}</NextContinuationToken>", escape(token)).unwrap();
    }
    xml.push_str("</ListBucketResult>");
    assert_eq!(parse_list(xml.as_bytes()), Ok((files, token)), "{xml}");
}

fn check_message(message: &str) {
    assert!(message.chars().count() <= MAX_MESSAGE_CHARS, "{message}");
    assert!(!message.contains(char::is_control), "{message:?}");
}

/// Writes every character as a reference, except NUL, which cannot be one.
fn escape(content: &str) -> String {
    let escape_char =
        |c: char| if c == '\0' { c.to_string() } else { format!("&#{};", u32::from(c)) };
    content.chars().map(escape_char).collect()
}
