//! Reads the variables of a project: from the shell, and from the caller's files, the file that jaco.yaml names or `.env`.

use super::{Folding, known::ProjectVariables, paths, unset::warn_about_replacement};
use crate::{
    FileProblem, Files, ManifestFile, ResolveOptions,
    dotenv::{self, Entries, EnvFileContent, OuterVariables, ReferenceWarning, WarningReason},
    interpolate::Variables as _,
    jaco::JacoDraft,
    report::{Mark, ProblemList, cut},
};

/// The name of the default file with variables, next to a compose file.
pub(crate) const DEFAULT_ENV_FILE: &str = ".env";
/// Stands for the home directory. No compose file contains control characters.
pub(super) const HOME_MARKER: char = '\u{1}';
/// Stands for the working directory.
pub(super) const PWD_MARKER: char = '\u{2}';

/// Reads the variables of a project. Reports a file that cannot be read and then returns `None`.
pub(crate) fn project_variables(
    jaco: &JacoDraft,
    options: &ResolveOptions,
    files: &dyn Files,
    jaco_report: &mut ProblemList<'_>,
    report: &mut ProblemList<'_>,
) -> Option<ProjectVariables> {
    let mut known = read_variables(jaco, options, files, jaco_report, report)?;
    // Reading them again with markers shows where the directories of this machine end up, however a value spells that.
    let mut marked = options.clone();
    for (name, marker) in [("HOME", HOME_MARKER), ("PWD", PWD_MARKER)] {
        marked.shell.entry(name.to_owned()).and_modify(|value| *value = marker.to_string());
    }
    if let Some(traced) = read_variables(
        jaco,
        &marked,
        files,
        &mut ProblemList::new("", ""),
        &mut ProblemList::new("", ""),
    ) {
        let values = traced.names().filter_map(|name| Some((name, traced.value(name)?)));
        let derived = values.filter(|(_, value)| value.starts_with([HOME_MARKER, PWD_MARKER]));
        known.traced = derived.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    }
    Some(known)
}

fn read_variables(
    jaco: &JacoDraft,
    options: &ResolveOptions,
    files: &dyn Files,
    jaco_report: &mut ProblemList<'_>,
    report: &mut ProblemList<'_>,
) -> Option<ProjectVariables> {
    if let Some(last) = options.variable_files.last() {
        let shell =
            ProjectVariables::from_shell(&options.shell, jaco.deployment.as_ref(), &last.name);
        let mut all = EnvFileContent::default();
        for file in &options.variable_files {
            let content = read_env_file(&file.name, &file.text, &shell, &all.entries, report)?;
            all.incomplete.retain(|name| !content.entries.contains_key(name));
            all.incomplete.extend(content.incomplete);
            all.entries.extend(content.entries);
        }
        return Some(shell.with_file(&all));
    }
    match &jaco.environment {
        Some((path, mark)) => read_named_file(jaco, path, *mark, options, files, jaco_report),
        None => read_default_file(jaco, options, files, report),
    }
}

/// Reads the file that `environment` in jaco.yaml names. It has precedence over the shell.
fn read_named_file(
    jaco: &JacoDraft,
    path: &str,
    mark: Mark,
    options: &ResolveOptions,
    files: &dyn Files,
    report: &mut ProblemList<'_>,
) -> Option<ProjectVariables> {
    report.within("environment", |report| {
        let directory = files.directory(ManifestFile::Jaco).unwrap_or_default();
        let text = match files.read(&paths::resolve(&directory, path)) {
            Ok(text) => text,
            Err(FileProblem::NotFound) if options.prefers_shell => String::new(),
            Err(problem) => {
                report.error(mark, format!("the file `{}` {problem}", cut(path)));
                return None;
            }
        };
        if options.prefers_shell {
            let shown = paths::join(paths::parent(report.file()), path);
            let known =
                ProjectVariables::from_shell(&options.shell, jaco.deployment.as_ref(), path);
            let content = read_env_file(&shown, &text, &known, &Entries::new(), report)?;
            return Some(known.with_file(&content));
        }

        let around = OuterVariables { above: &Entries::new(), below: &options.shell };
        match dotenv::read(&text, around) {
            Ok(content) => {
                let shown = paths::join(paths::parent(report.file()), path);
                let file = report.add_file(shown, String::new());
                warn_references(&content.warnings, file, path, report);
                let project = jaco.deployment.as_ref();
                let shell = &options.shell;
                Some(ProjectVariables::from_named_file(content, shell, project, path))
            }
            Err(problem) => {
                report.error(mark, format!("{}:{}: {}", cut(path), problem.line, problem.message));
                None
            }
        }
    })
}

