//! Converts mounts to the form that every version of the engine supports.

use std::{collections::HashMap, path::Path};

use bollard::models::{
    HostConfig, Mount as EngineMount, MountBindOptions, MountBindOptionsPropagationEnum,
    MountImageOptions, MountTmpfsOptions, MountType, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};
use jaco_model::model::{Mount, MountSource, Recursion, Relabel, is_time_zone};

use super::{Binds, FileBind, list, map, set, signed};

/// Sets all mounts. `needs_file_labels` says whether containers can read `files` only with an
/// SELinux label.
pub(super) fn fill(all: &[Mount], files: &Binds, needs_file_labels: bool, host: &mut HostConfig) {
    let mut binds = Vec::new();
    let mut mounts = Vec::new();
    let mut memory = HashMap::new();
    // The files of a manifest are in `files`.
    for one in all.iter().filter(|mount| mount.as_content().is_none()) {
        match &one.source {
            source if is_short(source, &one.target) => binds.push(bind(one)),
            // Only this form has options.
            MountSource::Tmpfs { size_bytes, mode, options } if !options.is_empty() => {
                let text = tmpfs(*size_bytes, *mode, one.read_only, options);
                drop(memory.insert(one.target.clone(), text));
            }
            _ => mounts.push(mount(one)),
        }
    }
    for (path, bind) in files {
        match labelled_file(path, bind).filter(|_| needs_file_labels) {
            Some(text) => binds.push(text),
            None => mounts.push(file(path, bind)),
        }
    }
    host.binds = list(&binds);
    host.mounts = Some(mounts).filter(|m| !m.is_empty());
    host.tmpfs = Some(memory).filter(|m| !m.is_empty());
}

/// Returns true for a host path that is created when it is missing, or relabelled. Every engine
/// version does that only for the short form of a bind mount, which cannot contain colons or
/// further options.
pub(in crate::docker) fn is_short(source: &MountSource, target: &str) -> bool {
    let MountSource::Bind { path, create: true, recursive: None, .. } = source else {
        return false;
    };
    !path.contains(':') && !target.contains(':')
}

/// Mounts a secret or config, which is read-only, or a file that the container may change.
fn file(path: &Path, bind: &FileBind) -> EngineMount {
    EngineMount {
        typ: Some(MountType::BIND),
        source: Some(path.to_string_lossy().into_owned()),
        target: Some(bind.target.clone()),
        read_only: Some(bind.read_only),
        ..EngineMount::default()
    }
}

/// Mounts a file like [`file`], and lets the engine label it for all containers. Only the short
/// form does that. It cannot contain colons.
fn labelled_file(path: &Path, bind: &FileBind) -> Option<String> {
    let path = path.to_string_lossy();
    let mode = if bind.read_only { "ro" } else { "rw" };
    let is_short = !path.contains(':') && !bind.target.contains(':');
    is_short.then(|| format!("{path}:{}:{mode},z", bind.target))
}

fn bind(mount: &Mount) -> String {
    let MountSource::Bind { path, propagation, selinux, .. } = &mount.source else {
        return String::new();
    };
    let mut options = vec![if is_read_only(mount) { "ro" } else { "rw" }];
    options.extend(propagation.as_deref());
    options.extend(selinux.map(|label| match label {
        Relabel::Shared => "z",
        Relabel::Private => "Z",
    }));
    format!("{path}:{}:{}", mount.target, options.join(","))
}

fn tmpfs(size_bytes: u64, mode: u32, read_only: bool, options: &[String]) -> String {
    let mut all: Vec<String> = options.to_vec();
    if size_bytes > 0 {
        all.push(format!("size={size_bytes}"));
    }
    if mode > 0 {
        all.push(format!("mode={mode:o}"));
    }
    if read_only {
        all.push("ro".to_owned());
    }
    all.join(",")
}

/// Returns true when a container may only read a mount. Any service may mount the time zone of the
/// host, so it is always read-only.
fn is_read_only(mount: &Mount) -> bool {
    let path = match &mount.source {
        MountSource::Bind { path, .. } => Some(path),
        _ => None,
    };
    mount.read_only || path.is_some_and(|path| is_time_zone(path))
}

fn mount(mount: &Mount) -> EngineMount {
    let common = EngineMount {
        target: Some(mount.target.clone()),
        read_only: Some(is_read_only(mount)),
        ..EngineMount::default()
    };
    match &mount.source {
        MountSource::Volume { name, driver, driver_opts, nocopy, subpath, labels, .. } => {
            let own = name.is_empty();
            let options = MountVolumeOptions {
                no_copy: Some(*nocopy),
                labels: map(labels).filter(|_| own),
                driver_config: own.then(|| MountVolumeOptionsDriverConfig {
                    name: Some(driver.clone()).filter(|d| !d.is_empty()),
                    options: map(driver_opts),
                }),
                subpath: subpath.clone(),
            };
            EngineMount {
                typ: Some(MountType::VOLUME),
                source: (!own).then(|| name.clone()),
                volume_options: Some(options),
                ..common
            }
        }
        MountSource::Bind { path, create, propagation, recursive, .. } => EngineMount {
            typ: Some(MountType::BIND),
            source: Some(path.clone()),
            bind_options: Some(MountBindOptions {
                propagation: propagation.as_deref().and_then(propagate),
                create_mountpoint: set(*create),
                non_recursive: set(*recursive == Some(Recursion::Disabled)),
                read_only_non_recursive: set(*recursive == Some(Recursion::Writable)),
                read_only_force_recursive: set(*recursive == Some(Recursion::Readonly)),
            }),
            ..common
        },
        MountSource::Tmpfs { size_bytes, mode, .. } => EngineMount {
            typ: Some(MountType::TMPFS),
            tmpfs_options: Some(MountTmpfsOptions {
                size_bytes: set(signed(*size_bytes)),
                mode: set(i64::from(*mode)),
                options: None,
            }),
            ..common
        },
        MountSource::Image { name, subpath } => EngineMount {
            typ: Some(MountType::IMAGE),
            source: Some(name.clone()),
            image_options: subpath.clone().map(|s| MountImageOptions { subpath: Some(s) }),
            ..common
        },
    }
}

fn propagate(text: &str) -> Option<MountBindOptionsPropagationEnum> {
    use MountBindOptionsPropagationEnum as P;
    Some(match text {
        "private" => P::PRIVATE,
        "rprivate" => P::RPRIVATE,
        "shared" => P::SHARED,
        "rshared" => P::RSHARED,
        "slave" => P::SLAVE,
        "rslave" => P::RSLAVE,
        _ => return None,
    })
}
