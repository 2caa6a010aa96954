//! Decodes stored JSON without losing a field.
//!
//! Serde skips the fields that a type does not have. A node that did so with an entry of a newer
//! version would compute another state than the other members, or ignore a restriction.
//! `deny_unknown_fields` cannot prevent this: it does not work with `flatten`, and clients use the
//! same types for responses, in which new fields are harmless.

use serde::{
    Serialize,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Error, Value};

/// Decodes JSON that a node has stored.
///
/// # Errors
/// The JSON is not a `T`, or has a field that `T` does not know, at any depth.
pub fn decode_stored<T: Serialize + DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    let decoded: T = serde_json::from_slice(json)?;
    let encoded_again = serde_json::to_vec(&decoded)?;
    if encoded_again == json {
        return Ok(decoded);
    }

    let stored: Value = serde_json::from_slice(json)?;
    let kept: Value = serde_json::from_slice(&encoded_again)?;
    let mut omitted = Vec::new();
    find_omitted_fields(&stored, Some(&kept), "", &mut omitted);

    // A known field is omitted too if it has its default, which an earlier release may have written.
    match omitted.iter().find(|pointer| is_ignored::<T>(&stored, pointer)) {
        Some(pointer) => Err(Error::custom(format!(
            "contains {pointer}, which this version of JACO does not know: upgrade this node"
        ))),
        None => Ok(decoded),
    }
}

/// Collects the JSON pointers of the fields in `stored` that `kept` lacks.
fn find_omitted_fields(
    stored: &Value,
    kept: Option<&Value>,
    pointer: &str,
    omitted: &mut Vec<String>,
) {
    match stored {
        Value::Object(fields) => {
            for (name, field) in fields {
                let pointer = format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1"));
                let kept = kept.and_then(|kept| kept.get(name));
                if kept.is_none() {
                    omitted.push(pointer.clone());
                }
                find_omitted_fields(field, kept, &pointer, omitted);
            }
        }
        Value::Array(items) => {
            for (position, item) in items.iter().enumerate() {
                let kept = kept.and_then(|kept| kept.get(position));
                find_omitted_fields(item, kept, &format!("{pointer}/{position}"), omitted);
            }
        }
        _ => {}
    }
}

/// Returns whether `T` ignores a field. A field that it reads cannot be both a number and a list.
fn is_ignored<T: DeserializeOwned>(stored: &Value, pointer: &str) -> bool {
    [Value::from(0.5), Value::from([0.5])].into_iter().all(|replacement| {
        let mut changed = stored.clone();
        *changed.pointer_mut(pointer).expect("the pointer was found in this value") = replacement;
        serde_json::from_slice::<T>(changed.to_string().as_bytes()).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    struct Route {
        #[serde(default)]
        guards: Vec<Guard>,
        #[serde(flatten)]
        options: Options,
    }

    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Guard {
        Password { user: String },
    }

    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Options {
        #[serde(skip_serializing_if = "Option::is_none")]
        weight: Option<f64>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        paths: BTreeMap<String, Options>,
    }

    #[test]
    fn an_unknown_field_is_refused_and_named() {
        for (json, pointer) in [
            (r#"{"later":true}"#, "/later"),
            (r#"{"later":null}"#, "/later"),
            (r#"{"guards":[{"user":"ann"},{"user":"bob","later":1}]}"#, "/guards/1/later"),
            (r#"{"paths":{"/~a":{"later":{}}}}"#, "/paths/~1~0a/later"),
        ] {
            let error = decode_stored::<Route>(json.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(&format!("contains {pointer}, ")), "{json}: {error}");
        }
    }

    #[test]
    fn known_fields_are_accepted_in_any_order_and_with_their_defaults() {
        for json in [
            r#"{"guards":[{"user":"ann"}],"weight":1.5}"#,
            r#"{ "weight": 1.5, "guards": [] }"#,
            r#"{"weight":null,"paths":{}}"#,
            "{}",
        ] {
            decode_stored::<Route>(json.as_bytes()).unwrap();
        }
    }
}
