//! Fills in the template of Traefik's option `defaultRule`.

use super::{
    containers::LabelledContainer,
    options::{Refusal, normalize_name},
};
use crate::report::cut;

/// A longer template would be copied into every router.
const MAX_TEMPLATE_BYTES: usize = 1024;

/// Returns the rule for a container. It knows the usual functions of Go's templates, not all.
pub(super) fn fill(template: &str, container: &LabelledContainer<'_>) -> Result<String, Refusal> {
    let unsupported = || format!("Traefik's `defaultRule` `{}` is not supported", cut(template));
    if template.len() > MAX_TEMPLATE_BYTES {
        return Err(unsupported());
    }

    let mut rule = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{") {
        let (action, after) = after.split_once("}}").ok_or_else(unsupported)?;
        rule.push_str(before);
        rule.push_str(&run_pipeline(action, container).ok_or_else(unsupported)?);
        if rule.len() > 2 * MAX_TEMPLATE_BYTES {
            return Err(unsupported());
        }
        rest = after;
    }
    rule.push_str(rest);
    Ok(rule)
}

/// Evaluates commands that are joined by `|`. Each gets the result of the one before it.
fn run_pipeline(action: &str, container: &LabelledContainer<'_>) -> Option<String> {
    let mut result = None;
    for command in action.split('|') {
        let words: Vec<_> = command.split_whitespace().collect();
        result = Some(run_command(&words, result, container)?);
    }
    result
}

fn run_command(
    words: &[&str],
    piped: Option<String>,
    container: &LabelledContainer<'_>,
) -> Option<String> {
    let read_last = |rest: &[&str]| match rest {
        [] => piped.clone(),
        [field] => read_field(field, container),
        _ => None,
    };

    match words {
        ["index", ".Labels", name] => Some(container.find_label(unquote(name)?)?.to_owned()),
        ["normalize", rest @ ..] => Some(normalize_name(&read_last(rest)?)),
        ["lower", rest @ ..] => Some(read_last(rest)?.to_lowercase()),
        ["trimPrefix", prefix, rest @ ..] => {
            let text = read_last(rest)?;
            Some(text.strip_prefix(unquote(prefix)?).unwrap_or(&text).to_owned())
        }
        ["trimSuffix", suffix, rest @ ..] => {
            let text = read_last(rest)?;
            Some(text.strip_suffix(unquote(suffix)?).unwrap_or(&text).to_owned())
        }
        [field] => read_field(field, container),
        _ => None,
    }
}

fn read_field(field: &str, container: &LabelledContainer<'_>) -> Option<String> {
    match field {
        ".Name" => Some(container.traefik_name.clone()),
        ".ContainerName" => Some(container.engine_name()),
        _ => None,
    }
}

fn unquote(word: &str) -> Option<&str> {
    word.strip_prefix('"')?.strip_suffix('"')
}
