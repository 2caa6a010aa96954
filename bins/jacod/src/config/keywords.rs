//! Parses the values of `jacod.yaml` that are one of a few words, in any letter case.

use serde_saphyr::Spanned;

use super::{
    ConfigError, DaemonLogLevel, LogFormat, MeshModeSetting, Repair, acme::ChallengeSetting,
};

/// A setting that is written as one of a few words.
pub(super) trait Keyword: Copy + 'static {
    /// The words in lower case, each with its meaning.
    const WORDS: &[(&str, Self)];
}

impl Keyword for MeshModeSetting {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("kernel", Self::Kernel),
        ("userspace", Self::Userspace),
        ("off", Self::Off),
    ];
}

impl Keyword for Repair {
    const WORDS: &[(&str, Self)] = &[("auto", Self::Auto), ("off", Self::Off)];
}

impl Keyword for DaemonLogLevel {
    const WORDS: &[(&str, Self)] = &[
        ("error", Self::Error),
        ("warn", Self::Warn),
        ("info", Self::Info),
        ("debug", Self::Debug),
        ("trace", Self::Trace),
    ];
}

impl Keyword for LogFormat {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("journald", Self::Journald),
        ("text", Self::Text),
        ("json", Self::Json),
    ];
}

impl Keyword for ChallengeSetting {
    const WORDS: &[(&str, Self)] = &[
        ("auto", Self::Auto),
        ("http-01", Self::Http01),
        ("tls-alpn-01", Self::TlsAlpn01),
        ("dns-01", Self::Dns01),
    ];
}

/// Parses the word of a key, if it is set.
pub(super) fn keyword<T: Keyword>(
    key: &'static str,
    written: Option<Spanned<String>>,
    refuse: impl Fn(&'static str, &Spanned<String>, String) -> ConfigError,
) -> Result<Option<Spanned<T>>, ConfigError> {
    let Some(written) = written else { return Ok(None) };
    let found = T::WORDS.iter().find(|(word, _)| word.eq_ignore_ascii_case(&written.value));
    let Some((_, meaning)) = found else {
        let words: Vec<&str> = T::WORDS.iter().map(|(word, _)| *word).collect();
        // Escapes reveal characters that only look like the right ones.
        let given = written.value.escape_default();
        let problem = format!("must be one of {}, not `{given}`", words.join(", "));
        return Err(refuse(key, &written, problem));
    };
    Ok(Some(Spanned::new(*meaning, written.referenced, written.defined)))
}
