//! Implements `jaco validate`, which checks a manifest like the daemon but without a cluster.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use jaco_api::{
    manifest::{self, Explanation, ManifestFile, explain},
    model::BindAllowlist,
};

use crate::{
    cli::Format,
    error::Error,
    output::{Output, Printable},
    project::{ManifestArgs, ProjectArgs},
};

/// The arguments of `jaco validate`.
#[derive(Debug, Args)]
pub struct ValidateArgs {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub manifest: ManifestArgs,
    /// Path to jaco.yaml (an alternative to the PATH argument).
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, conflicts_with = "manifest")]
    pub jaco: Option<PathBuf>,
    /// Also print the merged compose file in long form, like `docker compose config`. Names and
    /// paths appear as Docker Compose resolves them; use `jaco diff` and `jaco volume list` to see
    /// how JACO resolves them.
    #[arg(long, conflicts_with_all = ["schema", "explain"])]
    pub print: bool,
    /// Host paths that any deployment may mount, like the bind_allowlist cluster setting (default:
    /// none).
    #[arg(long, value_name = "PATHS")]
    pub bind_allowlist: Option<BindAllowlist>,
    /// Print the JSON Schema of jaco.yaml for use in editors, and exit.
    #[arg(long)]
    pub schema: bool,
    /// Explain a manifest key and how JACO handles it, and exit.
    #[arg(long, value_name = "FIELD", conflicts_with_all = ["manifest", "jaco", "compose", "schema"])]
    pub explain: Option<String>,
}

/// Checks the manifest and shows all problems, or explains an attribute.
///
/// # Errors
/// When there is a problem, or the attribute does not exist.
pub fn run(args: &ValidateArgs, project: &ProjectArgs, out: &mut Output) -> Result<(), Error> {
    if let Some(field) = &args.explain {
        let found = explain(field)?;
        return out
            .result(&found, |out| out.text(&Printable::from_lines(&format_explanations(&found))));
    }
    if args.schema {
        return out.text(&Printable::from_lines(&manifest::schema()));
    }
    let path = args.jaco.clone().or_else(|| args.manifest.manifest.clone());
    let manifest = ManifestArgs { manifest: path, ..args.manifest.clone() }.read(project, out)?;
    let allowed = args.bind_allowlist.clone().unwrap_or_default();
    if args.print {
        // The merged document is printed even if it is invalid, because it helps to find the mistake.
        let document = manifest.normalize()?;
        match out.format {
            Format::Json => out.result(&document, |_| Ok(()))?,
            Format::Table | Format::Wide | Format::Yaml => out.yaml(&document)?,
        }
        // Standard output has its document, so problems must go to standard error in every format.
        out.format = Format::Table;
        manifest.check(&allowed)?;
        return Ok(());
    }
    let resolved = manifest.check(&allowed)?;
    if out.format == Format::Table {
        out.warnings(&resolved.warnings);
    }
    let name = resolved.document.deployment;
    out.result(&resolved.warnings, |out| out.line(&format!("{name} is valid")))
}

/// Formats explanations for people, separated by blank lines.
fn format_explanations(all: &[Explanation]) -> String {
    let one = |e: &Explanation| {
        let file = match e.file {
            ManifestFile::Jaco => "jaco.yaml",
            ManifestFile::Compose => "compose file",
        };
        let mut text = format!("{} ({file})\n  {}\n  {}\n", e.path, e.about, e.treatment);
        if !e.keys.is_empty() {
            text.push_str(&format!("  keys: {}\n", e.keys.join(", ")));
        }
        text
    };
    all.iter().map(one).collect::<Vec<_>>().join("\n")
}
