//! The paths that stand for the topic of a diagnostic in protobuf and JSON, where clients and
//! scripts of 0.1.3 read them.

use super::{Diagnostic, DiagnosticTopic};

const DATA_PATH: &str = "data";
const HAZARD_PREFIX: &str = "hazard.";
const IMAGE_PREFIX: &str = "image.";

impl Diagnostic {
    /// Returns the path that is serialized.
    pub(crate) fn encode_path(&self) -> String {
        match &self.topic {
            Some(DiagnosticTopic::Hazard(hazard)) => format!("{HAZARD_PREFIX}{hazard}"),
            Some(DiagnosticTopic::Data) => DATA_PATH.to_owned(),
            Some(DiagnosticTopic::MissingImage(image)) => format!("{IMAGE_PREFIX}{image}"),
            Some(DiagnosticTopic::UnsetVariable) | None => self.path.clone(),
        }
    }

    /// Replaces a serialized path by the topic that it stands for, if any.
    pub(crate) fn decode_path(self) -> Self {
        // A path in a file is a real one, even if the file has a key named `data`.
        if !self.file.is_empty() {
            return self;
        }
        match read_topic(&self.path) {
            Some(topic) => Self { path: String::new(), topic: Some(topic), ..self },
            None => self,
        }
    }
}

fn read_topic(path: &str) -> Option<DiagnosticTopic> {
    if let Some(name) = path.strip_prefix(HAZARD_PREFIX) {
        return name.parse().ok().map(DiagnosticTopic::Hazard);
    }
    if let Some(image) = path.strip_prefix(IMAGE_PREFIX) {
        return Some(DiagnosticTopic::MissingImage(image.to_owned()));
    }
    (path == DATA_PATH).then_some(DiagnosticTopic::Data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{model::Hazard, pb};

    #[test]
    fn topics_travel_in_the_paths_that_0_1_3_reads() {
        let plain = Diagnostic::of_cluster("text".into(), None);
        let in_file = Diagnostic { file: "jaco.yaml".into(), path: "data".into(), ..plain.clone() };
        let of_later_release = Diagnostic { path: "hazard.new".into(), ..plain.clone() };

        for (warning, path) in [
            (Hazard::PortClosed.to_warning("text".into(), "hint".into()), "hazard.port-closed"),
            (Diagnostic::of_data("text".into(), None), "data"),
            (plain.with_missing_image("acme/web:1"), "image.acme/web:1"),
            (in_file, "data"),
            (of_later_release, "hazard.new"),
        ] {
            let message = pb::Diagnostic::from(warning.clone());
            assert_eq!(message.path, path);
            assert_eq!(Diagnostic::try_from(message).unwrap(), warning);

            let json = serde_json::json!(warning);
            assert_eq!(json["path"], path);
            assert_eq!(serde_json::from_value::<Diagnostic>(json).unwrap(), warning);
        }
    }
}
