//! Kafka's `ssl.principal.mapping.rules`: from the distinguished name of a certificate to a user.

use std::fmt;
use std::str::FromStr;

use regex::{Captures, Regex};

/// One rule at the start of a text.
const RULE: &str = r"^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))(?:[\s,]|$)";

/// A list of `RULE:pattern/replacement/[LU]` and `DEFAULT`. The first rule that matches decides.
#[derive(Debug, Clone)]
pub struct PrincipalMapping {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Replace {
        /// The pattern, anchored at both ends.
        whole: Regex,
        pattern: Regex,
        /// In the syntax of `Captures::expand`.
        replacement: String,
        case: fn(&str) -> String,
    },
}

impl PrincipalMapping {
    /// The user's name; `None` if no rule matches, or the name is empty.
    pub(crate) fn user(&self, subject: &str) -> Option<String> {
        let user = self.rules.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                whole,
                pattern,
                replacement,
                case,
            } => whole
                .is_match(subject)
                .then(|| case(&replace_all(pattern, subject, replacement))),
        });
        user.filter(|user| !user.is_empty())
    }
}

impl FromStr for PrincipalMapping {
    type Err = String;

    fn from_str(text: &str) -> Result<PrincipalMapping, String> {
        let is_separator = |it: char| it == ',' || it.is_whitespace();
        let (syntax, mut rules) = (compile(RULE)?, Vec::new());
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() || rules.is_empty() {
            let rule = syntax.captures(rest).ok_or_else(|| {
                format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {rest:?}")
            })?;
            rest = rest[rule[0].len()..].trim_start_matches(is_separator);
            let Some(pattern) = rule.get(1) else {
                rules.push(Rule::Default);
                continue;
            };
            let pattern = compile(&translate(pattern.as_str())?)?;
            rules.push(Rule::Replace {
                whole: compile(&format!("^(?:{pattern})$"))?,
                replacement: replacement(&rule[2], &pattern)?,
                pattern,
                case: match &rule[3] {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
        }
        let text = text.to_owned();
        Ok(PrincipalMapping { text, rules })
    }
}

impl fmt::Display for PrincipalMapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl PartialEq for PrincipalMapping {
    fn eq(&self, other: &PrincipalMapping) -> bool {
        self.text == other.text
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| {
        let error = error.to_string();
        let reason = error.rsplit("error: ").next().unwrap_or_default();
        format!("invalid pattern '{pattern}': {reason}")
    })
}

/// Translates a pattern from Java's syntax, whose predefined classes are ASCII only.
fn translate(java: &str) -> Result<String, String> {
    const POSIX: &str =
        "Lower|Upper|ASCII|Alpha|Digit|Alnum|Punct|Graph|Print|Blank|Cntrl|XDigit|Space";
    let escapes = compile(&format!(r"(?s)\\Q(.*?)(?:\\E|$)|\\[pP]\{{({POSIX})\}}|\\."))?;
    let translated = escapes.replace_all(java, |escape: &Captures<'_>| {
        let letter = &escape[0][1..];
        let class = match (escape.get(1), escape.get(2), letter) {
            (Some(quoted), ..) => return regex::escape(quoted.as_str()),
            (_, Some(posix), _) => posix.as_str(),
            (.., "w" | "W") => "word",
            (.., "d" | "D") => "digit",
            (.., "s" | "S") => "space",
            // Word boundaries here, but literal in Java.
            (.., "<" | ">") => return letter.to_owned(),
            _ => return escape[0].to_owned(),
        };
        let not = if letter.starts_with(char::is_uppercase) {
            "^"
        } else {
            ""
        };
        format!("[[:{not}{}:]]", class.to_lowercase())
    });
    Ok(translated.into_owned())
}

/// Translates a replacement from Java's syntax.
fn replacement(java: &str, pattern: &Regex) -> Result<String, String> {
    let is_group = |digits: &&str| {
        digits
            .parse()
            .is_ok_and(|it: usize| it < pattern.captures_len())
    };
    let mut translated = String::new();
    for token in compile(r"(?s)\$([0-9]+)|\$\{(\w+)\}|\\?(.)")?.captures_iter(java) {
        let part = |index| token.get(index).map(|it| it.as_str());
        translated += &match (part(1), part(2), part(3)) {
            // The longest number that is a group. Kafka takes any other reference literally.
            (Some(digits), ..) => {
                match (1..=digits.len()).map(|end| &digits[..end]).rfind(is_group) {
                    Some(group) => format!("${{{group}}}{}", &digits[group.len()..]),
                    None => format!("$${digits}"),
                }
            }
            (_, Some(name), _) if pattern.capture_names().any(|it| it == Some(name)) => {
                token[0].to_owned()
            }
            (.., Some(literal)) if &token[0] != "$" => literal.replace('$', "$$"),
            _ => return Err(format!("'{}' in '{java}' names no group", &token[0])),
        };
    }
    Ok(translated)
}

/// Java's `replaceAll`. Unlike `Regex::replace_all`, it also replaces an empty match that follows
/// another match.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let (mut replaced, mut copied, mut from) = (String::new(), 0, 0);
    while from <= text.len()
        && let Some(groups) = pattern.captures_at(text, from)
        && let Some(found) = groups.get(0)
    {
        replaced.push_str(&text[copied..found.start()]);
        groups.expand(replacement, &mut replaced);
        (copied, from) = (found.end(), found.end());
        if found.is_empty() {
            from += text[from..].chars().next().map_or(1, char::len_utf8);
        }
    }
    replaced + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are those that `SslPrincipalMapper` of Kafka 4.4 returns.
    #[test]
    fn rules_map_as_in_kafka() {
        let subject = "CN=Al,OU=a/b";
        for (rules, user) in [
            ("DEFAULT,RULE:^.*$/x/", Some(subject)),
            ("RULE:^CN=(.*?),OU=(.*?)$/$1@$2/L", Some("al@a/b")),
            ("RULE:CN=(.*?),.*/$1x/U , DEFAULT", Some("ALX")),
            ("RULE:CN=(.*?)/$1/", Some("Al,OU=a/b")),
            ("RULE:.*/x/", Some("xx")),
            ("RULE:CN=(.*),.*/$2/", Some("$2")),
            ("RULE:CN=(.*),.*/$12/", Some("Al2")),
            (r"RULE:CN=(?<n>.*),.*/${n}\/\$/", Some("Al/$")),
            (r"RULE:^.*OU=a\/b$/$0/", Some(subject)),
            ("RULE:^CN=(x)?(Al).*$/$1$2/", Some("Al")),
            ("RULE:x/y/,,DEFAULT", Some(subject)),
            ("RULE:x/y/\nDEFAULT", Some(subject)),
            ("RULE:CN=Al/x/", None),
            ("RULE:^.*$//", None),
        ] {
            let mapping: PrincipalMapping = rules.parse().unwrap();
            assert_eq!(mapping.user(subject).as_deref(), user, "{rules}");
        }
    }

    #[test]
    fn patterns_match_as_in_java() {
        for (pattern, matched, unmatched) in [
            (r"\w+", "Jo_1", "Jörg"),
            (r"[\d.]+", "1.2", "١"),
            (r"\W", "ö", "o"),
            (r"\p{Alnum}\P{Lower}", "1ö", "öA"),
            (r"\p{L}", "ö", "1"),
            (r"\Qa.b\E.", "a.bc", "axbc"),
            (r"\\w\<", r"\w<", r"\a<"),
        ] {
            let mapping: PrincipalMapping = format!("RULE:^{pattern}$/x/").parse().unwrap();
            assert_eq!(mapping.user(matched).as_deref(), Some("x"), "{pattern}");
            assert_eq!(mapping.user(unmatched), None, "{pattern}");
        }
    }

    #[test]
    fn invalid_rules_are_refused_in_one_line() {
        for rules in "|default|RULE:a/b|RULE:a/b/LU|RULE:a/$/|RULE:a/${n}/|RULE:a)(/b/".split('|') {
            let error = rules.parse::<PrincipalMapping>().expect_err(rules);
            assert_eq!(error.lines().count(), 1, "{error}");
        }
    }
}
