//! Rewrites a source file so that a variable can switch on each of its mutants. Pure.
//!
//! The body of a function becomes a `match` with an arm for each mutant, and the original as the last one.

use std::{collections::BTreeMap, ops::Range};

use super::list::Mutant;

/// The variable with the number of the mutant that is switched on.
pub(super) const MUTANT_VARIABLE: &str = "JACO_MUTANT";
/// The variable with a file, in which a program notes each mutated function that it calls.
pub(super) const CALLS_VARIABLE: &str = "JACO_MUTANT_CALLS";

/// A source file with switches.
#[derive(Default)]
pub(super) struct SwitchedFile {
    pub(super) text: String,
    /// The bytes of each arm, with the number of its mutant.
    arms: Vec<(Range<usize>, u64)>,
}

impl SwitchedFile {
    pub(super) fn new(source: &str, mutants: &[&Mutant]) -> Self {
        let mut functions = BTreeMap::<usize, Vec<&Mutant>>::new();
        for mutant in mutants {
            let Range { start, end } = mutant.function_bytes;
            // An inner function is a part of the body around it.
            let around = mutants.iter().map(|other| &other.function_bytes);
            let starts = around.filter(|f| f.start <= start && end <= f.end).map(|f| f.start);
            functions.entry(starts.min().unwrap_or(start)).or_default().push(mutant);
        }

        let mut file = Self::default();
        let mut copied = 0;
        for (start, mutants) in functions {
            let end = mutants.iter().map(|m| m.function_bytes.end).max().unwrap_or(start);
            let body = start + measure_signature(&source[start..end])..end;

            file.text.push_str(&source[copied..body.start]);
            let is_iterator = source[start..body.start].contains("-> impl Iterator");
            file.write_body(source, body, &mutants, is_iterator);
            copied = end;
        }
        file.text.push_str(&source[copied..]);
        file.text.push_str(&write_selector());
        file
    }

    /// Returns the mutant to which a message of the compiler about this byte refers.
    pub(super) fn find_mutant(&self, byte: usize) -> Option<u64> {
        self.arms.iter().find(|(arm, _)| arm.contains(&byte)).map(|(_, number)| *number)
    }

    fn write_body(
        &mut self,
        source: &str,
        body: Range<usize>,
        mutants: &[&Mutant],
        is_iterator: bool,
    ) {
        // All arms must have one type, and each iterator has its own.
        let (convert, restore) =
            if is_iterator { ("Vec::from_iter", ".into_iter()") } else { ("", "") };

        let mut sites: Vec<_> = mutants.iter().map(|mutant| mutant.site()).collect();
        sites.dedup();
        self.text.push_str(&format!(
            "{{ static CALLED: ::std::sync::Once = ::std::sync::Once::new();\n\
             (match select_mutant(&CALLED, {:?}) {{\n",
            sites.join("\n") + "\n"
        ));

        // The original comes first, so that the compiler blames a mutant for a difference of types.
        let numbers = Vec::from_iter(mutants.iter().map(|mutant| mutant.number()));
        let original = &source[body.clone()];
        self.text.push_str(&format!(
            "mutant if !{numbers:?}.contains(&mutant) => {convert}({original}),\n"
        ));

        for (mutant, number) in mutants.iter().zip(numbers) {
            let Mutant { replaced_bytes, replacement, .. } = mutant;
            let before = &source[body.start..replaced_bytes.start];
            let after = &source[replaced_bytes.end..body.end];

            let start = self.text.len();
            self.text.push_str(&format!("{number} => {convert}({before}{replacement} {after}),\n"));
            self.arms.push((start..self.text.len(), number));
        }
        self.text.push_str(&format!("_ => unreachable!(),\n}}){restore} }}"));
    }
}

/// Returns the number of bytes before the body of a function that rustfmt has formatted.
fn measure_signature(function: &str) -> usize {
    let mut length = 0;
    for line in function.split_inclusive('\n') {
        if line.ends_with("{\n") && !line.trim_start().starts_with("//") {
            return length + line.len() - "{\n".len();
        }
        length += line.len();
    }
    length
}

fn write_selector() -> String {
    format!(
        r#"
fn select_mutant(called: &::std::sync::Once, site: &str) -> u64 {{
    static MUTANT: ::std::sync::OnceLock<u64> = ::std::sync::OnceLock::new();
    called.call_once(|| {{
        if let Some(path) = ::std::env::var_os({CALLS_VARIABLE:?}) {{
            let mut file = ::std::fs::File::options().append(true).open(path).unwrap();
            ::std::io::Write::write_all(&mut file, site.as_bytes()).unwrap();
        }}
    }});
    *MUTANT.get_or_init(|| ::std::env::var({MUTANT_VARIABLE:?}).map_or(0, |n| n.parse().unwrap()))
}}
"#
    )
}

#[cfg(test)]
mod tests {
    use std::{fs, process::Command};

    use super::*;
    use crate::mutants::scope::Area;

    const SOURCE: &str = "\
/// Ends like a signature {
fn evens(limit: u8) -> impl Iterator<Item = u8> {
    (0..limit).filter(|n| n % 2 == 0)
}

fn main() {
    print!(\"{:?}\", Vec::from_iter(evens(4)));
}
";

    fn mutate(replaced: &str, replacement: &str) -> Mutant {
        let start = SOURCE.find(replaced).unwrap();
        Mutant {
            name: format!("replace {replaced}"),
            area: Area::Deletion,
            file: "main.rs".to_owned(),
            line: 3,
            function: "evens".to_owned(),
            function_bytes: 0..SOURCE.find("\n\nfn main").unwrap(),
            replaced_bytes: start..start + replaced.len(),
            replacement: replacement.to_owned(),
        }
    }

    #[test]
    fn one_program_runs_the_original_and_each_mutant() {
        let whole_body = "(0..limit).filter(|n| n % 2 == 0)";
        let mutants = [mutate("==", "!="), mutate(whole_body, "::std::iter::empty()")];
        let file = SwitchedFile::new(SOURCE, &Vec::from_iter(&mutants));
        assert_eq!(file.find_mutant(file.text.find("!=").unwrap()), Some(mutants[0].number()));
        assert_eq!(file.find_mutant(file.text.find("==").unwrap()), None);

        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("main.rs"), &file.text).unwrap();
        fs::write(path("calls"), "").unwrap();
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "--out-dir"]).arg(directory.path()).arg(path("main.rs"));
        let compiled = rustc.output().unwrap();
        assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));

        let run = |name: &str, value: &str| {
            let output = Command::new(path("main")).env(name, value).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!(run(CALLS_VARIABLE, path("calls").to_str().unwrap()), "[0, 2]");
        assert_eq!(fs::read_to_string(path("calls")).unwrap(), "main.rs evens\n");
        assert_eq!(run(MUTANT_VARIABLE, &mutants[0].number().to_string()), "[1, 3]");
        assert_eq!(run(MUTANT_VARIABLE, &mutants[1].number().to_string()), "[]");
        assert_eq!(run(MUTANT_VARIABLE, "3"), "[0, 2]", "it belongs to another function");
    }
}
