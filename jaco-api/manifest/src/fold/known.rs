//! The variables of a project, with the precedence of their sources.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use crate::{
    dotenv::{self, Entries, EnvFileContent},
    interpolate::Variables,
};
use jaco_model::model::DeploymentName;

/// The variable with the name of the project, which Compose sets.
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// Variables with their values.
#[derive(Clone)]
pub(crate) struct ProjectVariables {
    values: Entries,
    /// The names that have a different value in the shell.
    other_in_shell: BTreeSet<String>,
    /// The names whose values come from the shell.
    from_shell: BTreeSet<String>,
    /// The names whose values in a file refer to a variable that is not set.
    incomplete: BTreeSet<String>,
    /// The file in which variables can be set, for messages.
    file: Rc<str>,
    /// The values that derive from `HOME` or `PWD`, with a marker in the place of that directory.
    pub(super) traced: Entries,
}

impl ProjectVariables {
    /// Uses the variables of a file that jaco.yaml names, and those of the shell that it does not set.
    pub(super) fn from_named_file(
        EnvFileContent { entries: mut values, incomplete, .. }: EnvFileContent,
        shell: &BTreeMap<String, String>,
        project: Option<&DeploymentName>,
        file: &str,
    ) -> Self {
        let differs =
            |(name, value): &(&String, &String)| shell.get(*name).is_some_and(|v| v != *value);
        let other_in_shell = values.iter().filter(differs).map(|(name, _)| name.clone()).collect();
        if let Some(project) = project {
            values.entry(PROJECT_NAME.to_owned()).or_insert_with(|| project.to_string());
        }
        let from_shell = shell.keys().filter(|name| !values.contains_key(*name)).cloned().collect();
        fill_in(&mut values, shell);
        Self {
            values,
            other_in_shell,
            from_shell,
            incomplete,
            file: file.into(),
            traced: Entries::new(),
        }
    }

    /// Uses the variables of the shell. `file` is the file in which others can be set.
    pub(super) fn from_shell(
        shell: &BTreeMap<String, String>,
        project: Option<&DeploymentName>,
        file: &str,
    ) -> Self {
        let mut values = shell.clone();
        let mut from_shell: BTreeSet<String> = shell.keys().cloned().collect();
        if let Some(project) = project {
            values.insert(PROJECT_NAME.to_owned(), project.to_string());
            from_shell.remove(PROJECT_NAME);
        }
        Self {
            values,
            other_in_shell: BTreeSet::new(),
            from_shell,
            incomplete: BTreeSet::new(),
            file: file.into(),
            traced: Entries::new(),
        }
    }

    /// Adds the variables of `more` that are not set yet.
    pub(super) fn with(&self, more: &Entries) -> Self {
        let mut all = self.clone();
        fill_in(&mut all.values, more);
        all
    }

    /// Adds the variables of a file that are not set yet.
    pub(super) fn with_file(&self, content: &EnvFileContent) -> Self {
        let mut all = self.with(&content.entries);
        let added = content.incomplete.iter().filter(|name| !self.values.contains_key(*name));
        all.incomplete.extend(added.cloned());
        all
    }

    /// Returns whether the value of a variable lacks a part, because it refers to one that is not set.
    pub(crate) fn is_incomplete(&self, name: &str) -> bool {
        self.incomplete.contains(name)
    }

    /// Returns the number of bytes that a copy of them takes.
    pub(super) fn weigh(&self) -> usize {
        dotenv::weigh(&self.values)
    }

    /// Lists their names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// Returns the file in which variables can be set, for messages.
    pub(crate) fn file(&self) -> &str {
        &self.file
    }
}

fn fill_in(values: &mut Entries, more: &Entries) {
    for (name, value) in more {
        values.entry(name.clone()).or_insert_with(|| value.clone());
    }
}

impl Variables for ProjectVariables {
    fn value(&self, name: &str) -> Option<&str> {
        self.values.value(name)
    }

    fn differs_in_shell(&self, name: &str) -> bool {
        self.other_in_shell.contains(name)
    }

    fn is_from_shell(&self, name: &str) -> bool {
        self.from_shell.contains(name)
    }
}

/// Two sources of variables. The first one has precedence.
pub(super) struct LayeredVariables<'a>(pub(super) &'a dyn Variables, pub(super) &'a dyn Variables);

impl Variables for LayeredVariables<'_> {
    fn value(&self, name: &str) -> Option<&str> {
        self.0.value(name).or_else(|| self.1.value(name))
    }

    fn differs_in_shell(&self, name: &str) -> bool {
        match self.0.value(name) {
            Some(_) => self.0.differs_in_shell(name),
            None => self.1.differs_in_shell(name),
        }
    }

    fn is_from_shell(&self, name: &str) -> bool {
        match self.0.value(name) {
            Some(_) => self.0.is_from_shell(name),
            None => self.1.is_from_shell(name),
        }
    }
}
