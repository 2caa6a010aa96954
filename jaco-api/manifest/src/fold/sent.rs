//! Replaces mounts of paths of this machine by mounts that work on the nodes of the cluster.
//!
//! Files and read-only directories are packed and sent with the manifest. A directory to which
//! containers may write becomes a volume of the deployment, with the directory's current content.
//! If this machine is a node, such a directory is mounted itself. All this is only a proposal: each
//! mount also names its relative path, and the cluster keeps the storage that it has for that path.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Folding,
    client_mounts::{ClientMount, declare_volume, replace_mount},
};
use crate::{
    ClientPath, ManifestFile, PackProblem, PathProposal, ResolveOptions,
    report::{Mark, ProblemList, cut},
    volumes::no_content,
    yaml::YamlNode,
};
use jaco_model::model::{
    CONTENT_SCHEME, DeploymentName, Digest, VolumeKind, VolumeName, key_of_directory,
    match_path_suffix, path_below,
};

/// Extensions of files that people write. If such a path is missing, creating a directory would
/// hide the mistake.
const TEXT_FILES: [&str; 27] = [
    "cfg",
    "cnf",
    "conf",
    "config",
    "crt",
    "css",
    "env",
    "htm",
    "html",
    "ini",
    "js",
    "json",
    "key",
    "lua",
    "php",
    "pem",
    "properties",
    "py",
    "rb",
    "sh",
    "sql",
    "toml",
    "ts",
    "txt",
    "xml",
    "yaml",
    "yml",
];
/// Extensions of files that programs write.
const DATA_FILES: [&str; 4] = ["db", "log", "sqlite", "sqlite3"];

/// The ways in which a path is used, by the manifest and by the cluster.
#[derive(Clone, Copy)]
struct PathUse {
    /// A container may write to it.
    is_written: bool,
    /// It is inside another path to which a container may write.
    is_inside_written: bool,
    /// A container may write to a path inside it.
    contains_written: bool,
    /// The kind of the storage that the cluster has for it, or for a directory that contains it.
    stored: Option<VolumeKind>,
}

/// The proposal for a path, with what this machine sends for it.
struct SentPath {
    proposal: PathProposal,
    /// The directory's content with its owners and permissions.
    content: Option<Digest>,
    /// True if this machine has files there that it does not send.
    has_unsent_files: bool,
}

impl From<PathProposal> for SentPath {
    fn from(proposal: PathProposal) -> Self {
        Self { proposal, content: None, has_unsent_files: false }
    }
}

/// Paths that are reported in one warning, at the position of the first.
#[derive(Default)]
struct PathNotice {
    paths: Vec<String>,
    first: Option<Mark>,
}

impl PathNotice {
    fn add(&mut self, mount: &ClientMount) {
        self.paths.push(format!("`{}`", cut(&mount.relative)));
        self.first.get_or_insert(mount.mark);
    }

    fn report(
        self,
        report: &mut ProblemList<'_>,
        hint: &str,
        message: impl FnOnce(&str) -> String,
    ) {
        let Some(mark) = self.first else { return };
        let message = message(&self.paths.join(", "));
        report.within("services", |report| report.warn(mark, message, Some(hint.to_owned())));
    }
}

/// The warnings about paths that behave differently than in Compose.
#[derive(Default)]
struct PathNotices {
    /// The paths that become empty volumes.
    empty: PathNotice,
    /// The paths that become volumes with a copy of their content.
    filled: PathNotice,
    /// The paths that stay on this node.
    kept: PathNotice,
}

impl PathNotices {
    fn add(&mut self, mount: &ClientMount, usage: PathUse, sent: &SentPath) {
        // In these cases the cluster decides, and may not follow the proposal.
        if usage.stored.is_some() || usage.is_inside_written || sent.has_unsent_files {
            return;
        }
        match &sent.proposal {
            PathProposal::Volume(_) if sent.content.is_some() => self.filled.add(mount),
            PathProposal::Volume(_) => self.empty.add(mount),
            PathProposal::Host(..) => self.kept.add(mount),
            PathProposal::Copy(_) | PathProposal::Stored => {}
        }
    }

    fn report(self, options: &ResolveOptions, report: &mut ProblemList<'_>) {
        self.empty.report(
            report,
            "`jaco cp` copies files into the container",
            |paths| match options.preview {
                Some(_) => format!("the preview gets its own volumes for {paths}"),
                None => format!("empty volumes replace {paths}: this machine has no files there"),
            },
        );

        let hint = "every apply delivers changed files until a container has written there";
        self.filled.report(report, hint, |paths| {
            format!("containers get a copy of {paths}: what they write there stays in the cluster")
        });

        self.kept.report(report, "use a named volume instead of a path", |paths| {
            format!("{paths} stays on this node with its writers, unless it moves or fails over")
        });
    }
}

