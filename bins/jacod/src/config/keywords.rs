//! Parses the values of `jacod.yaml` that are one of a few words, in any letter case.

use std::str::FromStr;

use serde_saphyr::Spanned;
use strum::VariantNames;

use super::ConfigError;

/// Parses the word of a key, if it is set.
pub(super) fn keyword<T: FromStr + VariantNames>(
    key: &'static str,
    written: Option<Spanned<String>>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<Option<Spanned<T>>, ConfigError> {
    let Some(written) = written else { return Ok(None) };
    let Ok(meaning) = written.value.parse() else {
        // Escapes reveal characters that only look like the right ones.
        let given = written.value.escape_default();
        let problem = format!("must be one of {}, not `{given}`", T::VARIANTS.join(", "));
        return Err(refuse(key, &written, problem));
    };
    Ok(Some(Spanned::new(meaning, written.referenced, written.defined)))
}
