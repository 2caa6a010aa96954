//! Replaces `file` and `environment` of secrets and configs by their content.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{FileContext, Folding, ProjectVariables, project::warn_shell_differs};
use crate::{
    FileProblem,
    interpolate::Variables as _,
    report::{Mark, ProblemList, cut},
    suggest,
    yaml::{MappingEntry, Value, YamlNode},
};
use jaco_model::model::MAX_FILE_BYTES;

impl Folding<'_> {
    /// Inserts the contents into the top-level `secrets` and `configs`. If the variables are unknown, which was
    /// reported, contents from variables are skipped. With `may_be_missing`, a missing file is only a warning, so that
    /// a manifest can be checked without its secrets.
    pub(super) fn contents(
        &mut self,
        model: &mut YamlNode,
        scope: &FileContext,
        may_be_missing: bool,
        report: &mut ProblemList<'_>,
    ) {
        for kind in ["secrets", "configs"] {
            let Some(Value::Map(all)) = model.get_mut(kind).map(|n| &mut n.value) else { continue };
            for file in all {
                let known = self.known_to(kind, &file.key, scope);
                let Value::Map(entries) = &mut file.value.value else { continue };
                for entry in entries {
                    if self.is_executable(entry) {
                        self.executable.insert((kind, file.key.clone()));
                    }
                    let path = format!("{kind}.{}.{}", file.key, entry.key);
                    report.within(&path, |report| {
                        self.content(entry, known.as_deref(), may_be_missing, report);
                    });
                }
            }
        }
    }

    /// Replaces the paths of seccomp profiles by their content, which is what the engine expects.
    pub(super) fn read_seccomp_profiles(
        &mut self,
        model: &mut YamlNode,
        may_be_missing: bool,
        report: &mut ProblemList<'_>,
    ) {
        let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) else {
            return;
        };
        for MappingEntry { key, value, .. } in services {
            let Some(Value::List(options)) = value.get_mut("security_opt").map(|n| &mut n.value)
            else {
                continue;
            };
            for option in options {
                let Some(("seccomp", path)) =
                    option.as_text().and_then(|text| text.split_once([':', '=']))
                else {
                    continue;
                };
                let path = path.trim().to_owned();
                let mark = option.mark;
                if matches!(&*path, "unconfined" | "builtin") || path.starts_with('{') {
                    continue;
                }
                let text = self.read_relative(mark.file, &path);
                let profile = text.map(|text| {
                    serde_json::from_str::<serde_json::Map<_, _>>(crate::without_bom(&text))
                });
                let subject = format!("the seccomp profile `{}`", cut(&path));
                report.within(&format!("services.{key}.security_opt"), |report| match profile {
                    Ok(Ok(profile)) => {
                        *option = YamlNode::text(
                            mark,
                            format!("seccomp={}", serde_json::Value::from(profile)),
                        )
                    }
                    Ok(Err(error)) => report.error(
                        mark,
                        format!("{subject} is not a JSON object (line {})", error.line()),
                    ),
                    Err(problem @ FileProblem::NotFound) if may_be_missing => {
                        report.warn(mark, format!("{subject} {problem}"), None)
                    }
                    Err(problem) => report.error(mark, format!("{subject} {problem}")),
                });
            }
        }
    }

    fn is_executable(&self, entry: &MappingEntry) -> bool {
        let path = entry.value.as_text().filter(|_| entry.key == "file");
        path.is_some_and(|path| self.is_relative_executable(entry.value.mark.file, path))
    }

    fn content(
        &mut self,
        entry: &mut MappingEntry,
        known: Option<&ProjectVariables>,
        may_be_missing: bool,
        report: &mut ProblemList<'_>,
    ) {
        let (mark, Some(given)) = (entry.value.mark, entry.value.as_text()) else { return };
        let content = match entry.key.as_str() {
            "file" => self.content_of(given, mark, may_be_missing, report),
            "environment" => known.and_then(|known| {
                let value = variable(given, mark, known, report)?;
                self.inserted_bytes.take(value.len(), mark, report)?;
                Some(YamlNode::text(mark, value))
            }),
            _ => return,
        };
        entry.key = "content".to_owned();
        match content {
            Some(content) => entry.value = content,
            None => report.suppress(mark),
        }
    }

    fn content_of(
        &mut self,
        path: &str,
        mark: Mark,
        may_be_missing: bool,
        report: &mut ProblemList<'_>,
    ) -> Option<YamlNode> {
        match self.read_relative_bytes(mark.file, path) {
            Ok(bytes) if bytes.len() > MAX_FILE_BYTES => {
                let path = cut(path);
                let length = bytes.len();
                let message =
                    format!("the file `{path}` has {length} bytes; the limit is {MAX_FILE_BYTES}");
                report.error_hint(mark, message, "mount a volume for larger files");
                None
            }
            Ok(bytes) => Some(written(bytes, mark)),
            Err(problem @ FileProblem::NotFound) if may_be_missing => {
                report.warn(mark, format!("the file `{}` {problem}", cut(path)), None);
                Some(YamlNode::text(mark, ""))
            }
            Err(problem) => {
                report.error(mark, format!("the file `{}` {problem}", cut(path)));
                None
            }
        }
    }
}

/// Returns the content in the form of `content`: a text, or `{base64: …}`.
fn written(bytes: Vec<u8>, mark: Mark) -> YamlNode {
    match String::from_utf8(bytes) {
        Ok(text) => YamlNode::text(mark, text),
        Err(error) => {
            let value = YamlNode::text(mark, STANDARD.encode(error.as_bytes()));
            let entry = MappingEntry { key: "base64".to_owned(), mark, value };
            YamlNode::new(mark, Value::Map(vec![entry]))
        }
    }
}

fn variable<'k>(
    name: &str,
    mark: Mark,
    known: &'k ProjectVariables,
    report: &mut ProblemList<'_>,
) -> Option<&'k str> {
    let Some(value) = known.value(name) else {
        let message = format!("the variable `{}` is not set", cut(name));
        let near = if report.full() { None } else { suggest::nearest(name, known.names()) };
        let hint = near.map_or_else(
            || format!("set it in `{}` or in the shell", cut(known.file())),
            |near| format!("did you mean `{near}`?"),
        );
        report.error_hint(mark, message, hint);
        return None;
    };
    if known.differs_in_shell(name) {
        warn_shell_differs(name, mark, known.file(), report);
    }
    Some(value)
}
