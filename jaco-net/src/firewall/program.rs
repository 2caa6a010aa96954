//! Runs a program without a shell, and limits its time and output.

use std::{
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
};

/// Time limit of a program. `nft` needs 0.2 s for 10,000 prefixes.
const RUN_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of the output. `nft` prints 4 MiB for 10,000 prefixes.
const MAX_OUTPUT_BYTES: u64 = 256 << 20;

/// The reason why a program failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error("{} was not found", .0.display())]
    Missing(PathBuf),
    #[error("{} cannot be run", .0.display())]
    Broken(PathBuf, #[source] io::Error),
    #[error("{} took longer than {} s", .0.display(), RUN_TIMEOUT.as_secs())]
    TimedOut(PathBuf),
    #[error("{} failed: {stderr}", program.display())]
    Failed { program: PathBuf, stderr: String },
}

/// Runs a program with `input` as its standard input, and returns its standard output.
pub(crate) async fn run(
    program: &Path,
    arguments: &[&str],
    input: &str,
) -> Result<Vec<u8>, ProgramError> {
    let broken = |error| ProgramError::Broken(program.to_owned(), error);
    let child = Command::new(program)
        .args(arguments)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ProgramError::Missing(program.to_owned()),
            _ => broken(error),
        })?;
    let (good, out, stderr) = tokio::time::timeout(RUN_TIMEOUT, exchange(child, input))
        .await
        .map_err(|_| ProgramError::TimedOut(program.to_owned()))?
        .map_err(broken)?;
    if good {
        return Ok(out);
    }
    let stderr = String::from_utf8_lossy(&stderr).trim().chars().take(2000).collect();
    Err(ProgramError::Failed { program: program.to_owned(), stderr })
}

/// Writes `input` and reads all output at the same time, so that neither side blocks the other.
async fn exchange(mut child: Child, input: &str) -> io::Result<(bool, Vec<u8>, Vec<u8>)> {
    let mut stdin = child.stdin.take();
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let write_input = async {
        let written = match &mut stdin {
            Some(stdin) => stdin.write_all(input.as_bytes()).await,
            None => Ok(()),
        };
        // Closes the input, so that the program stops reading.
        drop(stdin.take());
        match written {
            // The program exited before it had read everything. Its exit status tells if it succeeded.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            other => other,
        }
    };
    let ((), out, stderr) =
        tokio::try_join!(write_input, read_output(stdout), read_output(stderr))?;
    Ok((child.wait().await?.success(), out, stderr))
}

async fn read_output(pipe: Option<impl tokio::io::AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(MAX_OUTPUT_BYTES).read_to_end(&mut output).await?;
    }
    if output.len() as u64 == MAX_OUTPUT_BYTES {
        return Err(io::Error::other("its output is too large"));
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn it_is_heard_while_it_is_spoken_to() {
        // More than the capacity of a pipe, in both directions.
        let long = "x".repeat(1 << 20);
        let out = run(Path::new("cat"), &[], &long).await.unwrap();
        assert_eq!(out.len(), long.len());
    }

    #[tokio::test]
    async fn one_that_does_not_listen_is_judged_by_its_exit() {
        let long = "x".repeat(1 << 20);
        run(Path::new("true"), &[], &long).await.unwrap();
        let failed = run(Path::new("false"), &[], &long).await.unwrap_err();
        assert!(matches!(failed, ProgramError::Failed { .. }), "{failed:?}");
        let missing = run(Path::new("/nonexistent"), &[], "").await.unwrap_err();
        assert!(matches!(missing, ProgramError::Missing(_)), "{missing:?}");
    }
}
