//! Passwords: typed without echo, or read from a file or a pipe. Never from the command line, which
//! others on the machine can read.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use ottla_auth::Secret;
use ottla_views::access::users::PASSWORD_BYTES_MAX;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::output;

/// The longest password, in bytes.
const BYTES_MAX: u64 = PASSWORD_BYTES_MAX as u64;
/// With a byte-order mark and a line end.
const LINE_BYTES_MAX: u64 = BYTES_MAX + 5;
/// What Ctrl-C types while it sends no signal.
const INTERRUPT: u8 = 3;

/// Reads a new password: from the file, or from standard input. A person types it twice.
pub fn read_new(user: &str, file: Option<&Path>) -> anyhow::Result<Secret> {
    if let Some(path) = file {
        let shown = path.display();
        let text = ottla_text::read(path).with_context(|| format!("cannot read {shown}"))?;
        return first_line(text).with_context(|| format!("no password in {shown}"));
    }
    if !io::stdin().is_terminal() {
        // Only one line is read, because the writer may keep the pipe open.
        let mut line = Vec::new();
        let mut input = io::stdin().lock().take(LINE_BYTES_MAX);
        input.read_until(b'\n', &mut line)?;
        return typed(&line).context("no password on standard input");
    }
    let password = ask(&format!("New password for {user}: "))?;
    let again = ask("The same again: ")?;
    match password.expose() == again.expose() {
        true => Ok(password),
        false => bail!("the passwords differ; nothing was changed"),
    }
}

fn typed(line: &[u8]) -> anyhow::Result<Secret> {
    // In UTF-16, the byte that has ended the line may be half of a letter.
    if let Err(encoding) = ottla_text::without_byte_order_mark(line) {
        bail!("it is {encoding} text; convert it to UTF-8, or use --password-file");
    }
    first_line(ottla_text::decode_lines(line)?)
}

fn first_line(text: String) -> anyhow::Result<Secret> {
    let text = Secret::new(text);
    let text = text.expose().lines().next().unwrap_or_default();
    match text.len() as u64 {
        0 => bail!("the first line is empty"),
        1..=BYTES_MAX => Ok(Secret::new(text)),
        _ => bail!("a password has at most {BYTES_MAX} bytes"),
    }
}

/// Asks on the terminal, which does not show what is typed. Ctrl-C ends the line instead of the
/// process, so that the terminal always shows again what is typed afterwards.
fn ask(question: &str) -> anyhow::Result<Secret> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal).context("cannot read the terminal's settings")?;
    let mut silent = before.clone();
    silent.local_modes -= LocalModes::ECHO | LocalModes::ISIG;
    silent.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    tcsetattr(&terminal, OptionalActions::Flush, &silent).context("cannot hide the password")?;
    // Asked only now, so that nothing that is typed after it is shown.
    eprint!("{question}");
    let mut line = Vec::new();
    let ends = [b'\n', INTERRUPT];
    let mut bytes = terminal.lock().take(LINE_BYTES_MAX).bytes();
    let outcome = loop {
        match bytes.next() {
            Some(Ok(byte)) if ends.contains(&byte) => break Ok(byte == INTERRUPT),
            Some(Ok(byte)) => line.push(byte),
            Some(Err(error)) => break Err(error),
            None => break Ok(false),
        }
    };
    let restored = tcsetattr(&terminal, OptionalActions::Now, &before);
    output::note("");
    let is_interrupted = outcome.context("cannot read the password")?;
    restored.context("cannot restore the terminal's settings")?;
    if is_interrupted {
        bail!("interrupted; nothing was changed");
    }
    typed(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_first_line_with_its_blanks() {
        let read = |text: &str| typed(text.as_bytes()).map(|it| it.expose().to_owned());
        assert_eq!(read("a b \r\nrest").unwrap(), "a b ");
        assert_eq!(read("secret").unwrap(), "secret");
        assert_eq!(read("\u{feff}secret\r\n").unwrap(), "secret");
        assert!(read("").is_err() && read("\nsecret").is_err());
        let longest = "x".repeat(1_024);
        assert_eq!(read(&format!("{longest}\n")).unwrap(), longest);
        assert!(read(&format!("{longest}x")).is_err());
    }

    #[test]
    fn a_line_of_utf_16_is_refused_because_it_may_be_cut_short() {
        // "a上b" up to its first byte 0x0a.
        for line in [&b"\xfe\xff\0a\x4e\n"[..], b"\xff\xfea\0\n"] {
            let refusal = typed(line).err().unwrap().to_string();
            assert!(refusal.contains("--password-file"), "{refusal}");
        }
    }
}
