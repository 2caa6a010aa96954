//! Decodes secrets and configs, at the top level and in services.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{ComposeDraft, named, unresolved};
use crate::{
    fields::{Schema, Supported, accepted, ignored, rejected},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{FileContent, FileKind, FileName, MAX_FILE_BYTES};

/// A secret or config at the top level.
#[derive(Default)]
pub(crate) struct FileDraft {
    /// The name in the cluster, if the file sets it.
    pub(crate) name: Option<FileName>,
    /// True if it must already exist in the cluster.
    pub(crate) external: bool,
    pub(crate) content: Option<FileContent>,
    /// The position of the content. Also set if the content is invalid.
    given: Option<Mark>,
}

/// A secret or config that a service uses.
pub(crate) struct FileUseDraft {
    pub(crate) mark: Mark,
    pub(crate) kind: FileKind,
    /// Its key at the top level.
    pub(crate) source: String,
    /// The target path or name, as in the file.
    pub(crate) target: Option<String>,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: Option<u32>,
}

const DRIVERS: &str = "belongs to Docker Swarm";
const NO_DRIVER: &str = "remove it; the cluster stores secrets itself, see `jaco secret set`";

static FILE: Schema<FileDraft> = Schema {
    what: "a secret or config",
    at: &["secrets.*", "configs.*"],
    extensions: true,
    attributes: &[
        accepted(
            "file",
            "File to read the content from, up to 512 KiB. Read by the client.",
            client_content,
        ),
        accepted("environment", "Variable to read the content from.", client_content),
        accepted(
            "content",
            "Inline content, in which variables are interpolated; `{base64: …}` for binary data.",
            content,
        ),
        accepted(
            "external",
            "`true` uses a value that is stored in the cluster; \
             create it with `jaco secret set` or `jaco config set`.",
            external,
        ),
        accepted("name", "Name in the cluster; default: the key.", |f, n, r| {
            f.name = name(n, r);
        }),
        ignored("labels", "Labels.", "nothing uses them"),
        rejected("driver", "Driver that stores the secret.", DRIVERS, NO_DRIVER),
        rejected("driver_opts", "Options of the driver.", DRIVERS, NO_DRIVER),
        rejected(
            "template_driver",
            "Driver that expands the content as a template.",
            DRIVERS,
            "remove it; variables in `content` are replaced",
        ),
    ],
};

static USE: Schema<FileUseDraft> = Schema {
    what: "a secret or config of a service",
    at: &["services.*.secrets", "services.*.configs"],
    extensions: true,
    attributes: &[
        accepted("source", "Name in the top-level `secrets` or `configs`.", |u, n, r| {
            u.source = values::some_text(n, r).unwrap_or_default();
            u.mark = n.mark;
        }),
        accepted(
            "target",
            "Path in the container: absolute, or relative to `/run/secrets` (configs: to `/`).",
            |u, n, r| u.target = values::some_text(n, r),
        ),
        accepted("uid", "User ID of the file's owner; default 0.", |u, n, r| u.uid = id(n, r)),
        accepted("gid", "Group ID of the file; default 0.", |u, n, r| u.gid = id(n, r)),
        accepted(
            "mode",
            "File mode in octal; default 0444, or 0755 if the source file is executable.",
            |u, n, r| {
                u.mode = values::file_mode(n, r);
            },
        ),
    ],
};

static EXTERNAL: Schema<FileDraft> = Schema {
    what: "an external secret or config",
    at: &["secrets.*.external", "configs.*.external"],
    extensions: false,
    attributes: &[accepted(
        "name",
        "Name in the cluster. Legacy form of `name` with `external: true`.",
        |f, n, r| {
            f.name = name(n, r);
        },
    )],
};

static BINARY: Schema<Option<Vec<u8>>> = Schema {
    what: "binary content",
    at: &["secrets.*.content", "configs.*.content"],
    extensions: false,
    attributes: &[accepted("base64", "The bytes, as base64.", |b, n, r| {
        let text = values::text(n, r).unwrap_or_default();
        *b = STANDARD.decode(text).ok().or_else(|| values::wrong(n, "base64", r));
    })],
};

/// Lists every key of secrets and configs.
pub(super) fn describe() -> Vec<Supported> {
    let all = FILE.describe().chain(EXTERNAL.describe()).chain(BINARY.describe());
    all.chain(USE.describe()).collect()
}

/// Decodes `secrets` and `configs` of the top level.
pub(super) fn decode(
    draft: &mut ComposeDraft,
    kind: FileKind,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    named(node, report, |key, mark, value, report| {
        let mut file = FileDraft::default();
        FILE.decode(value, &mut file, report);
        if let Value::Map(_) = value.value {
            match (file.external, file.given) {
                (true, Some(given)) => report.error_hint(
                    given,
                    format!("the {kind} is external and has a content"),
                    "remove one of the two",
                ),
                (false, None) => report.error_hint(
                    mark,
                    format!("the {kind} `{}` has no content", cut(key)),
                    format!(
                        "give it `file`, `environment` or `content`, or set it with \
                         `jaco {kind} set` and write `external: true`"
                    ),
                ),
                _ => {}
            }
        }
        draft.files.insert((kind, key.to_owned()), (file, mark));
    });
}

/// Decodes `secrets` and `configs` of a service: names, or mappings.
pub(super) fn uses(
    out: &mut Vec<FileUseDraft>,
    kind: FileKind,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    let from = out.len();
    values::items(node, report, |item, report| {
        let source = String::new();
        let mark = item.mark;
        let mut file =
            FileUseDraft { mark, kind, source, target: None, uid: 0, gid: 0, mode: None };
        match &item.value {
            Value::Map(_) => {
                USE.decode(item, &mut file, report);
                if item.get("source").is_none_or(YamlNode::is_null) {
                    return report.error(item.mark, format!("the {kind} has no `source`"));
                }
            }
            _ => file.source = values::text(item, report).unwrap_or_default().to_owned(),
        }
        if !file.source.is_empty() {
            out.push(file);
        }
    });
    let mut own = out.split_off(from);
    values::at_most(&mut own, 100, node, report);
    out.append(&mut own);
}

/// Reports an attribute that the client must replace by `content`.
fn client_content(draft: &mut FileDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    draft.given = Some(node.mark);
    unresolved(node, report);
}

/// Decodes the content: a text, or `{base64: …}` for binary data.
fn content(draft: &mut FileDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    if draft.given.is_some() {
        let message = "the content is given twice: by `file`, `environment` or `content`";
        return report.error_hint(node.mark, message, "keep one of them");
    }
    draft.given = Some(node.mark);
    let bytes = if let Value::Map(_) = node.value {
        let mut bytes = None;
        BINARY.decode(node, &mut bytes, report);
        bytes
    } else if node.is_null() {
        Some(Vec::new())
    } else {
        values::text(node, report).map(|text| text.as_bytes().to_vec())
    };
    let Some(bytes) = bytes else { return };
    if bytes.len() > MAX_FILE_BYTES {
        let message = format!("it has {} bytes; the limit is {MAX_FILE_BYTES}", bytes.len());
        return report.error_hint(node.mark, message, "mount a volume for larger files");
    }
    draft.content = Some(FileContent(bytes.into()));
}

/// Decodes `external`: `true`, or `{name: …}` in old files.
fn external(draft: &mut FileDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let Value::Map(_) = node.value else {
        draft.external = values::boolean(node, report).unwrap_or_default();
        return;
    };
    draft.external = true;
    EXTERNAL.decode(node, draft, report);
}

fn name(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<FileName> {
    let name = values::some_text(node, report)?;
    FileName::new(&name).map_err(|error| report.error(node.mark, error.to_string())).ok()
}

/// Decodes a user or group id. Names are not supported, because only the image knows them.
fn id(node: &YamlNode, report: &mut ProblemList<'_>) -> u32 {
    let number = node.as_text().and_then(|t| t.parse::<u32>().ok());
    number.or_else(|| values::wrong(node, "the number of a user or group", report)).unwrap_or(0)
}