impl Folding<'_> {
    /// Replaces the mounts of paths of this machine.
    pub(super) fn send_client_paths(
        &mut self,
        model: &mut YamlNode,
        deployment: Option<&DeploymentName>,
        options: &ResolveOptions,
        report: &mut ProblemList<'_>,
    ) {
        let is_unused = |mount: &ClientMount, report: &ProblemList<'_>| {
            report.is_unused(&format!("services.{}", mount.service))
        };
        // Deployed services come first, because only they get warnings.
        let mut mounts = self.client_mounts(model);
        mounts.sort_by_cached_key(|mount| is_unused(mount, report));

        let written: BTreeSet<&str> = mounts
            .iter()
            .filter(|mount| !mount.read_only)
            .map(|mount| mount.path.as_str())
            .collect();
        let is_node = options.node.is_some() && options.preview.is_none();

        // All mounts of a path get the same storage, so its first mount decides.
        let mut decided: BTreeMap<&str, Option<SentPath>> = BTreeMap::new();
        let mut notices = PathNotices::default();
        for mount in &mounts {
            let sent = decided.entry(&mount.path).or_insert_with(|| {
                let usage = path_use(mount, &written, deployment, options);
                let at = format!("services.{}.volumes[{}]", mount.service, mount.index);
                let sent = report.within(&at, |report| self.send(mount, usage, options, report))?;
                if !is_unused(mount, report) {
                    notices.add(mount, usage, &sent);
                }
                Some(sent)
            });
            if let Some(sent) = sent {
                replace(model, mount, sent, is_node);
            }
        }

        notices.report(options, report);
    }

    /// Proposes the storage for a path. Returns `None` if it remains a path of every node, because
    /// its content is unknown or cannot be sent.
    fn send(
        &self,
        mount: &ClientMount,
        usage: PathUse,
        options: &ResolveOptions,
        report: &mut ProblemList<'_>,
    ) -> Option<SentPath> {
        let path = &mount.path;
        let ends_in = |names: &[&str]| {
            let extension = path.rsplit('/').next().and_then(|name| name.rsplit_once('.'));
            extension.is_some_and(|(_, extension)| names.contains(&extension))
        };
        let on_node = match (&options.node, &options.preview) {
            (Some(node), None) => Some(PathProposal::Host(node.clone(), path.clone())),
            _ => None,
        };
        let volume = || PathProposal::Volume(self.volume_key(path));
        let is_data = usage.is_written || usage.contains_written;

        let found = match self.files.look_at(path) {
            // On a node, this is the live data of another deployment.
            ClientPath::Directory
                if is_data && options.node.is_some() && options.preview.is_some() =>
            {
                ClientPath::EmptyDirectory
            }
            found => found,
        };

        let proposal = match (found, on_node) {
            (ClientPath::Unknown, _) | (ClientPath::Special, None) => return None,
            (ClientPath::Special, Some(on_node)) => on_node,
            (ClientPath::Missing, _) if ends_in(&TEXT_FILES) && mount.volume.is_none() => {
                if usage.stored.is_none() {
                    let message = format!("the file `{}` does not exist", cut(&mount.relative));
                    let hint =
                        "`jaco apply` needs it; Docker would create an empty directory instead";
                    report_unsendable(mount, message, hint, options, report);
                }
                // The cluster has the file, or the machine that applies the manifest probably has.
                PathProposal::Stored
            }
            (ClientPath::File, Some(on_node)) if usage.is_written && ends_in(&DATA_FILES) => {
                on_node
            }
            (ClientPath::File, on_node) => {
                return self.send_copy(mount, usage, on_node, options, report);
            }
            (_, Some(on_node)) if is_data || mount.volume.is_some() => on_node,
            (ClientPath::Missing, _) => volume(),
            (_, on_node) if !usage.is_written && mount.volume.is_none() => {
                let mut sent = self.send_copy(mount, usage, on_node, options, report)?;
                // The cluster may choose a volume instead.
                if usage.is_inside_written || usage.stored == Some(VolumeKind::Directory) {
                    sent.content = self.files.pack(path, true).ok();
                }
                return Some(sent);
            }
            _ => volume(),
        };

        let mut sent = SentPath::from(proposal);
        let needs_content = match usage.stored {
            Some(kind) => kind != VolumeKind::HostPath,
            None => matches!(sent.proposal, PathProposal::Volume(_)),
        };
        if found == ClientPath::Directory {
            if needs_content {
                match self.files.pack(path, true) {
                    Ok(content) => sent.content = Some(content),
                    Err(problem) if usage.stored.is_none() => {
                        refuse(mount, &problem, options, report)
                    }
                    // The cluster has storage for the path, and learns that files were not sent.
                    Err(_) => {}
                }
            }
            sent.has_unsent_files =
                sent.content.is_none() && (needs_content || usage.stored.is_some());
        }
        Some(sent)
    }

    /// Sends a copy of a path. If it is too large and this machine is a node, it stays on this
    /// node.
    fn send_copy(
        &self,
        mount: &ClientMount,
        usage: PathUse,
        on_node: Option<PathProposal>,
        options: &ResolveOptions,
        report: &mut ProblemList<'_>,
    ) -> Option<SentPath> {
        match (self.files.pack(&mount.path, false), on_node) {
            (Ok(content), _) => Some(PathProposal::Copy(content).into()),
            (Err(PackProblem::TooLarge), Some(on_node)) => Some(on_node.into()),
            (Err(_), _) if usage.stored.is_some() => {
                Some(SentPath { has_unsent_files: true, ..PathProposal::Stored.into() })
            }
            (Err(problem), _) => {
                refuse(mount, &problem, options, report);
                None
            }
        }
    }

    /// Returns the key of the volume that replaces a directory. Daemons before 0.1.2 identify the
    /// directory by this key, so it must stay the same for the same location.
    fn volume_key(&self, path: &str) -> VolumeName {
        let directory = self.files.directory(ManifestFile::Compose).unwrap_or_default();
        key_of_directory(&match (path_below(path, &directory), path_below(path, &self.home)) {
            (Some(""), _) => ".".to_owned(),
            (Some(rest), _) => format!("./{rest}"),
            (None, Some(rest)) => format!("~/{rest}"),
            (None, None) => path.to_owned(),
        })
    }
}

