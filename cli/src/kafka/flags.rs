//! Reads command lines as Kafka's tools do: `--name value`, `--name=value`, or the same with one
//! dash. Each tool has a table of its flags. Pure.

use std::fmt::Write as _;
use std::str::FromStr;

use ottla_views::nearest::nearest;

use crate::exit::{CommandError, CommandResult};

/// What may follow a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Takes {
    Nothing,
    /// A value, which the help calls this.
    Value(&'static str),
    /// A value, unless the next word is a flag.
    MaybeValue(&'static str),
    /// Kafka's tool has the flag and this one does not. The text says why, or what to do instead.
    Refused(&'static str),
}

/// A flag of a tool.
#[derive(Debug, Clone, Copy)]
pub struct Flag {
    /// Its name in current versions of Kafka, without dashes.
    name: &'static str,
    /// Its names in earlier versions.
    former: &'static [&'static str],
    takes: Takes,
    repeats: bool,
    help: &'static str,
}

impl Flag {
    const fn new(name: &'static str, takes: Takes, help: &'static str) -> Flag {
        Flag {
            name,
            former: &[],
            takes,
            repeats: false,
            help,
        }
    }

    /// A flag without a value.
    pub const fn switch(name: &'static str, help: &'static str) -> Flag {
        Flag::new(name, Takes::Nothing, help)
    }

    pub const fn value(name: &'static str, what: &'static str, help: &'static str) -> Flag {
        Flag::new(name, Takes::Value(what), help)
    }

    pub const fn maybe_value(name: &'static str, what: &'static str, help: &'static str) -> Flag {
        Flag::new(name, Takes::MaybeValue(what), help)
    }

    pub const fn refused(name: &'static str, why: &'static str) -> Flag {
        Flag::new(name, Takes::Refused(why), "")
    }

    /// Also accepts the names of earlier versions.
    #[must_use]
    pub const fn formerly(self, former: &'static [&'static str]) -> Flag {
        Flag { former, ..self }
    }

    /// May be given several times.
    #[must_use]
    pub const fn repeated(self) -> Flag {
        Flag {
            repeats: true,
            ..self
        }
    }

    pub const fn name(&self) -> &'static str {
        self.name
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.former.iter().copied())
    }

    /// The value that is attached to the flag with an equals sign, or the next word. `typed` is the
    /// name that was used.
    fn value_of(
        &self,
        typed: &str,
        attached: Option<&str>,
        rest: &mut std::slice::Iter<'_, String>,
    ) -> CommandResult<Option<String>> {
        match (self.takes, attached) {
            (Takes::Refused(why), _) => Err(CommandError::usage(format_args!(
                "--{typed} is not supported: {why}"
            ))),
            (Takes::Nothing, None) => Ok(None),
            (Takes::Nothing, Some(_)) => Err(CommandError::usage(format_args!(
                "--{typed} takes no value"
            ))),
            (Takes::Value(_) | Takes::MaybeValue(_), Some(value)) => Ok(Some(value.to_owned())),
            (Takes::Value(_), None) => match rest.next() {
                Some(value) => Ok(Some(value.clone())),
                None => Err(CommandError::usage(format_args!(
                    "Option {typed} requires an argument"
                ))),
            },
            (Takes::MaybeValue(_), None) => {
                let next = rest.as_slice().first();
                let is_value = next.is_some_and(|next| undashed(next).is_none());
                Ok(if is_value { rest.next().cloned() } else { None })
            }
        }
    }
}

/// Flags of every tool.
const COMMON: [Flag; 2] = [
    Flag::switch("help", "Print this text"),
    Flag::switch("version", "Print the version of Ottla"),
];

/// The command line of a tool.
#[derive(Debug)]
pub struct Syntax {
    pub tool: &'static str,
    pub about: &'static str,
    /// The words that may stand beside flags.
    pub commands: &'static [&'static str],
    pub flags: &'static [Flag],
    /// Whether the beginning of a name is enough if no other flag begins like that.
    pub abbreviates: bool,
}

/// The flags that were given.
#[derive(Debug)]
pub struct Given {
    syntax: &'static Syntax,
    flags: Vec<(&'static str, Option<String>)>,
    pub commands: Vec<String>,
}

impl Syntax {
    fn all(&self) -> impl Iterator<Item = &Flag> {
        self.flags.iter().chain(&COMMON)
    }

