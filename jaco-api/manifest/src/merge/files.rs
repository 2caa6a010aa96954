//! Resolves the secrets and configs of a service and their target paths.

use std::collections::BTreeSet;

use super::Merge;
use crate::{
    compose::{FileUseDraft, ServiceDraft},
    report::cut,
    suggest,
};
use jaco_model::model::{
    ContainerSpec, FileId, FileKind, FileMount, FileName, FileSource, ServiceDefinition,
    ServiceName,
};

/// Default permission bits: readable by all users, as in Compose.
const DEFAULT_MODE: u32 = 0o444;

impl Merge<'_, '_, '_> {
    /// Sets `spec.files`, and adds secrets and configs of the cluster to the schedule.
    pub(super) fn files(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
        spec: &mut ContainerSpec,
        schedule: &mut ServiceDefinition,
    ) {
        let mut targets: BTreeSet<String> = spec.mounts.iter().map(|m| m.target.clone()).collect();
        for usage in &draft.files {
            let Some(source) = self.source(usage, path) else { continue };
            let target = match target(usage) {
                Ok(target) => target,
                Err(problem) => {
                    self.refuse(usage, path, &problem);
                    continue;
                }
            };
            if spec.files.iter().any(|file| file.target == target && file.source == source) {
                continue;
            }
            if !targets.insert(target.clone()) {
                let problem = format!("`{name}` has two mounts at `{}`", cut(&target));
                self.refuse(usage, path, &problem);
                continue;
            }
            if let FileSource::Named(id) = &source {
                schedule.files.insert(id.clone());
            }
            let mode = usage.mode.unwrap_or(DEFAULT_MODE);
            spec.files.push(FileMount { target, source, uid: usage.uid, gid: usage.gid, mode });
        }
        spec.files.sort_by(|a, b| a.target.cmp(&b.target));
    }

    fn refuse(&mut self, usage: &FileUseDraft, path: &str, problem: &str) {
        let path = format!("{path}.{}s", usage.kind);
        self.report.within(&path, |report| report.error(usage.mark, problem));
    }

    /// Resolves the name of a secret or config. Reports an unknown one and then returns `None`.
    fn source(&mut self, usage: &FileUseDraft, path: &str) -> Option<FileSource> {
        let kind = usage.kind;
        let Some((file, mark)) = self.compose.files.get(&(kind, usage.source.clone())) else {
            let known = self.compose.files.keys().filter(|(of, _)| *of == kind);
            let known = known.map(|(_, key)| key.as_str());
            let near =
                if self.report.full() { None } else { suggest::nearest(&usage.source, known) };
            let shown = cut(&usage.source);
            let hint = match near {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!(
                    "declare it under the top-level `{kind}s`: `{shown}: {{file: …}}`, or \
                     `{shown}: {{external: true}}` for one of the cluster"
                ),
            };
            self.report.within(&format!("{path}.{kind}s"), |report| {
                report.error_hint(usage.mark, format!("the {kind} `{shown}` is not defined"), hint);
            });
            return None;
        };
        if !file.external {
            // A missing content was reported by the decoder.
            self.copied_bytes += file.content.as_ref().map_or(0, |content| content.0.len());
            return file.content.clone().map(FileSource::Content);
        }
        let name = match &file.name {
            Some(name) => Ok(name.clone()),
            None => FileName::new(&usage.source),
        };
        match name {
            Ok(name) => Some(FileSource::Named(FileId { kind, name })),
            Err(error) => {
                self.report.within(&format!("{kind}s.{}", usage.source), |report| {
                    report.error(*mark, error.to_string());
                });
                None
            }
        }
    }
}

/// Returns the target path. A relative one is below `/run/secrets` for secrets and below `/` for configs.
fn target(usage: &FileUseDraft) -> Result<String, String> {
    let given = usage.target.as_deref().unwrap_or(&usage.source);
    let target = match (given.starts_with('/'), usage.kind) {
        (true, _) => given.to_owned(),
        (false, FileKind::Secret) => format!("/run/secrets/{given}"),
        (false, FileKind::Config) => format!("/{given}"),
    };
    let plain = target.split('/').skip(1).all(|part| !matches!(part, "" | "." | ".."));
    let printable = !target.chars().any(char::is_control);
    if plain && printable && target.len() <= 4096 {
        Ok(target)
    } else {
        Err(format!("`{}` is not a valid file path", cut(given)))
    }
}
