//! Output of the commands: tables or JSON on standard output, everything else on standard error.

use std::fs::File;
use std::future::{Future, pending};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;

use clap::ValueEnum;
pub use ottla_views::text::{Table, counted, joined, or_dash};
use serde::Serialize;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

/// The format of results on standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Aligned columns for people.
    Table,
    /// JSON for programs; its fields are stable.
    Json,
}

/// The reader of standard output closed it. The command ends without an error.
#[derive(Debug, thiserror::Error)]
#[error("standard output was closed")]
pub struct StdoutClosed;

/// Writing to standard output failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot write to standard output")]
pub struct StdoutFailed(#[source] io::Error);

/// Completes when the other end of a pipe is closed. For anything but a pipe it never completes.
pub async fn reader_gone(output: impl AsFd) {
    let watched = output.as_fd().try_clone_to_owned();
    // This handle is only polled, so the pipe stays in blocking mode for writers. What cannot be
    // polled, such as a regular file, has no reader.
    let Ok(pipe) = watched.and_then(|fd| Sender::from_file_unchecked(File::from(fd))) else {
        return pending().await;
    };
    match pipe.ready(Interest::ERROR).await {
        Ok(_) => {}
        Err(_) => pending().await,
    }
}

/// Runs a writer of standard output until it ends or the reader closes the pipe.
pub async fn while_read<E: From<StdoutClosed>>(
    writing: impl Future<Output = Result<(), E>>,
) -> Result<(), E> {
    tokio::select! {
        outcome = writing => outcome,
        () = reader_gone(io::stdout()) => Err(StdoutClosed.into()),
    }
}

/// Distinguishes a closed pipe, which is not a failure, from a failed write.
pub fn stdout_error(error: io::Error) -> anyhow::Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        StdoutClosed.into()
    } else {
        StdoutFailed(error).into()
    }
}

/// Buffered standard output for data. Writers flush when they have nothing more to write for the
/// moment, so that a reader does not wait for a full buffer.
pub fn stdout() -> BufWriter<io::Stdout> {
    BufWriter::with_capacity(256 * 1024, io::stdout())
}

/// Prints a result as JSON, or as the text that `table` returns.
pub fn print<T: Serialize>(
    format: OutputFormat,
    value: &T,
    table: impl FnOnce(&T) -> String,
) -> anyhow::Result<()> {
    let text = match format {
        OutputFormat::Table => table(value),
        OutputFormat::Json => {
            let mut json = serde_json::to_string_pretty(value)?;
            json.push('\n');
            json
        }
    };
    print_text(&text)
}

/// Prints a result as one line of JSON, or as text, for commands that print repeatedly.
pub fn print_line<T: Serialize>(
    format: OutputFormat,
    value: &T,
    text: impl FnOnce(&T) -> String,
) -> anyhow::Result<()> {
    let mut line = match format {
        OutputFormat::Table => text(value),
        OutputFormat::Json => serde_json::to_string(value)?,
    };
    if !line.ends_with('\n') {
        line.push('\n');
    }
    print_text(&line)
}

/// Writes text to standard output and flushes it.
pub fn print_text(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .map_err(stdout_error)
}

/// Prints a message to standard error. Errors are ignored: there is nowhere to report them.
pub fn note(text: impl std::fmt::Display) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// A path as one word of a shell's command line.
pub fn shell_word(path: &std::path::Path) -> String {
    let text = path.display().to_string();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+@%:".contains(&byte);
    match text.bytes().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_pipe_without_reader_is_noticed_without_writing_to_it() {
        let (reader, writer) = io::pipe().unwrap();
        let mut gone = Box::pin(reader_gone(writer));
        let soon = Duration::from_millis(20);
        assert!(timeout(soon, &mut gone).await.is_err(), "it has a reader");
        drop(reader);
        timeout(Duration::from_secs(10), gone).await.unwrap();
    }

    #[tokio::test]
    async fn a_pipe_whose_reader_left_before_is_noticed_too() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let gone = reader_gone(writer);
        timeout(Duration::from_secs(10), gone).await.unwrap();
    }

    #[tokio::test]
    async fn a_file_has_no_reader_to_lose() {
        let gone = reader_gone(tempfile::tempfile().unwrap());
        assert_eq!(gone.now_or_never(), None);
    }
}
