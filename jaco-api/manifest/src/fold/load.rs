//! Reads the files that a compose file names: each once, with limits of their number and size.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{
    extends::ResolvedService, known::ProjectVariables, paths, unset::UnsetVariables,
    variables::InterpolationState,
};
use crate::{
    FileProblem, Files, ManifestFile, Source,
    report::{Mark, ProblemList, cut},
    without_bom,
    yaml::{self, MAX_NODES, Tags, YamlNode},
};

/// Limit of the compose files besides the main one.
pub(super) const MAX_FILES: usize = 200;
/// Limit of their total size.
const MAX_BYTES: usize = yaml::MAX_BYTES;
/// Limit of the total size of env files and other files, counted at every use.
const MAX_ENV_BYTES: usize = 64 << 20;
/// Limit of the total size of replaced variables.
const MAX_VARIABLE_BYTES: usize = 4 << 20;
/// Limit of the values in those files. Each counts when it is read, and whenever it is included.
const MAX_INCLUDED_NODES: usize = 2 * MAX_NODES;
/// Limit of the bytes that env files and names of variables add to the document.
const MAX_INSERTED_BYTES: usize = 2 * yaml::MAX_BYTES;

/// An amount that copies use up. After it has been exceeded, nothing more is copied.
pub(super) struct CopyBudget {
    /// `None` after it has been exceeded.
    left: Option<usize>,
    /// The error for exceeding it.
    message: &'static str,
}

impl CopyBudget {
    fn new(limit: usize, message: &'static str) -> Self {
        Self { left: Some(limit), message }
    }

    /// Takes an amount. If there is too little, reports that at `mark` and returns `None`.
    pub(super) fn take(
        &mut self,
        amount: usize,
        mark: Mark,
        report: &mut ProblemList<'_>,
    ) -> Option<()> {
        let was_exceeded = self.is_exceeded();
        self.left = self.left.and_then(|left| left.checked_sub(amount));
        if self.is_exceeded() && !was_exceeded {
            report.error(mark, self.message);
        }
        self.left.and(Some(()))
    }

    /// Returns whether it has been exceeded, which was reported.
    pub(super) fn is_exceeded(&self) -> bool {
        self.left.is_none()
    }
}

/// The base directory of the relative paths in a file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BaseDirectory {
    /// The path for reading; empty if it is unknown.
    pub(super) directory: String,
    /// The path for messages, as the user would write it.
    pub(super) shown: String,
}

impl BaseDirectory {
    /// Returns the parent directory.
    pub(super) fn parent(&self) -> Self {
        Self {
            directory: paths::parent(&self.directory).to_owned(),
            shown: paths::parent(&self.shown).to_owned(),
        }
    }
}

/// A parsed compose file.
#[derive(Clone)]
pub(super) struct ParsedComposeFile {
    /// Its index in marks.
    pub(super) index: u16,
    /// Its path.
    pub(super) path: String,
    pub(super) root: Rc<YamlNode>,
}

