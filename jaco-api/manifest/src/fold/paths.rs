//! Resolves relative paths. Each is relative to the file that contains it.

use std::borrow::Cow;

use super::Folding;
use crate::{
    report::Mark,
    yaml::{MappingEntry, Scalar, Value, YamlNode},
};

impl Folding<'_> {
    /// Makes the relative sources of bind mounts absolute.
    pub(super) fn absolute_binds(&mut self, service: &mut YamlNode) {
        let Some(Value::List(items)) = service.get_mut("volumes").map(|n| &mut n.value) else {
            return;
        };
        for item in items {
            let bind = item.get("type").and_then(YamlNode::as_text) == Some("bind");
            if let Value::Scalar(scalar) = &mut item.value {
                if let Some((source, rest)) = scalar.text.split_once(':')
                    && source.starts_with(['.', '~'])
                    && let Some(path) = self.absolute(item.mark.file, source)
                {
                    self.note_client_path(item.mark, source);
                    *scalar = Scalar { text: format!("{path}:{rest}"), plain: false };
                }
            } else if bind && let Some(source) = item.get_mut("source") {
                self.make_absolute(source);
            }
        }
    }

    /// Makes the relative devices of volumes absolute.
    pub(super) fn absolute_devices(&mut self, model: &mut YamlNode) {
        each(model, "volumes", |volume| {
            let device = volume.get_mut("driver_opts").and_then(|o| o.get_mut("device"));
            if let Some(device) =
                device.filter(|d| d.as_text().is_some_and(|t| t.starts_with(['.', '~'])))
            {
                self.make_absolute(device);
            }
        });
    }

    /// Makes the relative paths of secrets, configs and build contexts absolute.
    pub(super) fn absolute_files(&mut self, model: &mut YamlNode) {
        for section in ["secrets", "configs"] {
            each(model, section, |file| {
                if let Some(path) = file.get_mut("file") {
                    self.make_absolute(path);
                }
            });
        }
        each(model, "services", |service| {
            let Some(build) = service.get_mut("build") else { return };
            let context =
                if build.as_text().is_some() { Some(build) } else { build.get_mut("context") };
            if let Some(context) =
                context.filter(|c| c.as_text().is_some_and(|t| !t.contains("://")))
            {
                self.make_absolute(context);
            }
        });
    }

    fn make_absolute(&mut self, node: &mut YamlNode) {
        let path = node.as_text().filter(|p| !p.is_empty() && !p.starts_with('/'));
        if let Some(written) = path
            && let Some(path) = self.absolute(node.mark.file, written)
        {
            self.note_client_path(node.mark, written);
            node.value = Value::Scalar(Scalar { text: path, plain: false });
        }
    }

    /// Remembers that a value is a path of this machine.
    fn note_client_path(&mut self, mark: Mark, written: &str) {
        self.interpolation.client_paths.insert(mark);
        if written.starts_with('~') {
            self.interpolation.home_paths.insert(mark);
        }
    }

    /// Returns the absolute path, or `None` if the directory of the file is unknown.
    fn absolute(&self, file: u16, path: &str) -> Option<String> {
        let directory = &self.place(file).directory;
        let path = with_home(path, &self.home);
        // A remaining `~` is the home directory of another user.
        (directory.starts_with('/') && !path.starts_with('~')).then(|| join(directory, &path))
    }
}

/// Adds the default `context` to each `build` that lacks one: the project directory of `file`.
pub(super) fn add_build_contexts(model: &mut YamlNode, file: u16) {
    each(model, "services", |service| {
        if let Some(build) = service.get_mut("build")
            && build.get("context").is_none()
            && let Value::Map(attributes) = &mut build.value
        {
            let value = YamlNode::text(Mark { file, ..Mark::default() }, ".");
            attributes.push(MappingEntry { key: "context".to_owned(), mark: build.mark, value });
        }
    });
}

fn each(model: &mut YamlNode, key: &str, mut f: impl FnMut(&mut YamlNode)) {
    if let Some(Value::Map(entries)) = model.get_mut(key).map(|n| &mut n.value) {
        for MappingEntry { value, .. } in entries.iter_mut() {
            f(value);
        }
    }
}

/// Replaces a leading `~` by the home directory.
pub(super) fn with_home<'p>(path: &'p str, home: &str) -> Cow<'p, str> {
    match path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/')) {
        Some(rest) if !home.is_empty() => format!("{home}{rest}").into(),
        _ => path.into(),
    }
}

/// Returns the directory of a path; empty if it has none.
pub(crate) fn parent(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some(("", _)) => "/",
        Some((directory, _)) => directory,
        None => "",
    }
}

/// Resolves a path relative to `directory`. Returns it unchanged if the directory is unknown.
pub(crate) fn resolve(directory: &str, path: &str) -> String {
    if path.starts_with('/') || directory.is_empty() {
        return path.to_owned();
    }
    join(directory, path)
}

/// Joins two paths and removes `.` and `..` where possible.
pub(crate) fn join(directory: &str, path: &str) -> String {
    let directory = if path.starts_with('/') { "/" } else { directory };
    let absolute = directory.starts_with('/');
    let mut parts: Vec<&str> = Vec::new();
    for part in directory.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            ".." if absolute => {}
            part => parts.push(part),
        }
    }
    let parts = parts.join("/");
    if absolute { format!("/{parts}") } else { parts }
}

#[cfg(test)]
mod tests {
    use super::{join, parent};

    #[test]
    fn paths_are_joined_without_dots() {
        for (directory, path, joined) in [
            ("/srv/app", "./data", "/srv/app/data"),
            ("/srv/app/", "../x/./y", "/srv/x/y"),
            ("/", "../../x", "/x"),
            ("/srv", ".", "/srv"),
            ("/srv", "/etc/./x", "/etc/x"),
            ("", "./a.yml", "a.yml"),
            ("sub", "../a.yml", "a.yml"),
            ("", "../../a.yml", "../../a.yml"),
            ("../x", "../a.yml", "../a.yml"),
        ] {
            assert_eq!(join(directory, path), joined, "{directory} {path}");
        }
        assert_eq!(["/a/b", "/a", "a/b", "a"].map(parent), ["/a", "/", "a", ""]);
    }
}
