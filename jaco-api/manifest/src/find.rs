//! Finds the compose files of a `jaco.yaml` in the same way as Compose, if the caller names none.

use std::collections::BTreeMap;

use super::{
    FileProblem, Files, ManifestFile, ResolveOptions, Source,
    dotenv::{self, Entries, OuterVariables},
    fold::{DEFAULT_ENV_FILE, paths},
    jaco,
    report::ProblemList,
    without_bom, yaml,
};

/// The names of a compose file, in order of precedence.
pub const COMPOSE_FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The names of an override file, in order of precedence.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// The compose files that belong to a `jaco.yaml`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ComposeFiles {
    /// Their paths; each file overrides those before it. Relative paths have the same base as the name of
    /// `jaco.yaml`. Empty if there is no compose file.
    pub paths: Vec<String>,
    /// True if the variable `COMPOSE_FILE` names them.
    pub from_variable: bool,
    /// Further files with a name of a compose file, which are not used.
    pub ignored: Vec<String>,
    /// The file `.env` next to `jaco.yaml`, if `COMPOSE_FILE` names files in another directory. It is also used
    /// there: pass it in [`ResolveOptions::env_file`](super::ResolveOptions::env_file).
    pub env_file: Option<Source>,
}

/// Finds the compose files of a `jaco.yaml`: those that the variable `COMPOSE_FILE` names, or else the compose
/// file in the same directory with its override file. `shell` contains the variables of the shell.
#[must_use]
pub fn find_compose_files(
    jaco: &Source,
    files: &dyn Files,
    shell: &BTreeMap<String, String>,
) -> ComposeFiles {
    find_compose_files_with(
        jaco,
        files,
        &ResolveOptions { shell: shell.clone(), ..ResolveOptions::default() },
    )
}

/// Does the same as [`find_compose_files`], with the variables of these options.
#[must_use]
pub fn find_compose_files_with(
    jaco: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
) -> ComposeFiles {
    let shell = &options.explicit_variables();
    let beside = ManifestDirectory { shown: paths::parent(&jaco.name), files };
    let (variables, env_file) = if options.variable_files.is_empty() {
        beside.variables(jaco, shell)
    } else {
        (Entries::new(), None)
    };
    let lookup = |name: &str| {
        let value = variables.get(name).map(|value| (value, true));
        value.or_else(|| Some((shell.get(name)?, false))).filter(|(value, _)| !value.is_empty())
    };
    let Some((named, in_file)) = lookup("COMPOSE_FILE") else { return beside.found() };
    let separator = lookup("COMPOSE_PATH_SEPARATOR").map_or(":", |(separator, _)| separator);
    // Paths from a file are relative to its directory, paths from the shell to the working directory.
    let path = |path: &str| if in_file { beside.path(path) } else { path.to_owned() };
    let paths: Vec<String> =
        named.split(separator).filter(|path| !path.is_empty()).map(path).collect();
    let elsewhere = |path: &String| paths::join("", paths::parent(path)) != beside.path("");
    ComposeFiles {
        env_file: env_file.filter(|_| paths.first().is_some_and(elsewhere)),
        from_variable: true,
        ignored: Vec::new(),
        paths,
    }
}

/// The directory of `jaco.yaml`.
struct ManifestDirectory<'a> {
    /// Its path in messages.
    shown: &'a str,
    files: &'a dyn Files,
}

impl ManifestDirectory<'_> {
    /// Returns the path of a file in it, for messages.
    fn path(&self, path: &str) -> String {
        paths::join(self.shown, path)
    }

    fn read(&self, path: &str) -> Result<String, FileProblem> {
        let directory = self.files.directory(ManifestFile::Jaco).unwrap_or_default();
        self.files.read(&paths::resolve(&directory, path))
    }

    /// Reads the variables of the project that have precedence over those of the shell. Also returns `.env` if they
    /// are from there. Problems are ignored here, because resolving the manifest reports them.
    fn variables(
        &self,
        jaco: &Source,
        shell: &BTreeMap<String, String>,
    ) -> (Entries, Option<Source>) {
        let text = without_bom(&jaco.text);
        let mut ignored = ProblemList::new(&jaco.name, text);
        let draft = yaml::read(text, &mut ignored).map(|root| jaco::decode(&root, &mut ignored));
        let nothing = Entries::new();
        if let Some((path, _)) = draft.and_then(|draft| draft.environment) {
            let text = self.read(&path).unwrap_or_default();
            let content = dotenv::read(&text, OuterVariables { above: &nothing, below: shell });
            return (content.unwrap_or_default().entries, None);
        }
        let Ok(text) = self.read(DEFAULT_ENV_FILE) else { return (nothing, None) };
        let content = dotenv::read(&text, OuterVariables { above: shell, below: &nothing });
        let mut entries = content.unwrap_or_default().entries;
        entries.retain(|name, _| !shell.contains_key(name));
        (entries, Some(Source { name: self.path(DEFAULT_ENV_FILE), text }))
    }

    /// Finds the compose file and the override file with the highest precedence.
    fn found(&self) -> ComposeFiles {
        let present = |names: &[&str]| -> Vec<String> {
            let present = |name: &&&str| self.read(name) != Err(FileProblem::NotFound);
            names.iter().filter(present).map(|name| self.path(name)).collect()
        };
        let mut out = ComposeFiles::default();
        for names in [&COMPOSE_FILE_NAMES, &OVERRIDE_NAMES] {
            let mut present = present(names).into_iter();
            out.paths.extend(present.next());
            out.ignored.extend(present);
            if out.paths.is_empty() {
                return ComposeFiles::default();
            }
        }
        out
    }
}
