//! Reads options as people have them: properties, a shell's variables, or AWS's credentials file.

/// Errors name a line but not its text, which may be a secret.
pub fn parse_options(text: &str) -> Result<Vec<(String, String)>, String> {
    let lines = text.lines().map(str::trim);
    let is_ignored = |it: &str| it.is_empty() || it.starts_with('#') || it == "[default]";
    let lines = (1..).zip(lines).filter(|(_, line)| !is_ignored(line));
    lines
        .map(|(number, it)| option(it).ok_or_else(|| format!("line {number} is not NAME=value")))
        .collect()
}

fn option(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim_start_matches("export ").split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let value = match value.chars().next()? {
        quote @ ('"' | '\'') => value[1..].split_once(quote)?.0,
        // The padding of a key in base64.
        '=' => return None,
        _ => value.split(" #").next()?.trim_end(),
    };
    let is_name = name
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_name.then(|| (name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_forms_mean_the_same() {
        for text in [
            "KEY=a#b==",
            "[default]\r\nKEY = a#b== \r\n",
            "# keys\n\nexport KEY=\"a#b==\"",
            "KEY='a#b==' # prod",
            "KEY=a#b==  # prod",
        ] {
            let expected = vec![("KEY".to_owned(), "a#b==".to_owned())];
            assert_eq!(parse_options(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_secret_on_a_line_of_its_own_is_not_shown() {
        for line in ["secret", "secret=", "secret==", "KEY=\"secret", "[other]"] {
            let refusal = parse_options(&format!("A=b\n{line}")).unwrap_err();
            assert_eq!(refusal, "line 2 is not NAME=value");
        }
    }
}
