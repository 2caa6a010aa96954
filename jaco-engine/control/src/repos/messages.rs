//! Words the failures of commits for the state, which every viewer can read.

use std::{cmp::Reverse, collections::BTreeMap};

use jaco_client::{Error, ManifestError};
use jaco_git::CommitFiles;
use jaco_manifest::{Diagnostic, Severity, read_env_texts};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::is_deceptive,
};

const MAX_MESSAGE_CHARS: usize = 600;
const MAX_LISTED_ERRORS: usize = 3;
/// Shorter values, such as `true` or `8080`, also occur by chance.
const MIN_SECRET_BYTES: usize = 6;

/// Hides the values of sealed and decrypted variables, which errors and builds may quote.
#[derive(Clone)]
pub(super) struct Redactor {
    /// The names of the variables by their values, the longest value first.
    names: BTreeMap<(Reverse<usize>, String), String>,
    root: String,
}

impl Redactor {
    pub(super) fn new(variables: &BTreeMap<String, String>, files: &CommitFiles) -> Self {
        // A file in another format has no variables.
        let decrypted = files.list_decrypted().into_iter();
        let decrypted = decrypted.flat_map(|text| read_env_texts(&[text]).unwrap_or_default());

        let mut names = BTreeMap::new();
        for (name, value) in variables.clone().into_iter().chain(decrypted) {
            for line in value.lines().filter(|line| line.len() >= MIN_SECRET_BYTES) {
                names.insert((Reverse(line.len()), line.to_owned()), name.clone());
            }
        }
        Self { names, root: files.locate(".") + "/" }
    }

    pub(super) fn redact(&self, text: &str) -> String {
        let mut text = text.replace(&self.root, "");
        for ((_, value), name) in &self.names {
            let placeholder = format!("${{{name}}}");
            text = text.replace(value, &placeholder);

            // An error quotes only the beginning of a long value.
            if text.contains('…') {
                let ends = (MIN_SECRET_BYTES..value.len().min(MAX_MESSAGE_CHARS)).rev();
                for beginning in ends.filter_map(|end| value.get(..end)) {
                    text = text.replace(&format!("{beginning}…"), &placeholder);
                }
            }
        }
        shorten(&remove_colours(&text))
    }
}

fn remove_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default();
    let others = parts.map(|part| part.split_once(char::is_alphabetic).unwrap_or_default().1);
    std::iter::once(first).chain(others).collect()
}

/// Returns a bounded single line.
pub(super) fn shorten(text: &str) -> String {
    format!("{text:.MAX_MESSAGE_CHARS$}").replace(is_deceptive, " ")
}

/// Compares two failures without their numbers, such as the milliseconds until a timeout.
pub(super) fn is_same_failure(old: Option<&str>, new: Option<&str>) -> bool {
    let remove_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    old.map(remove_digits) == new.map(remove_digits)
}

/// Describes an error with its files, lines and advice.
pub(super) fn describe_error(error: &Error) -> String {
    match error {
        Error::Manifest(ManifestError::Invalid(problems)) => describe_problems(problems),
        Error::Api(error) if !error.diagnostics.is_empty() => describe_problems(&error.diagnostics),
        Error::Api(error) => add_hint(&error.message, error.details.get("hint")),
        other => other.to_string(),
    }
}

fn describe_problems(problems: &[Diagnostic]) -> String {
    let errors =
        Vec::from_iter(problems.iter().filter(|problem| problem.severity == Severity::Error));
    let listed = errors.iter().take(MAX_LISTED_ERRORS).map(|problem| match problem.line {
        0 if !problem.file.is_empty() => format!("{}: {problem}", problem.file),
        _ => problem.to_string(),
    });
    let text = Vec::from_iter(listed).join("; ");
    match errors[..] {
        [only] => add_hint(&text, only.hint.as_ref()),
        _ => format!("{text}; `jaco validate` shows all {} errors", errors.len()),
    }
}

fn add_hint(message: &str, hint: Option<&String>) -> String {
    hint.map_or_else(|| message.to_owned(), |hint| format!("{message}; {hint}"))
}

/// Converts the error of a call within this process.
pub(super) fn to_api_error(error: Error) -> ApiError {
    match error {
        Error::Api(error) => error,
        other => ApiError::new(ErrorCode::Internal, other.to_string()),
    }
}
