//! Decodes commands: a list of words, or one text that is split as in a shell.

use super::{ProblemList, YamlNode, string_list};
use crate::yaml::Value;

/// Decodes a command into its words. An empty text is an empty command.
pub(crate) fn command(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Vec<String>> {
    if let Value::List(_) = node.value {
        return string_list(node, report);
    }
    let Some(text) = node.as_text() else {
        let message =
            format!("{} must be a string or a list, not {}", report.subject(), node.kind());
        report.error(node.mark, message);
        return None;
    };
    match split(text) {
        Ok(words) => Some(words),
        Err(problem) => {
            let hint = "close it, or write the command as a list";
            report.error_hint(node.mark, format!("{} {problem}", report.subject()), hint);
            None
        }
    }
}

/// Returns whether a command only makes sense to a shell: it has an operator, expands a variable or
/// a command, or begins with an assignment.
pub(crate) fn needs_shell(text: &str) -> bool {
    let Ok(words) = split(text) else { return false };
    let program = words.first().map_or("", String::as_str);
    if program.split_once('=').is_some_and(|(name, _)| is_variable(name)) {
        return true;
    }
    // What is in double quotes is then meant for that shell.
    let is_shell = matches!(program.rsplit('/').next(), Some("sh" | "bash" | "ash" | "dash"));

    let mut quote = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some('\''), _) => {}
            (_, '\\') => drop(chars.next()),
            (None, '\'' | '"') => quote = Some(c),
            (None, '|' | '&' | ';' | '<' | '>' | '`') => return true,
            (Some(_), '$') if is_shell => {}
            // Queries have other words with this sign, such as `$1` and `$set`.
            (_, '$') if chars.peek().is_some_and(|c| matches!(c, 'A'..='Z' | '{' | '(')) => {
                return true;
            }
            _ => {}
        }
    }
    false
}

fn is_variable(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Splits a text as a shell does, with quotes and backslashes, but without expansion.
fn split(text: &str) -> Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next().ok_or("has a single quote that is not closed")? {
                        '\'' => break,
                        c => word.push(c),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                let open = "has a double quote that is not closed";
                loop {
                    match chars.next().ok_or(open)? {
                        '"' => break,
                        '\\' => match chars.next().ok_or(open)? {
                            c @ ('"' | '\\' | '$' | '`') => word.push(c),
                            '\n' => {}
                            c => word.extend(['\\', c]),
                        },
                        c => word.push(c),
                    }
                }
            }
            '\\' => match chars.next().ok_or("ends in a backslash")? {
                '\n' => {}
                c => word.get_or_insert_default().push(c),
            },
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::{needs_shell, split};

    #[test]
    fn only_the_syntax_of_a_shell_needs_one() {
        let scripts = [
            "pg_dump shop | gzip",
            "redis-cli save && sync",
            "touch /data/flag; sync",
            "date >/data/time",
            "pg_dump -U $POSTGRES_USER",
            r#"mariadb-dump -p"${PASSWORD}""#,
            "MYSQL_PWD=secret mariadb-dump",
            "sh -c true | cat",
        ];
        for text in scripts {
            assert!(needs_shell(text), "{text}");
        }

        let commands = [
            "pg_dump --format=custom shop",
            r#"psql -c "select 1; select 'a' || $1""#,
            r#"mongosh --eval "db.flags.updateOne({}, {$set: {on: true}})""#,
            r#"/bin/sh -c "echo $HOME > /data/home""#,
            "echo '$HOME | cat'",
            r"find /data -exec sync {} \;",
        ];
        for text in commands {
            assert!(!needs_shell(text), "{text}");
        }
    }

    #[test]
    fn words_are_split_like_a_shell_does() {
        for (text, words) in [
            ("a b  c", vec!["a", "b", "c"]),
            (r#"sh -c "echo \"$X\" \n""#, vec!["sh", "-c", r#"echo "$X" \n"#]),
            ("'a b'c ''", vec!["a bc", ""]),
            (r"a\ b \\", vec!["a b", r"\"]),
            ("  ", vec![]),
            ("# not a comment", vec!["#", "not", "a", "comment"]),
        ] {
            assert_eq!(split(text).unwrap(), words, "{text}");
        }
        for text in ["'a", "\"a", "a\\", "\"a\\"] {
            assert!(split(text).is_err(), "{text}");
        }
    }
}
