//! Decodes volumes, bind mounts, memory file systems and mounted images.

use std::collections::BTreeMap;

use super::{
    ServiceDraft, image,
    toplevel::{content_digest, texts},
};
use crate::{
    fields::{Schema, Supported, accepted, ignored},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{CONTENT_SCHEME, Digest, Mount, MountSource, NodeName, Recursion, Relabel};

/// A mount whose volume is not resolved yet.
pub(crate) struct MountDraft {
    pub(crate) mark: Mark,
    /// Key of the volume at the top level, if it is a named volume.
    pub(crate) key: Option<String>,
    pub(crate) mount: Mount,
    /// The node with the directory, if the path is only valid there.
    pub(crate) node: Option<NodeName>,
    /// What the client says about a relative path.
    pub(crate) client: ClientPathDraft,
    /// The volume that the cluster has chosen for a relative path, with the path that it stores.
    pub(crate) volume: Option<(String, String)>,
    /// True for a sent file to which a container has written.
    pub(crate) is_written_file: bool,
}

impl MountDraft {
    pub(crate) fn new(mark: Mark, mount: Mount) -> Self {
        let client = ClientPathDraft::default();
        Self { mark, key: None, mount, node: None, client, volume: None, is_written_file: false }
    }
}

/// The attributes that the client adds to the mount of a relative path.
#[derive(Clone, Default)]
pub(crate) struct ClientPathDraft {
    pub(crate) path: Option<String>,
    pub(crate) content: Option<Digest>,
    pub(crate) has_unsent_files: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MountKind {
    Volume,
    Bind,
    Tmpfs,
    Image,
}

/// The attributes of the long form.
#[derive(Default)]
pub(super) struct LongMount {
    pub(super) kind: Option<MountKind>,
    pub(super) source: Option<(String, Mark)>,
    pub(super) target: Option<String>,
    pub(super) read_only: bool,
    pub(super) nocopy: bool,
    pub(super) subpath: Option<(String, Mark)>,
    pub(super) labels: Option<(BTreeMap<String, String>, Mark)>,
    pub(super) create: Option<bool>,
    pub(super) propagation: Option<String>,
    pub(super) selinux: Option<Relabel>,
    pub(super) recursive: Option<Recursion>,
    pub(super) size_bytes: u64,
    pub(super) mode: u32,
    pub(super) options: Vec<String>,
    pub(super) node: Option<NodeName>,
    pub(super) client: ClientPathDraft,
}

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

static LONG: Schema<LongMount> = Schema {
    what: "a volume of a service",
    at: &["services.*.volumes"],
    extensions: true,
    attributes: &[
        accepted("type", "`volume`, `bind`, `tmpfs` or `image`.", |l, n, r| match n.as_text() {
            Some("npipe") => r.error(n.mark, "volumes of type `npipe` exist on Windows only"),
            Some("cluster") => r.error_hint(
                n.mark,
                "volumes of type `cluster` are not supported: they belong to Docker Swarm",
                "write `type: volume`, and a driver at the top level",
            ),
            _ => {
                let words = [
                    ("volume", MountKind::Volume),
                    ("bind", MountKind::Bind),
                    ("tmpfs", MountKind::Tmpfs),
                    ("image", MountKind::Image),
                ];
                l.kind = values::one_of(n, &words, r);
            }
        }),
        accepted(
            "source",
            "Name of a top-level volume, a host path, or an image. \
             A volume without a source is anonymous.",
            |l, n, r| l.source = values::some_text(n, r).map(|s| (s, n.mark)),
        ),
        accepted("target", "Absolute path in the container.", |l, n, r| l.target = target(n, r)),
        accepted("read_only", "`true` makes the mount read-only.", |l, n, r| {
            l.read_only = values::boolean(n, r).unwrap_or_default()
        }),
        accepted("bind", "Options for `type: bind`.", |l, n, r| BIND.decode(n, l, r)),
        accepted("volume", "Options for `type: volume`.", |l, n, r| VOLUME.decode(n, l, r)),
        accepted("tmpfs", "Options for `type: tmpfs`.", |l, n, r| TMPFS.decode(n, l, r)),
        ignored(
            "consistency",
            "Consistency between host and container.",
            "it only affects Docker Desktop",
        ),
        accepted("image", "Options for `type: image`. Needs Docker 28.", |l, n, r| {
            IMAGE.decode(n, l, r)
        }),
        accepted(
            "x-jaco-node",
            "Set by the client: the node that holds the bind mount's path. \
             The service runs only there.",
            |l, n, r| {
                let name = values::some_text(n, r).map(|name| NodeName::new(&name));
                l.node =
                    name.and_then(|name| name.map_err(|e| r.error(n.mark, e.to_string())).ok());
            },
        ),
        accepted(
            "x-jaco-path",
            "Set by the client: the relative path that the mount replaces.",
            |l, n, r| l.client.path = relative_path(n, r),
        ),
        accepted(
            "x-jaco-content",
            "Set by the client: the digest of the directory at that path.",
            |l, n, r| {
                l.client.content = values::some_text(n, r).and_then(|d| content_digest(&d, n, r))
            },
        ),
        accepted(
            "x-jaco-unsent",
            "Set by the client: the path contains files that were not uploaded.",
            |l, n, r| l.client.has_unsent_files = values::boolean(n, r).unwrap_or_default(),
        ),
    ],
};

static BIND: Schema<LongMount> = Schema {
    what: "a bind mount",
    at: &["services.*.volumes.bind"],
    extensions: true,
    attributes: &[
        accepted(
            "propagation",
            "Mount propagation: `private`, `rprivate` (default), `shared`, `rshared`, \
             `slave` or `rslave`.",
            |l, n, r| {
                let words = PROPAGATIONS.map(|p| (p, p));
                l.propagation = values::one_of(n, &words, r).map(str::to_owned);
            },
        ),
        accepted(
            "create_host_path",
            "`true` (default) creates a missing path as a directory.",
            |l, n, r| l.create = values::boolean(n, r),
        ),
        accepted(
            "selinux",
            "SELinux label: `z` allows all containers to use the files, `Z` only this one.",
            |l, n, r| {
                let words = [("z", Relabel::Shared), ("Z", Relabel::Private)];
                l.selinux = values::one_of(n, &words, r);
            },
        ),
        accepted(
            "recursive",
            "Handling of submounts: `enabled` (default), `disabled`, `writable` or `readonly`. \
             The last two need Docker 25.",
            |l, n, r| {
                let words = [
                    ("enabled", None),
                    ("disabled", Some(Recursion::Disabled)),
                    ("writable", Some(Recursion::Writable)),
                    ("readonly", Some(Recursion::Readonly)),
                ];
                l.recursive = values::one_of(n, &words, r).flatten();
            },
        ),
    ],
};

static VOLUME: Schema<LongMount> = Schema {
    what: "the options of a volume",
    at: &["services.*.volumes.volume"],
    extensions: true,
    attributes: &[
        accepted(
            "nocopy",
            "`true` leaves an empty volume empty instead of copying the image's files into it.",
            |l, n, r| l.nocopy = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "subpath",
            "Directory of the volume to mount, which must exist. Needs Docker 26.",
            |l, n, r| l.subpath = subpath(n, r),
        ),
        accepted(
            "labels",
            "Labels of an anonymous volume. Label a named volume in the top-level `volumes`.",
            |l, n, r| l.labels = Some((texts(n, r), n.mark)),
        ),
    ],
};

static IMAGE: Schema<LongMount> = Schema {
    what: "the options of an image",
    at: &["services.*.volumes.image"],
    extensions: true,
    attributes: &[accepted(
        "subpath",
        "Directory of the image to mount. Needs Docker 28.1.",
        |l, n, r| l.subpath = subpath(n, r),
    )],
};

static TMPFS: Schema<LongMount> = Schema {
    what: "the options of a tmpfs",
    at: &["services.*.volumes.tmpfs"],
    extensions: true,
    attributes: &[
        accepted("size", "Maximum size, such as `64m`.", |l, n, r| {
            l.size_bytes = values::bytes(n, r).unwrap_or_default()
        }),
        accepted("mode", "File mode in octal, such as `01777`.", |l, n, r| {
            l.mode = values::file_mode(n, r).unwrap_or_default()
        }),
    ],
};

/// Lists every key of the long form.
pub(super) fn describe() -> Vec<Supported> {
    let long = LONG.describe();
    let bind = BIND.describe();
    long.chain(bind)
        .chain(VOLUME.describe())
        .chain(TMPFS.describe())
        .chain(IMAGE.describe())
        .collect()
}

/// Decodes `volumes`.
pub(super) fn decode(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    values::items(node, report, |item, report| {
        let mount = match &item.value {
            Value::Map(_) => {
                let mut long = LongMount::default();
                LONG.decode(item, &mut long, report);
                finish(long, item, report)
            }
            _ => values::text(item, report).and_then(|text| parse_short(text, item, report)),
        };
        if let Some(mount) = mount {
            let is_content = mount.mount.as_content().is_some();
            if matches!(mount.mount.source, MountSource::Bind { .. }) && !is_content {
                draft.privileged_at.push(mount.mark);
            }
            draft.mounts.push(mount);
        }
    });
    values::at_most(&mut draft.mounts, 100, node, report);
}

/// Decodes `use_api_socket`.
pub(super) fn api_socket(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    if values::boolean(node, report) != Some(true) {
        return;
    }
    let mount = parse_short("/var/run/docker.sock:/var/run/docker.sock", node, report);
    draft.privileged_at.push(node.mark);
    draft.mounts.extend(mount);
}

/// Parses the short form: `[source:]target[:options]`.
fn parse_short(text: &str, node: &YamlNode, report: &mut ProblemList<'_>) -> Option<MountDraft> {
    let parts: Vec<&str> = text.splitn(3, ':').collect();
    let (source, path, options) = match parts[..] {
        [target] => (None, target, ""),
        [source, target] => (Some(source), target, ""),
        [source, target, options] if !options.contains('/') => (Some(source), target, options),
        _ => {
            let hint = "write `source:target` or `source:target:ro`";
            report.error_hint(node.mark, format!("`{}` has too many colons", cut(text)), hint);
            return None;
        }
    };
    let mut long = LongMount { create: Some(true), ..LongMount::default() };
    long.source = source.map(|s| (s.to_owned(), node.mark));
    long.kind = Some(match source {
        Some(s) if s.starts_with(['.', '/', '~']) => MountKind::Bind,
        _ => MountKind::Volume,
    });
    for option in options.split([',', ':']).filter(|o| !o.is_empty()) {
        match option {
            "rw" | "cached" | "delegated" | "consistent" => {}
            "ro" => long.read_only = true,
            "nocopy" => long.nocopy = true,
            "z" => long.selinux = Some(Relabel::Shared),
            "Z" => long.selinux = Some(Relabel::Private),
            other if PROPAGATIONS.contains(&other) => long.propagation = Some(other.to_owned()),
            other => {
                report.warn(
                    node.mark,
                    format!("the unknown mount option `{}` has no effect", cut(other)),
                    Some("`ro` makes a mount read-only".to_owned()),
                );
            }
        }
    }
    long.target = target(&YamlNode::text(node.mark, path), report);
    finish(long, node, report)
}

pub(super) fn finish(
    long: LongMount,
    at: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<MountDraft> {
    let Some(kind) = long.kind else {
        if at.get("type").is_none() {
            report.error(at.mark, "the volume has no `type`: volume, bind or tmpfs");
        }
        return None;
    };
    let Some(target) = long.target.clone() else {
        if at.as_text().is_none() && at.get("target").is_none() {
            report.error(at.mark, "the volume has no `target`");
        }
        return None;
    };
    let read_only = long.read_only || kind == MountKind::Image;
    let node = long.node.clone();
    let client = long.client.clone();
    let mut key = None;
    let source = match kind {
        MountKind::Volume => {
            key = long.source.clone().map(|(s, _)| s);
            volume(long, report)
        }
        MountKind::Bind => bind(long, &target, at, report)?,
        MountKind::Tmpfs => {
            if let Some((_, source)) = long.source {
                report.error(source, "a tmpfs has no `source`");
                return None;
            }
            let LongMount { size_bytes, mode, options, .. } = long;
            MountSource::Tmpfs { size_bytes, mode, options }
        }
        MountKind::Image => {
            let Some((name, source)) = long.source else {
                report.error(at.mark, "the mount has no `source`: the image");
                return None;
            };
            if !image::is_reference(&name) {
                report.error(source, format!("`{}` is not an image reference", cut(&name)));
                return None;
            }
            MountSource::Image { name, subpath: long.subpath.map(|(s, _)| s) }
        }
    };
    Some(MountDraft {
        key,
        node,
        client,
        ..MountDraft::new(at.mark, Mount { source, target, read_only })
    })
}

/// Creates the source of a volume mount. The name is resolved later, when all volumes are known.
fn volume(long: LongMount, report: &mut ProblemList<'_>) -> MountSource {
    match (&long.source, &long.subpath, &long.labels) {
        (None, Some((_, at)), _) => report.error_hint(
            *at,
            "`subpath` needs a named volume: an anonymous one is empty",
            "name the volume with `source`",
        ),
        (Some(_), _, Some((_, at))) => {
            report.notice(*at, "volume.labels", "a named volume has its `labels` at the top level")
        }
        _ => {}
    }
    MountSource::Volume {
        name: String::new(),
        external: false,
        driver: String::new(),
        driver_opts: BTreeMap::new(),
        nocopy: long.nocopy,
        subpath: long.subpath.map(|(s, _)| s),
        labels: long.labels.filter(|_| long.source.is_none()).map(|(l, _)| l).unwrap_or_default(),
    }
}

/// Creates the source of a bind mount.
fn bind(
    long: LongMount,
    target: &str,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<MountSource> {
    let Some((path, at)) = long.source else {
        report.error(node.mark, "the bind mount has no `source`");
        return None;
    };
    if path.starts_with(CONTENT_SCHEME) {
        return content(path, at, report);
    }
    if !path.starts_with('/') {
        let message = format!("the host path `{}` is not absolute", cut(&path));
        let hint = "it is a path on the nodes of the cluster: begin it with `/`";
        report.error_hint(at, message, hint);
        return None;
    }
    let path = match path.trim_end_matches('/') {
        "" => "/".to_owned(),
        trimmed => trimmed.to_owned(),
    };
    let create = long.create.unwrap_or(true);
    // The engine supports SELinux labels only in its short form, which has no other options.
    let problem = match (long.selinux, long.recursive) {
        (None, _) => None,
        (_, Some(_)) => Some("`selinux` and `recursive` exclude each other"),
        _ if !create => Some("`selinux` needs `create_host_path: true`"),
        _ if path.contains(':') || target.contains(':') => {
            Some("with `selinux` the paths cannot contain a colon")
        }
        _ => None,
    };
    if let Some(problem) = problem {
        report.error_hint(node.mark, problem, "remove `selinux`, and label the files on the host");
    }
    let propagation = long.propagation;
    let selinux = long.selinux;
    let recursive = long.recursive;
    if recursive == Some(Recursion::Readonly) && propagation.as_deref() != Some("rprivate") {
        let hint = "add that to `bind`";
        report.error_hint(node.mark, "`recursive: readonly` needs `propagation: rprivate`", hint);
    }
    if matches!(recursive, Some(Recursion::Readonly | Recursion::Writable)) && !long.read_only {
        let hint = "add `read_only: true`, or write `recursive: enabled`";
        report.error_hint(node.mark, "this value of `recursive` needs a read-only mount", hint);
    }
    Some(MountSource::Bind { path, create, propagation, selinux, recursive })
}

/// Creates the source of a mount of content that the cluster stores, by its digest.
fn content(path: String, at: Mark, report: &mut ProblemList<'_>) -> Option<MountSource> {
    let source = MountSource::Bind {
        path,
        create: false,
        propagation: None,
        selinux: None,
        recursive: None,
    };
    let mount = Mount { source, target: String::new(), read_only: false };
    if mount.as_content().is_none() {
        let message = format!("`{CONTENT_SCHEME}` is not followed by a digest");
        report.error_hint(at, message, "write the path of the file or directory instead");
        return None;
    }
    Some(mount.source)
}

/// Decodes a path in the form that identifies it on every machine. Its names become part of paths on the nodes, so `..` may
/// only stand at its start.
fn relative_path(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let path = values::some_text(node, report)?;
    let mut parts = path.split('/');
    let has_base = matches!(parts.next(), Some("." | ".." | "~"));
    let mut names = parts.skip_while(|part| *part == ".." && path.starts_with(".."));
    if !has_base || names.any(|name| matches!(name, "" | "." | "..")) {
        return values::wrong(node, "a path such as `./data`, `../data` or `~/data`", report);
    }
    Some(path)
}

/// Decodes a directory inside of a volume or image.
fn subpath(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<(String, Mark)> {
    let path = values::some_text(node, report)?;
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return values::wrong(node, "a relative path without `..`", report);
    }
    Some((path, node.mark))
}

pub(super) fn target(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let path = values::text(node, report)?;
    if !path.starts_with('/') {
        let message = format!("the path `{}` in the container is not absolute", cut(path));
        report.error(node.mark, message);
        return None;
    }
    let trimmed = path.trim_end_matches('/');
    if trimmed.is_empty() {
        report.error(node.mark, "nothing can be mounted at `/`");
        return None;
    }
    Some(trimmed.to_owned())
}
