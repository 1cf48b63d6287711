//! Asks before a command does something with consequences.

use std::io::{BufRead as _, IsTerminal as _};

use crate::exit::{CommandError, CommandResult};
use crate::output;

/// Asks at the terminal. Without one, fails with the consequence and names `--yes`.
pub fn confirm(question: &str, consequence: &str) -> CommandResult {
    if !std::io::stdin().is_terminal() {
        let reason = format!("{consequence}; confirm it with --yes");
        return Err(CommandError::usage(reason));
    }
    output::note(format_args!("{question} [y/N]"));
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    match (read, answer.trim()) {
        (Ok(_), "y" | "Y" | "yes") => Ok(()),
        _ => Err(CommandError::usage("not confirmed; nothing was changed")),
    }
}
