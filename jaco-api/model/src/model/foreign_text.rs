//! Recognizes the characters with which a container's output could deceive its reader.

/// Returns whether a character controls a terminal, or changes the direction of the text after it.
#[must_use]
pub fn is_deceptive(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
