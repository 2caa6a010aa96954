//! Decodes the bytes of a text file in UTF-8 or UTF-16.

use encoding_rs::{Encoding, UTF_8};

use super::FileProblem;

/// The reason why bytes cannot be decoded as text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TextProblem {
    /// They are in another encoding.
    #[error("is not valid UTF-8 (byte {at})")]
    NotUtf8 {
        /// The offset of the first invalid byte.
        at: usize,
    },
    /// They are UTF-16 without a byte-order mark.
    #[error("is UTF-16 without a byte-order mark: save it as UTF-8")]
    UnmarkedUtf16,
    /// They begin with the byte-order mark of UTF-16 and are not valid UTF-16.
    #[error("begins as UTF-16 and is not valid: save it as UTF-8")]
    BrokenUtf16,
}

/// Decodes UTF-8, and UTF-16 with a byte-order mark, which Windows programs write. Removes the byte-order mark.
///
/// # Errors
/// [`TextProblem`] with the actual encoding.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextProblem> {
    if is_unmarked_utf16(bytes) {
        return Err(TextProblem::UnmarkedUtf16);
    }
    match UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, encoding, true) if encoding == UTF_8 => {
            Err(TextProblem::NotUtf8 { at: Encoding::utf8_valid_up_to(bytes) })
        }
        _ => Err(TextProblem::BrokenUtf16),
    }
}

/// Returns true if every second byte at the beginning is zero. Text in another encoding contains no zeros.
fn is_unmarked_utf16(bytes: &[u8]) -> bool {
    let start = &bytes[..bytes.len().min(16)];
    let (pairs, _) = start.as_chunks::<2>();
    let low = |pair: &[u8; 2]| pair[0] != 0 && pair[1] == 0;
    let high = |pair: &[u8; 2]| pair[0] == 0 && pair[1] != 0;
    !pairs.is_empty() && (pairs.iter().all(low) || pairs.iter().all(high))
}

impl From<TextProblem> for FileProblem {
    fn from(problem: TextProblem) -> Self {
        match problem {
            TextProblem::NotUtf8 { .. } => Self::NotText,
            other => Self::Unreadable(format!("it {other}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "A=é\n𝄞\n";
        let utf16 = |mark: u16, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            std::iter::once(mark).chain(text.encode_utf16()).flat_map(bytes).collect()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(0xfeff, u16::to_le_bytes),
            utf16(0xfeff, u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(&bytes).unwrap(), text);
        }
        assert_eq!(decode_text(&[]).unwrap(), "");
        assert_eq!(decode_text(&[0xff, 0xfe]).unwrap(), "");
    }

    #[test]
    fn another_encoding_is_named() {
        let unmarked = |bytes: fn(u16) -> [u8; 2]| "A=1\n".encode_utf16().flat_map(bytes).collect();
        for (bytes, problem) in [
            (b"caf\xe9".to_vec(), TextProblem::NotUtf8 { at: 3 }),
            (unmarked(u16::to_le_bytes), TextProblem::UnmarkedUtf16),
            (unmarked(u16::to_be_bytes), TextProblem::UnmarkedUtf16),
            (vec![0xff, 0xfe, 0x41], TextProblem::BrokenUtf16),
            (vec![0xff, 0xfe, 0x00, 0xd8], TextProblem::BrokenUtf16),
        ] {
            assert_eq!(decode_text(&bytes), Err(problem));
        }
    }
}
