//! Resolves `include`: imports the services and other entries of compose files.

use std::rc::Rc;

use super::{
    DEFAULT_ENV_FILE, FileContext, Folding, ProjectVariables,
    load::{BaseDirectory, MAX_FILES, ParsedComposeFile},
    paths,
};
use crate::{
    FileProblem,
    dotenv::{self, Entries, OuterVariables},
    fields::{Schema, accepted},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};

/// Limit of the files in a chain of `include`.
const MAX_DEPTH: usize = 16;

/// One entry of `include`.
#[derive(Default)]
pub(super) struct Include {
    paths: Vec<(String, Mark)>,
    directory: Option<(String, Mark)>,
    env_files: Vec<(String, Mark)>,
}

pub(super) static LONG: Schema<Include> = Schema {
    what: "an include",
    at: &["include"],
    extensions: false,
    attributes: &[
        accepted(
            "path",
            "Compose file, or a list of files in which later files override earlier ones.",
            |i, n, r| i.paths = texts(n, r),
        ),
        accepted(
            "project_directory",
            "Base directory for relative paths in the included file; \
             default: the file's directory.",
            |i, n, r| i.directory = values::some_text(n, r).map(|d| (d, n.mark)),
        ),
        accepted(
            "env_file",
            "Files of variables for the included file; default: `.env` in its directory.",
            |i, n, r| {
                i.env_files = texts(n, r);
            },
        ),
    ],
};

fn texts(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<(String, Mark)> {
    let mut out = Vec::new();
    let mut one = |item: &YamlNode, report: &mut ProblemList<'_>| {
        out.extend(values::some_text(item, report).map(|t| (t, item.mark)));
    };
    match node.value {
        Value::List(_) => values::items(node, report, one),
        _ => one(node, report),
    }
    values::at_most(&mut out, MAX_FILES, node, report);
    out
}

