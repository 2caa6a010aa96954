//! Finds characters that look like a space but are not valid as one in YAML. They come from word processors and web
//! pages.

/// Finds such a character where YAML needs a space: before a key, or between a key and its value. Returns the number
/// of characters before it, and its name.
pub(super) fn find_false_space(line: &str) -> Option<(usize, &'static str)> {
    let start = line.chars().take_while(|c| *c == ' ').count();
    let rest = line.trim_start_matches(' ');
    if let Some(name) = rest.chars().next().and_then(name_false_space) {
        return Some((start, name));
    }
    let is_key = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    let (item, rest) = rest.strip_prefix("- ").map_or((0, rest), |rest| (2, rest));
    let (key, value) = rest.split_once(':')?;
    let name = value.chars().next().and_then(name_false_space)?;
    let is_plain = !key.is_empty() && key.chars().all(is_key);
    is_plain.then(|| (start + item + key.chars().count() + 1, name))
}

/// Returns the name of a character that looks like a space, or like nothing.
pub(crate) fn name_false_space(c: char) -> Option<&'static str> {
    Some(match c {
        '\u{a0}' => "a no-break space (U+00A0)",
        '\u{2007}' => "a figure space (U+2007)",
        '\u{202f}' => "a narrow no-break space (U+202F)",
        '\u{200b}' => "a zero-width space (U+200B)",
        '\u{3000}' => "an ideographic space (U+3000)",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_stands_for_a_space_of_yaml_is_found() {
        let found = |line| find_false_space(line).map(|(at, _)| at);
        assert_eq!(found("  image:\u{a0}nginx"), Some(8));
        assert_eq!(found("  - name:\u{202f}a"), Some(9));
        assert_eq!(found("  \u{a0}image: nginx"), Some(2));
        assert_eq!(found("  motd: hello\u{a0}world"), None);
        assert_eq!(found("  motd: 'note:\u{a0}this'"), None);
        assert_eq!(found("plain text, note:\u{a0}this"), None);
    }
}
