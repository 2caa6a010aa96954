//! Writes single values in the form of `docker compose config`.

use serde_json::{Map, Value as Json};

use crate::{
    report::ProblemList,
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::Span;

/// Decodes a value with one of the decoders of manifests, and ignores problems. Checking the manifest reports them.
pub(super) fn read<T>(
    node: &YamlNode,
    with: impl FnOnce(&YamlNode, &mut ProblemList<'_>) -> Option<T>,
) -> Option<T> {
    with(node, &mut ProblemList::new("", ""))
}

pub(super) fn boolean(node: &YamlNode) -> Option<bool> {
    read(node, values::boolean)
}

/// Writes a value as in the file: numbers and booleans only if they are not quoted.
pub(super) fn plain(node: &YamlNode) -> Json {
    match &node.value {
        Value::List(items) => items.iter().map(plain).collect(),
        Value::Map(entries) => {
            Json::Object(entries.iter().map(|e| (e.key.clone(), plain(&e.value))).collect())
        }
        Value::Scalar(scalar) if scalar.is_null() => Json::Null,
        Value::Scalar(scalar) if scalar.plain => match scalar.text.as_str() {
            "true" | "True" | "TRUE" => true.into(),
            "false" | "False" | "FALSE" => false.into(),
            text => number(text).unwrap_or_else(|| text.into()),
        },
        Value::Scalar(scalar) => scalar.text.as_str().into(),
    }
}

/// Parses a number, which may be quoted or come from a variable.
pub(super) fn number(text: &str) -> Option<Json> {
    let whole = text.parse::<i64>().ok().map(Json::from);
    let is_decimal = text.bytes().all(|b| b.is_ascii_digit() || b == b'.') && text.contains('.');
    #[expect(clippy::cast_possible_truncation, reason = "it has no fraction and is small")]
    let decimal = |number: f64| {
        if number.fract() == 0.0 && number.abs() < 1e9 {
            Json::from(number as i64)
        } else {
            Json::from(number)
        }
    };
    whole.or_else(|| text.parse::<f64>().ok().filter(|_| is_decimal).map(decimal))
}

pub(super) fn number_or_text(node: &YamlNode) -> Json {
    node.as_text().map_or(Json::Null, |text| number(text).unwrap_or_else(|| text.into()))
}

pub(super) fn truth(node: &YamlNode) -> Json {
    boolean(node).map_or_else(|| plain(node), Json::from)
}

/// Writes a scalar as text, even if it looks like a number or boolean.
pub(super) fn text(node: &YamlNode) -> Json {
    node.as_text().map_or(Json::Null, Json::from)
}

pub(super) fn texts(node: &YamlNode) -> Json {
    match &node.value {
        Value::List(items) => items.iter().map(text).collect(),
        _ => Json::Array(vec![text(node)]),
    }
}

/// Writes a mapping, or a list of `KEY=value`, as a mapping.
pub(super) fn pairs(node: &YamlNode, value: fn(Option<String>) -> Json) -> Json {
    let all = read(node, values::pairs).unwrap_or_default();
    Json::Object(all.into_iter().map(|(key, text)| (key, value(text))).collect::<Map<_, _>>())
}

pub(super) fn text_or_null(value: Option<String>) -> Json {
    value.map_or(Json::Null, Json::from)
}

pub(super) fn text_or_nothing(value: Option<String>) -> Json {
    value.unwrap_or_default().into()
}

pub(super) fn words(node: &YamlNode) -> Json {
    read(node, values::command).map_or_else(|| plain(node), Json::from)
}

pub(super) fn bytes(node: &YamlNode) -> Json {
    let unlimited = node.as_text() == Some("-1");
    match read(node, values::size).filter(|_| !unlimited) {
        Some(bytes) => bytes.to_string().into(),
        None => text(node),
    }
}

/// Writes a file mode as a string of octal digits. A number without a leading zero is decimal in YAML, so its digits would
/// mean another mode in a string.
pub(super) fn mode_as_octal_string(node: &YamlNode) -> Json {
    read(node, values::file_mode).map_or_else(|| text(node), |mode| format!("0{mode:o}").into())
}

/// Writes a file mode as a decimal number, because JSON has no octal numbers.
pub(super) fn mode_as_number(node: &YamlNode) -> Json {
    read(node, values::file_mode).map_or_else(|| plain(node), Json::from)
}

/// Writes a duration in the format of Go: `1m30s`.
pub(super) fn duration(node: &YamlNode) -> Json {
    read(node, values::duration).map_or_else(|| text(node), |span| go_duration(span).into())
}

fn go_duration(span: Span) -> String {
    let seconds = span.0 / 1000;
    let ms = span.0 % 1000;
    if seconds == 0 && ms > 0 {
        return format!("{ms}ms");
    }
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let rest = match ms {
        0 => format!("{}s", seconds % 60),
        ms => format!("{}.{}s", seconds % 60, format!("{ms:03}").trim_end_matches('0')),
    };
    match (hours, minutes) {
        (0, 0) => rest,
        (0, minutes) => format!("{minutes}m{rest}"),
        (hours, minutes) => format!("{hours}h{minutes}m{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_of_time_are_written_as_go_does() {
        for (ms, text) in [
            (0, "0s"),
            (500, "500ms"),
            (1_500, "1.5s"),
            (90_000, "1m30s"),
            (120_000, "2m0s"),
            (3_600_000, "1h0m0s"),
        ] {
            assert_eq!(go_duration(Span(ms)), text);
        }
    }
}
