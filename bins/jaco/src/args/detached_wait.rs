//! Explains `--wait 10m`, which parses as `--wait` and the argument `10m`. Pure.
//!
//! It cannot be refused, because `10m` is a valid name for a directory or a deployment. Therefore,
//! it is explained only when the command fails.

use clap::CommandFactory as _;

use crate::cli::{Cli, duration};

/// Returns a hint if the command line has a duration after `--wait`, without `=`.
pub(crate) fn explain_detached_wait(words: &[String]) -> Option<String> {
    let position = words.iter().take_while(|word| *word != "--").position(|w| w == "--wait")?;
    let value = words.get(position + 1).filter(|word| duration(word).is_ok())?;

    // After `exec` or `run`, the words may belong to a command in a container.
    let root = Cli::command();
    let mut command = &root;
    for word in &words[..position] {
        command = command.find_subcommand(word).unwrap_or(command);
    }
    if !command.get_arguments().any(|arg| arg.get_long() == Some("wait")) {
        return None;
    }

    Some(format!(
        "`{value}` was read as an argument; a time limit needs an equals sign: `--wait={value}`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_duration_after_an_own_wait_flag_is_explained() {
        for (line, is_explained) in [
            ("apply --wait 10m", true),
            ("--context prod volume move shop/data --wait 2h", true),
            ("apply --wait=10m", false),
            ("apply --wait shop", false),
            ("apply --wait", false),
            ("exec web server --wait 10m", false),
        ] {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(explain_detached_wait(&words).is_some(), is_explained, "{line}");
        }
    }
}
