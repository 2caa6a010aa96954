//! Reads the access key of a bucket, which is never an argument.

use std::{
    env,
    io::{self, IsTerminal as _},
};

use zeroize::Zeroizing;

use super::secret::{read_line, read_secret};
use crate::{error::Error, output::Output};

const VARIABLES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// Returns the key in this process's environment as an environment file.
pub(crate) fn read_variables() -> Option<Zeroizing<String>> {
    env::var(VARIABLES[0]).ok().filter(|id| !id.is_empty())?;

    let lines = VARIABLES.map(|name| format!("{name}={}", env::var(name).unwrap_or_default()));
    Some(Zeroizing::new(lines.join("\n")))
}

/// Asks for the key on a terminal.
pub(crate) fn ask(out: &Output) -> Result<Zeroizing<String>, Error> {
    if !io::stdin().is_terminal() {
        let hint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        return Err(Error::usage("the bucket needs an access key", hint));
    }

    let id = read_line("access key", out)?;
    let secret = read_secret("secret key", out)?;
    Ok(Zeroizing::new(format!("{id}:{}", secret.as_str())))
}