/// Finds out how the path of a mount is used. `written` contains the paths to which containers may
/// write.
fn path_use(
    mount: &ClientMount,
    written: &BTreeSet<&str>,
    deployment: Option<&DeploymentName>,
    options: &ResolveOptions,
) -> PathUse {
    let path = mount.path.as_str();
    let inner = format!("{path}/");

    let own =
        options.volumes.iter().filter(|volume| Some(&volume.summary.deployment) == deployment);
    let stored = own.filter_map(|volume| {
        let (_, key) = volume.id.split_once('/')?;
        let matches = match volume.kind {
            VolumeKind::Named | VolumeKind::Anonymous | VolumeKind::Network => false,
            _ => {
                path_below(&mount.relative, key).is_some()
                    || match_path_suffix(key, &mount.relative).is_some_and(|length| length > 0)
            }
        };
        matches.then_some((key.len(), volume.kind))
    });

    PathUse {
        is_written: written.contains(path),
        is_inside_written: path.match_indices('/').any(|(end, _)| written.contains(&path[..end])),
        contains_written: written
            .range(inner.as_str()..)
            .next()
            .is_some_and(|next| next.starts_with(&inner)),
        stored: stored.max_by_key(|(length, _)| *length).map(|(_, kind)| kind),
    }
}

/// Reports a path that cannot be packed.
fn refuse(
    mount: &ClientMount,
    problem: &PackProblem,
    options: &ResolveOptions,
    report: &mut ProblemList<'_>,
) {
    let message = format!("`{}` {problem}", cut(&mount.relative));
    let hint = "apply it on a node with the files, copy them to all nodes, or use a volume";
    report_unsendable(mount, message, hint, options, report);
}

/// Reports an error, or only a warning if nothing is sent now: the manifest may be applied on
/// another machine.
fn report_unsendable(
    mount: &ClientMount,
    message: String,
    hint: &str,
    options: &ResolveOptions,
    report: &mut ProblemList<'_>,
) {
    if options.checks_only {
        report.warn(mount.mark, message, Some(hint.to_owned()));
    } else {
        report.error_hint(mount.mark, message, hint);
    }
}

/// Replaces a mount by the proposal for its path.
fn replace(model: &mut YamlNode, mount: &ClientMount, sent: &SentPath, is_node: bool) {
    let content = sent.content.map(|digest| ("x-jaco-content", digest.to_string()));
    let (kind, source) = match (&mount.volume, &sent.proposal) {
        (Some(key), _) => {
            // The directory is not on any node.
            let volume = model.get_mut("volumes").and_then(|volumes| volumes.get_mut(key));
            if !is_node && let Some(volume) = volume {
                volume.take("driver_opts");
            }
            ("volume", key.clone())
        }
        (None, PathProposal::Copy(digest)) => ("bind", format!("{CONTENT_SCHEME}{digest}")),
        (None, PathProposal::Stored) => ("bind", format!("{CONTENT_SCHEME}{}", no_content())),
        (None, PathProposal::Host(_, path)) => ("bind", path.clone()),
        (None, PathProposal::Volume(key)) => {
            declare_volume(model, key, content.clone().into_iter().collect());
            ("volume", key.to_string())
        }
    };

    let mut attributes = vec![
        ("type", kind.to_owned()),
        ("source", source),
        ("x-jaco-path", mount.relative.clone()),
    ];
    if let PathProposal::Host(node, _) = &sent.proposal {
        attributes.push(("x-jaco-node", node.to_string()));
    }
    if let Some(content) = content {
        attributes.push(content);
    }
    if sent.has_unsent_files {
        attributes.push(("x-jaco-unsent", "true".to_owned()));
    }
    replace_mount(model, mount, attributes);
}