impl Folding<'_> {
    /// Reads the included files and merges them.
    pub(super) fn included_model(
        &mut self,
        include: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let mut model = YamlNode::null(include.mark);
        if include.is_null() {
            return model;
        }
        let Value::List(items) = &include.value else {
            let message = format!("`include` must be a list, not {}", include.kind());
            report.within("include", |report| {
                report.error_hint(include.mark, message, "write it as `- path`");
                report.mark_incomplete();
            });
            return model;
        };
        for (index, item) in items.iter().enumerate() {
            let opened = report.within(&format!("include[{index}]"), |report| {
                let opened = self.open_include(item, scope, report);
                if opened.is_none() {
                    report.mark_incomplete();
                }
                opened
            });
            if let Some((files, scope)) = opened {
                let mut more = self.model(&files, &scope, report);
                if let Some(first) = files.first() {
                    paths::add_build_contexts(&mut more, first.index);
                }
                self.remember_variables(&more, &scope);
                self.import(&mut model, more, report);
            }
        }
        model
    }

    /// Stores the variables of included entries, which are needed after merging.
    fn remember_variables(&mut self, model: &YamlNode, scope: &FileContext) {
        for section in ["services", "secrets", "configs"] {
            let Some(Value::Map(entries)) = model.get(section).map(|n| &n.value) else { continue };
            for entry in entries {
                let of = self.included.entry((section, entry.key.clone()));
                of.or_insert_with(|| scope.known.clone());
            }
        }
    }

    /// Reads the files of one entry and creates their scope. Returns `None` if a file cannot be read.
    fn open_include(
        &mut self,
        item: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> Option<(Vec<ParsedComposeFile>, FileContext)> {
        let include = decode(item, report);
        let (first, first_mark) = include.paths.first()?;
        let at = match &include.directory {
            Some((directory, mark)) => self.place_at(mark.file, directory),
            None => self.place_at(first_mark.file, first).parent(),
        };
        let mut files = Vec::new();
        for (path, mark) in &include.paths {
            if self.included_nodes.is_exceeded() {
                return None;
            }
            let file = self.open(path, *mark, Some(&at), report)?;
            self.included_nodes.take(file.root.size(), *mark, report)?;
            files.push(file);
        }
        let mut chain = scope.chain.clone();
        let main = &files.first()?.path;
        if let Some(start) = chain.iter().position(|w| w == main) {
            let name = |path: &String| cut(path.rsplit('/').next().unwrap_or(path));
            let names: Vec<String> = chain[start..].iter().take(8).map(name).collect();
            let message = match &names[..] {
                [one] => format!("the file `{one}` includes itself"),
                _ => format!("files include each other: {} → {}", names.join(" → "), names[0]),
            };
            report.error(*first_mark, message);
            return None;
        }
        if chain.len() >= MAX_DEPTH {
            let message = format!("more than {MAX_DEPTH} files in a chain of `include`");
            report.error(*first_mark, message);
            return None;
        }
        // A file is folded at every use, and each use may include further files.
        if self.scopes > MAX_FILES {
            if self.scopes == MAX_FILES + 1 {
                report.error(
                    *first_mark,
                    format!("files are included more than {MAX_FILES} times in total"),
                );
                self.scopes += 1;
            }
            return None;
        }
        chain.push(main.clone());
        let known = match &scope.known {
            Some(known) => Some(self.variables_of(&include, &at, known, report)?),
            None => None,
        };
        let number = self.scopes;
        self.scopes += 1;
        Some((files, FileContext { number, known, chain }))
    }

    /// Returns the variables for an included file: those of the including file have precedence, then those of later env
    /// files.
    fn variables_of(
        &mut self,
        include: &Include,
        at: &BaseDirectory,
        known: &Rc<ProjectVariables>,
        report: &mut ProblemList<'_>,
    ) -> Option<Rc<ProjectVariables>> {
        let mut found = Entries::new();
        for (path, mark) in &include.env_files {
            match self.read_relative(mark.file, path) {
                Ok(text) => {
                    let shown = self.place_at(mark.file, path).shown;
                    self.add_variables(&mut found, (shown, &text), *mark, known, report)?;
                }
                Err(problem) => {
                    report.error(*mark, format!("the file `{}` {problem}", cut(path)));
                    return None;
                }
            }
        }
        // As in Compose. The variables of `.env` next to the main compose file are already included.
        let elsewhere = *at != *self.place(0);
        if include.env_files.is_empty() && elsewhere && !at.directory.is_empty() {
            let path = format!("{}/{DEFAULT_ENV_FILE}", at.directory);
            let mark = include.paths.first().map(|(_, mark)| *mark).unwrap_or_default();
            match self.read_relative(0, &path) {
                Ok(text) => {
                    let shown = paths::join(&at.shown, DEFAULT_ENV_FILE);
                    self.add_variables(&mut found, (shown, &text), mark, known, report)?;
                }
                Err(FileProblem::NotFound) => {}
                Err(problem) => {
                    report.error(mark, format!("the file `{}` {problem}", cut(&path)));
                    return None;
                }
            }
        }
        if found.is_empty() {
            return Some(Rc::clone(known));
        }
        let mark = include.paths.first().map(|(_, mark)| *mark).unwrap_or_default();
        self.expanded_bytes.take(known.weigh(), mark, report)?;
        Some(Rc::new(known.with(&found)))
    }

    /// Adds the variables of a file. Reports a problem at `mark` and then returns `None`.
    fn add_variables(
        &mut self,
        found: &mut Entries,
        (shown, text): (String, &str),
        mark: Mark,
        known: &ProjectVariables,
        report: &mut ProblemList<'_>,
    ) -> Option<()> {
        if self.expanded_bytes.is_exceeded() {
            return None;
        }
        match dotenv::read(text, OuterVariables { above: known, below: found }) {
            Ok(content) => {
                self.expanded_bytes.take(dotenv::weigh(&content.entries), mark, report)?;
                self.warn_references_in(shown, &content.warnings, known, report);
                found.extend(content.entries);
                Some(())
            }
            Err(problem) => {
                let message = format!("{}:{}: {}", cut(&shown), problem.line, problem.message);
                report.error(mark, message);
                None
            }
        }
    }
}

fn decode(item: &YamlNode, report: &mut ProblemList<'_>) -> Include {
    let mut include = Include::default();
    if let Value::Map(_) = item.value {
        LONG.decode(item, &mut include, report);
        if item.get("path").is_none_or(YamlNode::is_null) {
            report.error(item.mark, "the include has no `path`");
        }
    } else {
        include.paths.extend(values::some_text(item, report).map(|t| (t, item.mark)));
    }
    include
}
