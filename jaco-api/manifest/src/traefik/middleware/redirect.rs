//! Translates HTTPS redirects and whole-domain redirects.

use serde_json::{Value as Json, json};

use super::{MiddlewareChain, RemainingOptions};
use crate::traefik::options::{Refusal, is_true};

impl MiddlewareChain<'_, '_> {
    pub(super) fn add_scheme_redirect(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        let scheme = options.take("redirectscheme.scheme");
        let port = options.take("redirectscheme.port");
        if scheme != Some("https") || !matches!(port, None | Some("443")) {
            return Err("does not redirect to HTTPS on port 443".to_owned());
        }
        self.requires_https = true;
        Ok(())
    }

    pub(super) fn add_redirect(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        let pattern = options.take("redirectregex.regex").unwrap_or_default();
        let replacement = options.take("redirectregex.replacement").unwrap_or_default();
        let is_permanent = options.take("redirectregex.permanent").is_some_and(is_true);
        if pattern.trim_end_matches('$') == "^http://(.*)"
            && ["https://$1", "https://${1}"].contains(&replacement)
        {
            self.requires_https = true;
            return Ok(());
        }

        let host = self.matcher.host.as_deref().unwrap_or_default();
        if let Some(mut redirect) = translate_redirect(pattern, replacement, host)? {
            redirect["permanent"] = is_permanent.into();
            self.entry.set_once("redirect_to", redirect)?;
        }
        Ok(())
    }
}

/// Translates the usual redirects of a whole domain, such as `^https?://www\.(.*)` to
/// `https://${1}`. Returns `None` if the pattern is for another host.
fn translate_redirect(
    pattern: &str,
    replacement: &str,
    host: &str,
) -> Result<Option<Json>, &'static str> {
    const TOO_COMPLEX: &str = "does not simply redirect a whole domain";

    // The pattern must be a scheme, the literal start of a host, and a wildcard.
    let pattern = pattern
        .trim_start_matches('^')
        .trim_end_matches('$')
        .replace("\\.", ".")
        .replace("\\/", "/");
    let before_wildcard = ["(.*)", "(.+)", ".*"]
        .iter()
        .find_map(|wildcard| pattern.strip_suffix(wildcard))
        .ok_or(TOO_COMPLEX)?;
    let after_scheme = ["https?://", "https://", "http://"]
        .iter()
        .find_map(|scheme| before_wildcard.strip_prefix(scheme));

    // The replacement may end with what the wildcard has matched.
    let before_group = ["${1}", "$1"].iter().find_map(|group| replacement.strip_suffix(group));
    let keeps_path = before_group.is_some();

    let literal = match after_scheme {
        Some(literal) => literal,
        // A wildcard alone sends every request to one URL.
        None if before_wildcard.is_empty() && !keeps_path => "",
        None => return Err(TOO_COMPLEX),
    };
    let is_plain = literal
        .trim_end_matches('/')
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    if host.is_empty() || host.starts_with('*') || !is_plain {
        return Err(TOO_COMPLEX);
    }

    // Applying the redirect to the root of the host yields its target.
    let root = format!("{host}/");
    let Some(matched) = root.strip_prefix(literal) else { return Ok(None) };
    let url = match before_group {
        Some(start) => format!("{start}{matched}"),
        None => replacement.to_owned(),
    };

    // A route redirects both schemes, so this would be a loop.
    if url.split('/').nth(2) == Some(host) {
        return Err(TOO_COMPLEX);
    }
    Ok(Some(json!({"url": url, "keep_path": keeps_path})))
}
