//! Finds the values of `jaco.yaml` that the decoders would take, but not as their author meant them:
//! placeholders that nothing has replaced, and keys without a value.
//!
//! It visits the whole tree, so that a new key needs no code here. The daemon runs it too, because
//! an older client sends the file as it is written. A guard gets an error, and the rest a warning.

use super::{
    placeholder::{has_placeholder, is_in_capitals, list_bare_names, read_sole_name},
    role::TextRole,
};
use crate::{
    report::{Mark, ProblemList, cut},
    yaml::{Value, YamlNode, name_false_space},
};

/// The keys of a route that are refused without a value, each with what the route would then do.
pub(crate) const GUARDS: [(&str, &str); 4] = [
    ("allow", "allow all clients"),
    ("auth", "allow all clients"),
    ("basic_auth", "allow all clients"),
    ("domain", "serve every domain over plain HTTP"),
];

/// Options of other proxies, which `basic_auth` would take for users whose password is easy to guess.
const FALSE_USERS: [&str; 7] =
    ["file", "htpasswd", "password", "realm", "secret", "users", "usersfile"];

/// Reviews a file that has been decoded.
pub(super) fn review(root: &YamlNode, report: &mut ProblemList<'_>) {
    visit(root, &[], report, &review_text);

    // The decoders refuse many empty values, and one message for each is enough.
    let warns = !report.failed();
    visit(root, &[], report, &|node, keys, report| review_emptiness(node, keys, warns, report));
}

/// Calls `review` for a node and for every node below it, with the keys that lead there.
fn visit(
    node: &YamlNode,
    keys: &[&str],
    report: &mut ProblemList<'_>,
    review: &impl Fn(&YamlNode, &[&str], &mut ProblemList<'_>),
) {
    review(node, keys, report);
    for (index, item) in node.items().iter().enumerate() {
        report.item(index, |report| visit(item, keys, report, review));
    }
    for entry in node.entries() {
        let keys = [keys, &[entry.key.as_str()]].concat();
        report.within(&entry.key, |report| visit(&entry.value, &keys, report, review));
    }
}

fn review_text(node: &YamlNode, keys: &[&str], report: &mut ProblemList<'_>) {
    match (TextRole::of(keys), node.as_text()) {
        (TextRole::Password, Some(password)) => review_password(password, node.mark, report),
        (TextRole::Setting, Some(text)) => review_setting(text, node.mark, report),
        (TextRole::Command, None) => review_arguments(node.items(), report),
        _ if keys == ["routes", "basic_auth"] => review_users(node, report),
        _ => {}
    }
}

fn review_users(users: &YamlNode, report: &mut ProblemList<'_>) {
    for user in users.entries() {
        let name = user.key.to_ascii_lowercase().replace(['_', '-'], "");
        if FALSE_USERS.contains(&name.as_str()) || has_placeholder(&user.key) {
            let message = format!("`{}` would be the name of a user", cut(&user.key));
            report.error_hint(user.mark, message, "write `basic_auth: {<name>: <password>}`");
        }
    }
}

fn review_password(password: &str, mark: Mark, report: &mut ProblemList<'_>) {
    let subject = report.subject();
    let is_space = |c: char| c == ' ' || name_false_space(c).is_some();
    let is_lower_name = |name: &str| !name.contains(|c: char| c.is_ascii_uppercase());

    if has_placeholder(password) {
        let message =
            format!("the password of {subject} is a placeholder that nothing has replaced");
        let hint = "`jaco` 0.1.3 or newer replaces `\"${NAME}\"` by a variable; \
                    if this really is the password, write its hash from `htpasswd -nB`";
        report.error_hint(mark, message, hint);
    } else if !password.is_empty() && password.chars().all(is_space) {
        report.error(mark, format!("{subject} has no password"));
    } else if password.starts_with(is_space) || password.ends_with(is_space) {
        let message = format!("the password of {subject} begins or ends with a space");
        report.warn(mark, message, Some("remove it, unless clients send it too".to_owned()));
    } else if read_sole_name(password).is_some_and(is_lower_name) {
        let message = format!("the password of {subject} is this text, including its `$`");
        report.warn(mark, message, Some("write `${name}` to use a variable".to_owned()));
    }
}

fn review_setting(text: &str, mark: Mark, report: &mut ProblemList<'_>) {
    // Paths such as `/odata/$metadata` are meant as they are, unlike nginx's `$remote_addr`.
    let is_variable = |name: &str| is_in_capitals(name) || text.starts_with('$');
    if has_placeholder(text) || list_bare_names(text).any(is_variable) {
        let message = format!("{} contains a placeholder that stays text", report.subject());
        report.warn(mark, message, Some("write `${NAME}` to use a variable".to_owned()));
    }
}

/// Warns about variables in a command that is a list, because no shell expands them.
fn review_arguments(words: &[YamlNode], report: &mut ProblemList<'_>) {
    for (index, word) in words.iter().enumerate() {
        let text = word.as_text().unwrap_or_default();
        // The rest is meant for a shell.
        if matches!(text.rsplit('/').next(), Some("sh" | "bash" | "ash" | "dash" | "su")) {
            return;
        }
        if text.contains("${") || list_bare_names(text).any(is_in_capitals) {
            let message = "a variable stays text in a command that is a list";
            let hint = "write the command as one string to use the container's variables";
            report.item(index, |report| report.warn(word.mark, message, Some(hint.to_owned())));
        }
    }
}

fn review_emptiness(node: &YamlNode, keys: &[&str], warns: bool, report: &mut ProblemList<'_>) {
    let is_empty = match &node.value {
        Value::Scalar(scalar) => scalar.is_null() || scalar.text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
    };
    if !is_empty {
        return;
    }

    let subject = report.subject();
    let is_empty_string = node.as_text().is_some();
    if let ["routes", key] = keys
        && let Some((_, result)) = GUARDS.iter().find(|(guard, _)| guard == key)
        && node.is_null()
    {
        let hint = format!("give it one, or remove the key to {result}");
        return report.error_hint(node.mark, format!("{subject} has no value"), hint);
    }

    let consequence = match keys {
        ["routes", "service"] | ["services", "name"] if is_empty_string => {
            return report.error(node.mark, format!("{subject} is empty"));
        }
        [] | ["services" | "routes" | "volumes"] => return,
        ["routes", "domain"] => "the route serves every domain over plain HTTP",
        ["services", "networks"] if !node.is_null() => "the service joins no network",
        ["volumes", _, "backup"] => "only the setting `volume_backup_schedule` backs the volume up",
        // A header and an argument may be empty.
        ["routes", "headers", ..] if is_empty_string => return,
        _ if is_empty_string && TextRole::of(keys) == TextRole::Command => return,
        _ if is_empty_string || node.is_null() => "the default applies",
        _ => return,
    };
    if warns {
        let message = format!("{subject} is empty, so {consequence}");
        report.warn(node.mark, message, Some("give it a value, or remove the key".to_owned()));
    }
}
