//! Sent files and directories for test replicas.

use std::sync::Arc;

use jaco_model::model::*;

/// Returns a sent file that belongs to the user of the test.
pub(crate) fn file(target: &str, content: &str) -> AssignedFile {
    let uid = rustix::process::getuid().as_raw();
    let gid = rustix::process::getgid().as_raw();
    AssignedFile { target: target.to_owned(), content: content.into(), uid, gid, mode: 0o640 }
}

/// Returns a sent directory with these files.
pub(crate) fn directory(target: &str, files: &[(&str, &str)]) -> AssignedFile {
    let owner = file(target, "");
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in [("./", "")].iter().chain(files) {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o640);
        if path.ends_with('/') {
            header.set_entry_type(tar::EntryType::Directory);
            header.set_mode(0o750);
        }
        header.set_uid(owner.uid.into());
        header.set_gid(owner.gid.into());
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, content.as_bytes()).unwrap();
    }
    let content = FileContent(tar.into_inner().unwrap().into());
    AssignedFile { content, mode: 0o750 | AssignedFile::DIRECTORY, ..owner }
}

/// Returns the mount of a sent file or directory.
pub(crate) fn content(target: &str, read_only: bool) -> Mount {
    Mount::content(Digest::of(target.as_bytes()), target, read_only)
}

/// Changes the facts about the volumes of a replica, and attaches them if it has none.
pub(crate) fn change_facts(
    replica: &mut AssignedReplica,
    change: impl FnOnce(&mut AssignedVolumes),
) {
    let spec = Arc::make_mut(replica.spec.as_mut().unwrap());
    let mut facts = AssignedVolumes::detach(spec);
    change(&mut facts);
    facts.attach(spec);
}

/// Assigns the next generation with other files.
pub(crate) fn send(replica: &mut AssignedReplica, files: Vec<AssignedFile>) {
    replica.generation += 1;
    replica.observed = Observation { generation: replica.generation, ..Observation::default() };
    replica.files = files;
}