/// The state while a compose file and everything that it names is resolved.
pub(super) struct Folding<'f> {
    pub(super) files: &'f dyn Files,
    main: String,
    /// The base directory of each file in the report. That of the main compose file is always present.
    places: BTreeMap<u16, BaseDirectory>,
    /// The home directory of the user.
    pub(super) home: String,
    /// The entries of the top level that are skipped, such as `networks.lan`.
    pub(super) left_out: BTreeSet<String>,
    /// Files that were read, by path and base directory; `None` if a file is not valid YAML, which was reported.
    read: BTreeMap<(String, BaseDirectory), Option<ParsedComposeFile>>,
    /// Resolved services, by file, scope and name.
    pub(super) built: BTreeMap<(u16, usize, String), ResolvedService>,
    /// The chain of services that extend each other, down to the present one.
    pub(super) chain: Vec<(u16, String)>,
    /// The number of scopes.
    pub(super) scopes: usize,
    /// The variables of services, secrets and configs of included files, by section and name.
    pub(super) included: BTreeMap<(&'static str, String), Option<Rc<ProjectVariables>>>,
    /// The indices of env files in marks, by their names in messages.
    pub(super) env_files: BTreeMap<String, u16>,
    /// Secrets and configs from executable files, by section and name.
    pub(super) executable: BTreeSet<(&'static str, String)>,
    pub(super) interpolation: InterpolationState,
    /// The values that `extends` may copy.
    pub(super) extended_nodes: CopyBudget,
    /// The values that other compose files may have.
    pub(super) included_nodes: CopyBudget,
    /// The bytes that env files and names of variables may add.
    pub(super) inserted_bytes: CopyBudget,
    /// The bytes that env files may have after their variables are replaced, counted at every use.
    pub(super) expanded_bytes: CopyBudget,
    bytes_left: usize,
    env_left: usize,
}

impl<'f> Folding<'f> {
    /// Creates the state. `home` replaces `~`; it is empty if the home directory is unknown.
    pub(super) fn new(files: &'f dyn Files, main: &str, home: String) -> Self {
        let directory = files.directory(ManifestFile::Compose).unwrap_or_default();
        let name = main.rsplit('/').next().unwrap_or(main);
        let main_path = paths::resolve(&directory, name);
        let main_place = BaseDirectory { directory, shown: paths::parent(main).to_owned() };
        Self {
            files,
            main: main_path,
            home,
            places: [(0, main_place)].into(),
            read: BTreeMap::new(),
            built: BTreeMap::new(),
            chain: Vec::new(),
            left_out: BTreeSet::new(),
            scopes: 1,
            included: BTreeMap::new(),
            env_files: BTreeMap::new(),
            executable: BTreeSet::new(),
            interpolation: InterpolationState {
                left: MAX_VARIABLE_BYTES,
                client_paths: BTreeSet::new(),
                home_paths: BTreeSet::new(),
                host_paths: BTreeSet::new(),
                unset: UnsetVariables::default(),
            },
            extended_nodes: CopyBudget::new(
                MAX_NODES,
                "the extended services contain too many values in total",
            ),
            included_nodes: CopyBudget::new(
                MAX_INCLUDED_NODES,
                "the included files contain too many values in total",
            ),
            inserted_bytes: CopyBudget::new(
                MAX_INSERTED_BYTES,
                "with its variables and env files, the file is larger than 4 MiB",
            ),
            expanded_bytes: CopyBudget::new(
                MAX_ENV_BYTES,
                "with their variables, the env files are larger than 64 MiB in total",
            ),
            bytes_left: MAX_BYTES,
            env_left: MAX_ENV_BYTES,
        }
    }

    /// Returns the path of the main compose file.
    pub(super) fn main(&self) -> String {
        self.main.clone()
    }

    /// Returns the base directory of the relative paths in a file.
    pub(super) fn place(&self, file: u16) -> &BaseDirectory {
        self.places.get(&file).unwrap_or(&self.places[&0])
    }

    /// Resolves a path that a file names.
    pub(super) fn place_at(&self, file: u16, path: &str) -> BaseDirectory {
        let from = self.place(file);
        let path = &*paths::with_home(path, &self.home);
        let shown =
            if path.starts_with('/') { path.to_owned() } else { paths::join(&from.shown, path) };
        BaseDirectory { directory: paths::resolve(&from.directory, path), shown }
    }

    /// Adds an override file. Its paths have the same base directory as those of the main file. Reports a syntax error
    /// and then returns `None`.
    pub(super) fn open_override(
        &mut self,
        source: &Source,
        report: &mut ProblemList<'_>,
    ) -> Option<ParsedComposeFile> {
        let text = without_bom(&source.text).to_owned();
        let index = report.add_file(source.name.clone(), text.clone());
        self.places.insert(index, self.place(0).clone());
        let root = yaml::read_file(index, &text, Tags::Merging, report)?;
        Some(ParsedComposeFile { index, path: source.name.clone(), root: Rc::new(root) })
    }

    /// Returns true if a file that another file names is executable.
    pub(super) fn is_relative_executable(&self, file: u16, path: &str) -> bool {
        self.files.is_executable(&self.place_at(file, path).directory)
    }

    /// Reads a text file that another file names.
    pub(super) fn read_relative(&mut self, file: u16, path: &str) -> Result<String, FileProblem> {
        self.check_bytes_left()?;
        let text = self.files.read(&self.place_at(file, path).directory)?;
        self.count(text.len())?;
        Ok(text)
    }

    /// Reads a binary file that another file names.
    pub(super) fn read_relative_bytes(
        &mut self,
        file: u16,
        path: &str,
    ) -> Result<Vec<u8>, FileProblem> {
        self.check_bytes_left()?;
        let bytes = self.files.read_bytes(&self.place_at(file, path).directory)?;
        self.count(bytes.len())?;
        Ok(bytes)
    }

    fn count(&mut self, bytes: usize) -> Result<(), FileProblem> {
        self.env_left = self.env_left.saturating_sub(bytes);
        self.check_bytes_left()
    }

    fn check_bytes_left(&self) -> Result<(), FileProblem> {
        if self.env_left == 0 {
            let problem = "with it, the files of the manifest are larger than 64 MiB";
            return Err(FileProblem::Unreadable(problem.to_owned()));
        }
        Ok(())
    }

    /// Reads a compose file that the file of `mark` names. The base directory of its paths is `project`, or else its
    /// own directory. Reports problems and then returns `None`.
    pub(super) fn open(
        &mut self,
        path: &str,
        mark: Mark,
        project: Option<&BaseDirectory>,
        report: &mut ProblemList<'_>,
    ) -> Option<ParsedComposeFile> {
        let at = self.place_at(mark.file, path);
        let place = project.cloned().unwrap_or_else(|| at.parent());
        let key = (at.directory.clone(), place.clone());
        if let Some(done) = self.read.get(&key) {
            return done.clone();
        }
        if self.included_nodes.is_exceeded() {
            return None;
        }
        let text = match self.files.read(&at.directory) {
            Ok(text) => text,
            Err(problem) => {
                report.error(mark, format!("the file `{}` {problem}", cut(path)));
                return None;
            }
        };
        if self.read.len() >= MAX_FILES {
            report.error(
                mark,
                format!("the compose file references more than {MAX_FILES} other files"),
            );
            return None;
        }
        let Some(left) = self.bytes_left.checked_sub(text.len()) else {
            report.error(mark, "the files in the compose file are larger than 4 MiB in total");
            return None;
        };
        self.bytes_left = left;
        let text = without_bom(&text).to_owned();
        let index = report.add_file(at.shown, text.clone());
        self.places.insert(index, place);
        let root = report.at_root(|report| yaml::read_file(index, &text, Tags::Merging, report));
        // A file of a few lines can have many values, through aliases.
        self.included_nodes.take(root.as_ref().map_or(0, YamlNode::size), mark, report)?;
        let file =
            root.map(|root| ParsedComposeFile { index, path: at.directory, root: Rc::new(root) });
        self.read.insert(key, file.clone());
        file
    }
}
