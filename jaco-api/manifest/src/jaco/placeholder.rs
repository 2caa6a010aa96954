//! Recognizes text that stands for another value, as a shell or a template engine writes it.

/// The beginnings and ends of placeholders that may be anywhere in a text.
const DELIMITERS: [(&str, &str); 6] =
    [("${", "}"), ("{{", "}}"), ("<%", "%>"), ("{%", "%}"), ("{$", "}"), ("{env.", "}")];
/// The beginnings and ends of placeholders that are a whole text, with anything in between.
const WRAPPERS: [(&str, &str); 4] = [("$(", ")"), ("ENC[", "]"), ("op://", ""), ("ref+", "")];
/// The beginnings and ends of placeholders that are a whole text, with a name in between.
const NAME_WRAPPERS: [(&str, &str); 8] = [
    ("{", "}"),
    ("#{", "}"),
    ("#{", "}#"),
    ("%{", "}"),
    ("<", ">"),
    ("%", "%"),
    ("__", "__"),
    ("$env:", ""),
];

/// Returns whether a text contains a placeholder. Random passwords must not look like one, so the
/// forms with common characters count only as a whole text.
pub(super) fn has_placeholder(text: &str) -> bool {
    let text = text.trim();
    let contains = |(open, close): (&str, &str)| {
        text.split_once(open).is_some_and(|(_, rest)| rest.contains(close))
    };
    let unwrap = |(open, close): (&str, &str)| text.strip_prefix(open)?.strip_suffix(close);
    let is_name = |name: &str| {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_-. ".contains(&byte);
        name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.bytes().all(fits)
    };

    DELIMITERS.into_iter().any(contains)
        || WRAPPERS.into_iter().any(|wrapper| unwrap(wrapper).is_some())
        || NAME_WRAPPERS.into_iter().filter_map(unwrap).any(is_name)
        || read_sole_name(text).is_some_and(is_in_capitals)
}

/// Lists the names that follow a `$` without braces.
pub(super) fn list_bare_names(text: &str) -> impl Iterator<Item = &str> {
    let names = text.split('$').skip(1).map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        &rest[..end.unwrap_or(rest.len())]
    });
    names.filter(|name| name.starts_with(|c: char| !c.is_ascii_digit()))
}

/// Returns the name in a text that is only `$name`.
pub(super) fn read_sole_name(text: &str) -> Option<&str> {
    let rest = text.strip_prefix('$')?;
    list_bare_names(text).next().filter(|name| *name == rest)
}

/// Returns whether a name is written as variables usually are.
pub(super) fn is_in_capitals(name: &str) -> bool {
    name.contains(|c: char| c.is_ascii_uppercase())
        && !name.contains(|c: char| c.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::has_placeholder;

    #[test]
    fn placeholders_differ_from_passwords() {
        let placeholders = [
            "${A}",
            "$PASSWORD",
            "x{{ .Values.password }}",
            "<%= ENV['A'] %>",
            "{$PASSWORD}",
            "{env.PASSWORD}",
            "$(cat secret)",
            "%PASSWORD%",
            "<your password>",
            "#{Password}#",
            "op://shop/admin/password",
        ];
        for text in placeholders {
            assert!(has_placeholder(text), "{text}");
        }

        let passwords =
            ["pa$$word", "$uperSecret1", "x7$KQ9", "5$", "$1", "%a#7%", "{a,b}", "<3", "{SHA}a="];
        for text in passwords {
            assert!(!has_placeholder(text), "{text}");
        }
    }
}
