//! The maintenance page and the error pages. `jaco.yaml` names their files, and the client adds
//! their content to the resolved compose document.

use std::collections::BTreeMap;

use jaco_model::{error::ErrorCode, model::DEFAULT_PAGE};

use crate::{
    Files, ManifestFile,
    fold::paths,
    jaco::JacoDraft,
    report::{ProblemList, cut},
    values, without_bom,
    yaml::YamlNode,
};

/// Every revision stores its pages.
const MAX_PAGE_BYTES: usize = 64 << 10;
const KEY_PREFIX: &str = "x-jaco-page-";
/// The errors that the ingress reports for a route.
const ERRORS: [&str; 10] =
    ["400", "401", "403", "408", "413", "429", "502", "503", "504", DEFAULT_PAGE];

pub(super) fn decode_path(
    jaco: &mut JacoDraft,
    name: &str,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    if let Some(path) = values::some_text(node, report) {
        jaco.pages.insert(name.to_owned(), (path, node.mark));
    }
}

pub(super) fn decode_errors(jaco: &mut JacoDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    if node.entries().is_empty() {
        values::wrong::<()>(node, "a mapping such as `{default: error.html}`", report);
    }
    for entry in node.entries() {
        if ERRORS.contains(&entry.key.as_str()) {
            report.within(&entry.key, |report| decode_path(jaco, &entry.key, &entry.value, report));
        } else {
            let message = format!(
                "the ingress does not report `{}`, \
                 and it leaves the application's responses unchanged",
                cut(&entry.key)
            );
            report.error_hint(entry.mark, message, format!("choose from {}", ERRORS.join(", ")));
        }
    }
}

/// Warns that the pages of a deployment without routes are never shown.
pub(super) fn warn_without_routes(jaco: &JacoDraft, report: &mut ProblemList<'_>) {
    if let Some((path, mark)) = jaco.pages.values().next() {
        let message =
            format!("the page `{}` has no effect: the deployment has no routes", cut(path));
        report.warn(*mark, message, Some("a published port shows no pages".to_owned()));
    }
}

/// Adds the content of the pages to a compose document.
pub(super) fn attach(
    root: &mut YamlNode,
    jaco: &JacoDraft,
    files: &dyn Files,
    report: &mut ProblemList<'_>,
) {
    let directory = files.directory(ManifestFile::Jaco).unwrap_or_default();
    for (name, (path, mark)) in &jaco.pages {
        let html = files.read(&paths::resolve(&directory, path)).unwrap_or_else(|problem| {
            report.error(*mark, format!("the file `{}` {problem}", cut(path)));
            String::new()
        });
        root.set_text(&format!("{KEY_PREFIX}{name}"), without_bom(&html).to_owned());
    }
}

/// Returns the pages of a resolved compose document, by name.
pub(super) fn read(
    root: &YamlNode,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) -> BTreeMap<String, String> {
    let mut pages = BTreeMap::new();
    for (name, (path, mark)) in &jaco.pages {
        match root.get(&format!("{KEY_PREFIX}{name}")).and_then(YamlNode::as_text) {
            Some(html) if html.len() <= MAX_PAGE_BYTES => {
                pages.insert(name.clone(), html.to_owned());
            }
            Some(_) => report.error_hint(
                *mark,
                format!("the page `{}` is larger than 64 KiB", cut(path)),
                "load its images from another site",
            ),
            None => report.coded(
                ErrorCode::ManifestUnresolved,
                *mark,
                format!("the client has not sent the page `{}`", cut(path)),
                None,
            ),
        }
    }
    pages
}
