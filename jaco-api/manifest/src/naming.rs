//! Reads and replaces the name of a deployment, and derives it if there is no jaco.yaml.

use super::{
    FileProblem, Files, ManifestFile, ResolveOptions, Source,
    dotenv::{self, Entries, OuterVariables},
    fold::{DEFAULT_ENV_FILE, paths},
    interpolate::interpolate,
    report::ProblemList,
    without_bom,
    yaml::{self, Value, YamlNode},
};
use jaco_model::model::DeploymentName;

/// Limit of the length of a deployment's name.
const MAX_NAME_CHARS: usize = 40;
/// Limit of the length of a project's name after replacing its variables.
const MAX_PROJECT_BYTES: usize = 4096;
/// The name of a deployment if no valid name can be derived.
const DEFAULT_NAME: &str = "app";

/// Returns true if a file is a compose file, not a jaco.yaml: its services are a mapping, and it has no
/// `deployment`.
#[must_use]
pub fn is_compose(source: &Source) -> bool {
    let root = read(source);
    let Some(root) = root else { return false };
    let services = root.get("services").map(|services| &services.value);
    root.get("deployment").is_none()
        && (matches!(services, Some(Value::Map(_))) || root.get("include").is_some())
}

/// The name that Docker Compose gives a project.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ComposeProject {
    /// The name in the form of a deployment's name.
    pub name: String,
    /// True if the name comes only from the directory of the compose file.
    pub is_named_after_directory: bool,
    /// True if the name comes from the variable `COMPOSE_PROJECT_NAME`.
    pub is_named_by_variable: bool,
}

/// Returns the `deployment` of a jaco.yaml, if it is valid.
#[must_use]
pub fn read_deployment(jaco: &Source) -> Option<DeploymentName> {
    read(jaco)?.get("deployment")?.as_text()?.parse().ok()
}

/// Returns a jaco.yaml with another `deployment`, or `None` if the file has no name that can be replaced.
#[must_use]
pub fn rename_deployment(jaco: &Source, name: &DeploymentName) -> Option<Source> {
    let mark = read(jaco)?.get("deployment")?.mark;
    let text = without_bom(&jaco.text);
    let before = text.get(..mark.start as usize)?;
    let after = text.get(mark.end as usize..)?;
    let renamed = Source { name: jaco.name.clone(), text: format!("{before}\"{name}\"{after}") };
    (read_deployment(&renamed).as_ref() == Some(name)).then_some(renamed)
}

/// Returns a default jaco.yaml. The deployment gets the name of the [Compose project](compose_project).
#[must_use]
pub fn default_jaco(compose: &Source, files: &dyn Files, options: &ResolveOptions) -> Source {
    let text = format!("deployment: \"{}\"\n", compose_project(compose, files, options).name);
    Source { name: paths::join(paths::parent(&compose.name), "jaco.yaml"), text }
}

/// Returns the name that a project has in Compose: from `COMPOSE_PROJECT_NAME`, from `name` in the compose files, or from
/// their directory.
#[must_use]
pub fn compose_project(
    compose: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
) -> ComposeProject {
    let directory = files.directory(ManifestFile::Compose).unwrap_or_default();
    let nothing = Entries::new();
    let beside = match files.read(&paths::resolve(&directory, DEFAULT_ENV_FILE)) {
        Ok(_) if !options.variable_files.is_empty() => nothing,
        Ok(text) => {
            dotenv::read(&text, OuterVariables { above: &options.shell, below: &nothing })
                .unwrap_or_default()
                .entries
        }
        // Resolving the manifest reports this problem.
        Err(FileProblem::NotFound | FileProblem::NotText | FileProblem::Unreadable(_)) => nothing,
    };
    let mut variables = beside;
    variables.extend(options.explicit_variables());
    let named = |source: &Source| {
        let root = read(source)?;
        let text = root.get("name").and_then(YamlNode::as_text)?;
        let name = interpolate(text, &variables, MAX_PROJECT_BYTES).ok()?.text;
        Some(name).filter(|name| !name.is_empty())
    };
    let by_variable =
        variables.get("COMPOSE_PROJECT_NAME").filter(|name| !name.is_empty()).cloned();
    let by_file = || options.overrides.iter().rev().chain([compose]).find_map(named);
    let by_directory = || directory.rsplit('/').next().unwrap_or_default().to_owned();
    let is_named_by_variable = by_variable.is_some();
    let given = by_variable.or_else(by_file);
    let is_named_after_directory = given.is_none();
    let name = deployment_name(&given.unwrap_or_else(by_directory));
    ComposeProject { name, is_named_after_directory, is_named_by_variable }
}

fn read(source: &Source) -> Option<YamlNode> {
    let text = without_bom(&source.text);
    yaml::read_file(0, text, yaml::Tags::Merging, &mut ProblemList::new(&source.name, text))
}

/// Converts the name of a project to a valid name of a deployment: a DNS label.
#[must_use]
pub fn deployment_name(project: &str) -> String {
    let letters = project
        .to_lowercase()
        .chars()
        .map(|c| if c == '_' || c == '.' || c == ' ' { '-' } else { c })
        .collect::<String>();
    let plain: String =
        letters.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
    let name: String = plain.trim_matches('-').chars().take(MAX_NAME_CHARS).collect();
    let name = name.trim_end_matches('-');
    match DeploymentName::new(name) {
        Ok(name) => name.to_string(),
        Err(_) => DEFAULT_NAME.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn projects_get_names_that_deployments_can_have() {
        for (project, name) in [
            ("shop", "shop"),
            ("My_App.v2", "my-app-v2"),
            ("_x_", "x"),
            ("Фото", "app"),
            (&"a".repeat(60), &"a".repeat(40)),
        ] {
            assert_eq!(deployment_name(project), name, "{project}");
        }
    }

    #[test]
    fn renaming_changes_only_the_deployment() {
        let rename = |text: &str| {
            let jaco = Source { name: String::new(), text: text.to_owned() };
            rename_deployment(&jaco, &"test".parse().unwrap()).map(|renamed| renamed.text)
        };
        for name in ["shop", "'shop'", "\"shop\""] {
            let renamed = rename(&format!("\u{feff}# café\ndeployment: {name} # shop\nroutes: []"));
            assert_eq!(renamed.unwrap(), "# café\ndeployment: \"test\" # shop\nroutes: []");
        }
        assert_eq!(rename("routes: []"), None);
    }

    #[test]
    fn a_compose_file_is_told_from_a_jaco_yaml() {
        let is = |text: &str| is_compose(&Source { name: String::new(), text: text.to_owned() });
        assert!(is("services: {web: {image: x}}"));
        assert!(is("include: [a.yml]"));
        assert!(!is("deployment: x\nservices: [{name: web}]"));
        assert!(!is("deployment: x"));
        assert!(!is("["));
    }
}