    /// Reads the arguments after the tool's name.
    ///
    /// # Errors Names the first flag that is unknown, not supported, given twice, or without its
    /// value, or the first word that belongs to none.
    pub fn read(&'static self, arguments: &[String]) -> CommandResult<Given> {
        let mut given = Given {
            syntax: self,
            flags: Vec::new(),
            commands: Vec::new(),
        };
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            let Some(text) = undashed(argument) else {
                if !self.commands.contains(&argument.as_str()) {
                    return Err(refusal(format_args!("'{argument}' belongs to no option")));
                }
                given.commands.push(argument.clone());
                continue;
            };
            let (name, attached) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (text, None),
            };
            let flag = self.find(name)?;
            let value = flag.value_of(name, attached, &mut rest)?;
            if value.is_some() && !flag.repeats && given.has(flag.name) {
                return Err(repeated(name));
            }
            given.flags.push((flag.name, value));
        }
        Ok(given)
    }

    fn find(&self, name: &str) -> CommandResult<&Flag> {
        if let Some(flag) = self.all().find(|flag| flag.names().any(|it| it == name)) {
            return Ok(flag);
        }
        let mut alike = self.all().filter(|flag| flag.name.starts_with(name));
        if let (true, Some(flag), None) = (self.abbreviates, alike.next(), alike.next()) {
            return Ok(flag);
        }
        let error = refusal(format_args!("{name} is not a recognized option"));
        let known = self.all().flat_map(Flag::names);
        Err(match nearest(name, known) {
            Some(meant) => error.advised(format!("did you mean --{meant}?")),
            None => error.advised(format!("{} --help lists the options", self.tool)),
        })
    }

    /// The text of `--help`.
    pub fn help(&self) -> String {
        let mut text = format!("{}: {}\n\n", self.tool, self.about);
        for flag in self.all() {
            let value = match flag.takes {
                Takes::Refused(_) => continue,
                Takes::Nothing => String::new(),
                Takes::Value(what) => format!(" {what}"),
                Takes::MaybeValue(what) => format!(" [{what}]"),
            };
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "  {:<42} {}",
                format!("--{}{value}", flag.name),
                flag.help
            );
        }
        text
    }
}

/// The text after the dashes of a flag. A single dash is not a flag.
fn undashed(argument: &str) -> Option<&str> {
    let text = argument.strip_prefix("--").or(argument.strip_prefix('-'));
    text.filter(|text| !text.is_empty())
}

fn refusal(reason: impl std::fmt::Display) -> CommandError {
    CommandError::usage(reason)
}

fn repeated(name: &str) -> CommandError {
    refusal(format_args!(
        "Found multiple arguments for option {name}, but you asked for only one"
    ))
}

