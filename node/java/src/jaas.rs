//! The value of `sasl.jaas.config`: `MODULE required name=value …;`. Pure.
//!
//! Quotes, escapes and comments are those of Java's `StreamTokenizer`, which Kafka uses. Unlike
//! there, the semicolon is optional, and digits and punctuation need no quotes.

use std::collections::BTreeMap;
use std::str::Chars;

/// The options of the login module. Errors do not quote the text, which has a password.
pub fn options(text: &str) -> Result<Options, &'static str> {
    module(text).map(|(options, _)| options)
}

type Options = BTreeMap<String, String>;

/// The login modules of each section of a JAAS file: `NAME { MODULE …; MODULE …; };`.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<Options>>, &'static str> {
    let mut sections = BTreeMap::new();
    let mut rest = skip_blanks(text);
    while !rest.is_empty() {
        let (name, after) = token(rest, &['{'])?;
        rest = skip_blanks(
            skip_blanks(after)
                .strip_prefix('{')
                .ok_or("a section needs braces")?,
        );
        let mut modules = Vec::new();
        while !rest.starts_with('}') {
            let (options, after) = module(rest)?;
            modules.push(options);
            rest = skip_blanks(
                after
                    .strip_prefix(';')
                    .ok_or("a semicolon or a closing brace is missing")?,
            );
        }
        rest = skip_blanks(skip_blanks(&rest[1..]).trim_start_matches(';'));
        sections.insert(name, modules);
    }
    Ok(sections)
}

/// The options of a module, and the text from its semicolon on.
fn module(text: &str) -> Result<(Options, &str), &'static str> {
    let mut options = BTreeMap::new();
    let mut rest = skip_blanks(text);
    while !rest.is_empty() && !rest.starts_with(';') {
        let (name, after) = token(rest, &['=', ';', '/'])?;
        rest = skip_blanks(after);
        // The module's class and its flag have no value.
        if let Some(after) = rest.strip_prefix('=') {
            let (value, after) = token(skip_blanks(after), &[';'])?;
            options.insert(name, value);
            rest = skip_blanks(after);
        } else if !options.is_empty() {
            return Err("an option has no value; put a value with blanks in quotes");
        }
    }
    Ok((options, rest))
}

/// Skips blanks and comments. One slash is enough to begin a line comment.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(|it| it <= ' ');
        let split = match text.strip_prefix("/*") {
            Some(comment) => comment.split_once("*/"),
            None if text.starts_with('/') => text.split_once(['\n', '\r']),
            None => return text,
        };
        text = split.map_or("", |(_, after)| after);
    }
}

/// A quoted string, or a word up to a blank, a comment or a delimiter; and what follows it.
fn token<'a>(text: &'a str, delimiters: &[char]) -> Result<(String, &'a str), &'static str> {
    let mut rest = text.chars();
    let Some(quote @ ('"' | '\'')) = rest.next() else {
        let ends = |&(at, it): &(usize, char)| {
            it <= ' ' || delimiters.contains(&it) || text[at..].starts_with("/*")
        };
        let end = text.char_indices().find(ends);
        let (word, after) = text.split_at(end.map_or(text.len(), |(at, _)| at));
        return Ok((word.to_owned(), after));
    };
    let mut value = String::new();
    loop {
        match rest.next().ok_or("a closing quote is missing")? {
            '\\' => value.extend(unescape(&mut rest)),
            it if it == quote => return Ok((value, rest.as_str())),
            other => value.push(other),
        }
    }
}

/// Reads what follows a backslash.
fn unescape(rest: &mut Chars<'_>) -> Option<char> {
    let text = rest.as_str();
    Some(match rest.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        '0'..='7' => (1..=3).rev().find_map(|digits| {
            let (octal, after) = text.split_at_checked(digits)?;
            let byte = u8::from_str_radix(octal, 8).ok()?;
            *rest = after.chars();
            Some(char::from(byte))
        })?,
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_those_that_kafka_reads() {
        for (written, password) in [
            (r#"password='a "b";'"#, r#"a "b";"#),
            ("password \t=\n \"it's\" ", "it's"),
            (r#"password="\t\101\477\q\\\"""#, "\tA'7q\\\""),
            ("password=a-b_c$1.ä", "a-b_c$1.ä"),
            ("password=old password=new", "new"),
            ("password=new/* password='old'; */", "new"),
            ("password='/*a//' // password=old;\n", "/*a//"),
            ("'password'='a'other='b'", "a"),
        ] {
            let read = options(&format!("a.Module required username=ann {written};")).unwrap();
            assert_eq!([&read["username"], &read["password"]], ["ann", password]);
        }
    }

    #[test]
    fn a_file_has_sections_of_modules() {
        let text = "// users\nKafkaServer {\n a.B required user_a=\"};\";\n a.C required;\n};\nClient{ a.D required x=y; };";
        let read = sections(text).unwrap();
        assert_eq!(
            (
                read["KafkaServer"].len(),
                &*read["KafkaServer"][0]["user_a"]
            ),
            (2, "};")
        );
        assert_eq!(read["Client"][0]["x"], "y");
        assert!(sections("KafkaServer { a.B required;").is_err());
    }

    #[test]
    fn only_ambiguous_lines_are_refused() {
        let read = |text| options(&format!("a.Module required password={text}"));
        assert_eq!(read("1/b==").unwrap()["password"], "1/b==");
        assert!(read("'a;").unwrap_err().contains("closing quote"));
        assert!(read("two words;").unwrap_err().contains("no value"));
    }
}
