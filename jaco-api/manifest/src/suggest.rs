//! Suggests the most similar known word for a misspelled one.

use super::report::ProblemList;

/// Returns the known word that is most similar to `word`, if the difference is small.
pub(super) fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let length = word.chars().count();
    if length == 0 || length > 64 {
        return None;
    }
    let limit = (length / 3).clamp(1, 3);
    let lower = word.to_lowercase();
    known
        .into_iter()
        .filter(|k| k.len().abs_diff(word.len()) <= limit)
        .map(|k| (strsim::osa_distance(&lower, &k.to_lowercase()), k))
        .filter(|(d, _)| *d <= limit && *d < length)
        .min()
        .map(|(_, k)| k)
}

/// Returns "did you mean `x`?", or a list of the known words if there are few. Returns `None` if the report is full.
pub(super) fn hint<'k>(
    report: &ProblemList<'_>,
    word: &str,
    what: &str,
    known: impl IntoIterator<Item = &'k str> + Clone,
) -> Option<String> {
    const MAX_LISTED: usize = 14;

    if report.full() {
        return None;
    }
    if let Some(k) = nearest(word, known.clone()) {
        return Some(format!("did you mean `{k}`?"));
    }
    let mut all: Vec<&str> = known.into_iter().take(MAX_LISTED + 1).collect();
    if all.is_empty() || all.len() > MAX_LISTED {
        return None;
    }
    all.sort_unstable();
    Some(format!("{what}: {}", all.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_found_and_far_ones_are_not() {
        let known = ["replicas", "ports", "image"];
        assert_eq!(nearest("replcias", known), Some("replicas"));
        assert_eq!(nearest("port", known), Some("ports"));
        assert_eq!(nearest("Image", known), Some("image"));
        assert_eq!(nearest("volumes", known), None);
        assert_eq!(nearest("a", ["b"]), None);
        assert_eq!(nearest("", known), None);
    }
}