impl Given {
    pub fn tool(&self) -> &'static str {
        self.syntax.tool
    }

    fn values_of(&self, name: &str) -> impl Iterator<Item = Option<&str>> {
        debug_assert!(
            self.syntax.all().any(|flag| flag.name == name),
            "{name} is not in the table"
        );
        let flags = self.flags.iter().filter(move |(given, _)| *given == name);
        flags.map(|(_, value)| value.as_deref())
    }

    pub fn has(&self, name: &str) -> bool {
        self.values_of(name).next().is_some()
    }

    /// The value of a flag.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values_of(name).next().flatten()
    }

    /// The values of a flag that may be repeated.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        self.values_of(name).flatten().collect()
    }

    /// The values of several flags, in the order in which they were given.
    pub fn in_order(&self, names: &[&str]) -> Vec<Option<&str>> {
        let named = self.flags.iter().filter(|(name, _)| names.contains(name));
        named.map(|(_, value)| value.as_deref()).collect()
    }

    /// The value of a flag that takes a number.
    pub fn number<T: FromStr>(&self, name: &str) -> CommandResult<Option<T>> {
        let parse = |text: &str| {
            let error = || format!("Cannot parse argument '{text}' of option {name}");
            text.parse().map_err(|_| refusal(error()))
        };
        self.text(name).map(parse).transpose()
    }

    /// Like [`Given::number`], for a flag that must be given.
    pub fn required_number<T: FromStr>(&self, name: &str) -> CommandResult<T> {
        let text = self.required(name)?;
        text.parse().map_err(|_| {
            refusal(format_args!(
                "Cannot parse argument '{text}' of option {name}"
            ))
        })
    }

    /// The command of a tool that needs exactly one.
    pub fn command(&self) -> CommandResult<&str> {
        match &self.commands[..] {
            [command] => Ok(command),
            _ => Err(refusal(format_args!(
                "name one command: {}",
                self.syntax.commands.join(", ")
            ))),
        }
    }

    /// The value of a flag that must be given.
    pub fn required(&self, name: &str) -> CommandResult<&str> {
        let missing = || refusal(format_args!("Missing required argument \"[{name}]\""));
        self.text(name).ok_or_else(missing)
    }

    /// The value of a flag that may be repeated elsewhere, and must be given once here.
    pub fn only(&self, name: &str) -> CommandResult<&str> {
        match self.texts(name).len() {
            ..=1 => self.required(name),
            _ => Err(repeated(name)),
        }
    }

    /// Refuses the first of `others` that is given together with `name`.
    pub fn excludes(&self, name: &str, others: &[&str]) -> CommandResult {
        match others.iter().find(|other| self.has(other)) {
            Some(other) if self.has(name) => Err(refusal(format_args!(
                "Option \"[{name}]\" can't be used with option \"[{other}]\""
            ))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: Syntax = Syntax {
        tool: "kafka-test",
        about: "tests",
        commands: &["describe"],
        flags: &[
            Flag::value("topic", "NAME", "the topic"),
            Flag::value("partition", "N", "the partition"),
            Flag::value("command-property", "KEY=VALUE", "a setting")
                .formerly(&["consumer-property"])
                .repeated(),
            Flag::maybe_value("compression-codec", "CODEC", "the codec"),
            Flag::switch("list", "list all"),
            Flag::refused("group", "there are no groups yet"),
        ],
        abbreviates: false,
    };
    static SYNTAX: Syntax = PLAIN;

    fn read(line: &str) -> CommandResult<Given> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        SYNTAX.read(&words)
    }

    fn refused(line: &str) -> String {
        read(line).unwrap_err().to_string()
    }

    #[test]
    fn values_follow_a_space_or_an_equals_sign() {
        let given = read("--topic=a=b -partition -1 describe --list").unwrap();
        assert_eq!(given.text("topic"), Some("a=b"));
        assert_eq!(given.number("partition").unwrap(), Some(-1));
        assert!(given.has("list") && !given.has("help"));
        assert_eq!(given.commands, ["describe"]);
    }

    #[test]
    fn an_optional_value_is_not_the_next_flag() {
        let codec = |line: &str| {
            let given = read(line).unwrap();
            assert!(
                given.has("compression-codec") && given.has("list"),
                "{line}"
            );
            given.text("compression-codec").map(str::to_owned)
        };
        assert_eq!(codec("--compression-codec --list"), None);
        assert_eq!(
            codec("--compression-codec lz4 --list").as_deref(),
            Some("lz4")
        );
        assert_eq!(
            codec("--list --compression-codec=lz4").as_deref(),
            Some("lz4")
        );
        assert_eq!(codec("--list --compression-codec"), None);
    }

    #[test]
    fn current_and_former_names_mean_the_same() {
        let given = read("--consumer-property a=1 --command-property b=2").unwrap();
        assert_eq!(given.texts("command-property"), ["a=1", "b=2"]);
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, said) in [
            (
                "--tpoic t",
                "tpoic is not a recognized option; did you mean --topic?",
            ),
            ("--top t", "top is not a recognized option"),
            ("--topic", "Option topic requires an argument"),
            ("--topic a --topic b", "multiple arguments for option topic"),
            ("--list=all", "--list takes no value"),
            ("--topic a b", "'b' belongs to no option"),
            (
                "--group g",
                "--group is not supported: there are no groups yet",
            ),
        ] {
            assert!(refused(line).contains(said), "{line}: {}", refused(line));
        }
        let given = read("--partition x --list").unwrap();
        let number = given.number::<i32>("partition").unwrap_err().to_string();
        assert_eq!(number, "Cannot parse argument 'x' of option partition");
        let missing = given.required("topic").unwrap_err().to_string();
        assert_eq!(missing, "Missing required argument \"[topic]\"");
        let both = given.excludes("list", &["topic", "partition"]).unwrap_err();
        let said = "Option \"[list]\" can't be used with option \"[partition]\"";
        assert_eq!(both.to_string(), said);
    }

    #[test]
    fn names_are_shortened_only_where_kafkas_tool_allows_it() {
        static SHORT: Syntax = Syntax {
            abbreviates: true,
            flags: &[Flag::switch("status", ""), Flag::switch("stop", "")],
            ..PLAIN
        };
        let read = |word: &str| SHORT.read(&[word.to_owned()]);
        assert!(read("--stat").unwrap().has("status"));
        assert!(read("--st").is_err(), "it could be either");
    }

    #[test]
    fn the_help_lists_what_is_supported() {
        let help = SYNTAX.help();
        assert!(help.contains("--topic NAME") && help.contains("--compression-codec [CODEC]"));
        assert!(!help.contains("--group"), "{help}");
    }
}
