//! Decodes the attribute `tmpfs` of a service: `/run` or `/run:size=64m,mode=1777`.

use super::{
    ServiceDraft,
    mounts::{LongMount, MountKind, finish, target},
};
use crate::{
    report::{ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};

/// Mount options without a value.
const FLAGS: [&str; 22] = [
    "async",
    "atime",
    "defaults",
    "diratime",
    "inode32",
    "inode64",
    "mand",
    "nomand",
    "nostrictatime",
    "noswap",
    "private",
    "rprivate",
    "exec",
    "suid",
    "dev",
    "sync",
    "dirsync",
    "noatime",
    "nodiratime",
    "relatime",
    "strictatime",
    "norelatime",
];
/// Mount options with a value.
const VALUES: [&str; 6] = ["huge", "uid", "gid", "nr_inodes", "nr_blocks", "mpol"];

/// Decodes `tmpfs`.
pub(super) fn decode(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    match &node.value {
        Value::List(_) => values::items(node, report, |item, report| {
            draft
                .mounts
                .extend(parse_mount(item, report).and_then(|long| finish(long, item, report)));
        }),
        _ => draft
            .mounts
            .extend(parse_mount(node, report).and_then(|long| finish(long, node, report))),
    }
    values::at_most(&mut draft.mounts, 200, node, report);
}

fn parse_mount(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<LongMount> {
    let text = values::text(node, report)?;
    let (path, options) = text.split_once(':').unwrap_or((text, ""));
    let mut long = LongMount { kind: Some(MountKind::Tmpfs), ..LongMount::default() };
    for option in options.split(',').filter(|o| !o.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let value = YamlNode::text(node.mark, value);
        match name {
            "size"
                if option
                    .strip_suffix('%')
                    .is_some_and(|size| size["size=".len()..].parse::<u16>().is_ok()) =>
            {
                long.options.push(option.to_owned())
            }
            "size" => long.size_bytes = values::bytes(&value, report).unwrap_or_default(),
            "mode" => long.mode = values::file_mode(&value, report).unwrap_or_default(),
            "ro" => long.read_only = true,
            // The engine always sets these.
            "rw" | "noexec" | "nosuid" | "nodev" => {}
            _ if is_option(option) => long.options.push(option.to_owned()),
            _ if VALUES.contains(&name) => {
                report.error(node.mark, format!("the tmpfs option `{name}` has no value"));
            }
            _ => {
                let message = format!("unknown tmpfs option `{}`", cut(option));
                report.error(node.mark, message);
            }
        }
    }
    long.options.sort_unstable();
    long.target = target(&YamlNode::text(node.mark, path), report);
    Some(long)
}

fn is_option(option: &str) -> bool {
    match option.split_once('=') {
        None => FLAGS.contains(&option),
        Some((name, value)) => VALUES.contains(&name) && !value.is_empty(),
    }
}