/// Reads `.env` next to the compose file. As in Compose, the shell has precedence over it.
fn read_default_file(
    jaco: &JacoDraft,
    options: &ResolveOptions,
    files: &dyn Files,
    report: &mut ProblemList<'_>,
) -> Option<ProjectVariables> {
    let project = jaco.deployment.as_ref();
    let mut known = ProjectVariables::from_shell(&options.shell, project, DEFAULT_ENV_FILE);
    if let Some(file) = &options.env_file {
        known = known.with_file(&read_env_file(
            &file.name,
            &file.text,
            &known,
            &Entries::new(),
            report,
        )?);
    }
    let directory = files.directory(ManifestFile::Compose).unwrap_or_default();
    let shown = paths::join(paths::parent(report.file()), DEFAULT_ENV_FILE);
    match files.read(&paths::resolve(&directory, DEFAULT_ENV_FILE)) {
        Ok(text) => {
            Some(known.with_file(&read_env_file(&shown, &text, &known, &Entries::new(), report)?))
        }
        Err(FileProblem::NotFound) => Some(known),
        Err(problem) => {
            report.error(Mark::default(), format!("the file `{}` {problem}", cut(&shown)));
            None
        }
    }
}

fn read_env_file(
    name: &str,
    text: &str,
    known: &ProjectVariables,
    earlier: &Entries,
    report: &mut ProblemList<'_>,
) -> Option<EnvFileContent> {
    let file = report.add_file(name.to_owned(), String::new());
    match dotenv::read(text, OuterVariables { above: known, below: earlier }) {
        Ok(mut content) => {
            // The shell has precedence everywhere, so such a reference has the same value as in the compose file.
            content.warnings.retain(|warning| warning.reason != WarningReason::ShellWins);
            warn_references(&content.warnings, file, DEFAULT_ENV_FILE, report);
            Some(content)
        }
        Err(problem) => {
            let line = u32::try_from(problem.line).unwrap_or(u32::MAX);
            report.error(Mark { line, file, ..Mark::default() }, problem.message);
            None
        }
    }
}

/// Warns about references in a file of variables that probably do not have the intended value. Does not quote the
/// lines, which may contain secrets. `counts` is the file whose values have precedence over the shell.
pub(super) fn warn_references(
    warnings: &[ReferenceWarning],
    file: u16,
    counts: &str,
    report: &mut ProblemList<'_>,
) {
    let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let mut first_unset = None;
    let mut unset = Vec::new();
    for ReferenceWarning { line, column, name, reason } in warnings {
        let length = narrow(name.chars().count() + 1);
        let line = narrow(*line);
        let column = narrow(*column);
        let mark = Mark { line, column, length, file, ..Mark::default() };
        match reason {
            WarningReason::Unset => {
                first_unset.get_or_insert(mark);
                if !unset.contains(&name.as_str()) {
                    unset.push(name.as_str());
                }
            }
            WarningReason::OtherInShell => warn_shell_differs(name, mark, counts, report),
            WarningReason::ShellWins => {
                let message =
                    format!("`{name}` has a different value in the shell, which is used here");
                let hint = "rename one of the variables to use the value of the file";
                report.warn(mark, message, Some(hint.to_owned()));
            }
        }
    }

    if let Some(mark) = first_unset {
        let hint = "put the value in single quotes if the `$` is a part of it";
        warn_about_replacement(mark, &unset, hint.to_owned(), report);
    }
}

/// Warns that the value of the shell is not used.
pub(crate) fn warn_shell_differs(name: &str, mark: Mark, file: &str, report: &mut ProblemList<'_>) {
    let file = cut(file);
    let message =
        format!("`{name}` has a different value in the shell; using the value from `{file}`");
    let hint = format!("remove it from `{file}` to use the value from the shell");
    report.once(format!("other in shell {name}"), mark, |report| {
        report.warn(mark, message, Some(hint));
    });
}

impl Folding<'_> {
    /// Warns about references in an env file that the compose file names. Its name in messages is `shown`.
    pub(super) fn warn_references_in(
        &mut self,
        shown: String,
        warnings: &[ReferenceWarning],
        known: &ProjectVariables,
        report: &mut ProblemList<'_>,
    ) {
        if warnings.is_empty() {
            return;
        }
        let file = self.env_files.entry(shown);
        let file = file.or_insert_with_key(|shown| report.add_file(shown.clone(), String::new()));
        warn_references(warnings, *file, known.file(), report);
    }
}
