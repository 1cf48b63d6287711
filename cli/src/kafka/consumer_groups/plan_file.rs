//! Offsets as CSV, which `--export` writes and `--from-file` reads: `topic,partition,offset`, with
//! the group before it if the command is not about a single one. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_views::groups::partitions::At;

use crate::exit::{CommandError, CommandResult};

/// Offsets of partitions, by group.
pub type Offsets = BTreeMap<String, BTreeMap<At, i64>>;

/// Longer texts are always quoted, as Kafka's tool does.
const UNQUOTED_MAX: usize = 24;

/// The offsets that a file has.
#[derive(Debug, PartialEq)]
pub struct PlanFile(Offsets);

impl PlanFile {
    /// Parses a file. Lines without a group are about `only`.
    pub fn parse(text: &str, only: Option<&str>) -> CommandResult<PlanFile> {
        let mut offsets = Offsets::new();
        for (index, line) in text.lines().enumerate() {
            if line.trim().is_empty() {
                continue;
            }
            let read = record(line, only).ok_or_else(|| {
                let form = match only {
                    Some(_) => "topic,partition,offset",
                    None => "group,topic,partition,offset",
                };
                let advice = if index == 0 {
                    "; if it is a heading, remove it"
                } else {
                    ""
                };
                CommandError::usage(format_args!(
                    "line {} of the file is not {form}: {line}{advice}",
                    index + 1
                ))
            });
            let (group, at, offset) = read?;
            let earlier = offsets.entry(group).or_default().insert(at, offset);
            if earlier.is_some_and(|earlier| earlier != offset) {
                return Err(CommandError::usage(format_args!(
                    "line {} of the file gives a partition a second offset: {line}",
                    index + 1
                )));
            }
        }
        Ok(PlanFile(offsets))
    }

    /// Refuses a file with rows of a group that is not among those to reset.
    pub fn check_groups(&self, reset: &BTreeSet<String>) -> CommandResult {
        match self.0.keys().find(|group| !reset.contains(*group)) {
            None => Ok(()),
            Some(group) => Err(CommandError::usage(format_args!(
                "the file has offsets of the group {group:?}, which is not selected; add --group \
                 for it, or remove its lines. --all-groups selects only groups that exist"
            ))),
        }
    }

    pub fn offset(&self, group: &str, at: &At) -> Option<i64> {
        self.0.get(group)?.get(at).copied()
    }

    /// The partitions of a group; `None` if the file does not have the group.
    pub fn partitions(&self, group: &str) -> Option<BTreeSet<At>> {
        self.0
            .get(group)
            .map(|offsets| offsets.keys().cloned().collect())
    }
}

fn record(line: &str, only: Option<&str>) -> Option<(String, At, i64)> {
    let fields = fields(line)?;
    let (group, topic, partition, offset) = match &fields[..] {
        [topic, partition, offset] => (only?, topic, partition, offset),
        [group, topic, partition, offset] => (group.as_str(), topic, partition, offset),
        _ => return None,
    };
    let partition = partition
        .trim()
        .parse()
        .ok()
        .filter(|index: &i32| *index >= 0)?;
    let offset = offset.trim().parse().ok()?;
    Some((group.to_owned(), (topic.clone(), partition), offset))
}

/// The fields of a line. Quotes may surround a field, and stand twice in it for one.
fn fields(line: &str) -> Option<Vec<String>> {
    let mut fields = vec![String::new()];
    let mut is_quoted = false;
    let mut rest = line.trim_end().chars().peekable();
    while let Some(character) = rest.next() {
        let field = fields.last_mut()?;
        match character {
            '"' if is_quoted && rest.peek() == Some(&'"') => {
                rest.next();
                field.push('"');
            }
            '"' if is_quoted || field.is_empty() => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(String::new()),
            other => field.push(other),
        }
    }
    (!is_quoted).then_some(fields)
}

fn quoted(text: &str) -> String {
    // Everything up to the comma in the order of characters, such as blanks and quotes.
    let is_plain = text.chars().count() <= UNQUOTED_MAX && text.chars().all(|it| it > ',');
    match is_plain {
        true => text.to_owned(),
        false => format!("\"{}\"", text.replace('"', "\"\"")),
    }
}

/// The offsets as CSV.
pub fn export(offsets: &Offsets, has_groups: bool) -> String {
    let mut text = String::new();
    for (group, offsets) in offsets {
        for ((topic, partition), offset) in offsets {
            if has_groups {
                text += &format!("{},", quoted(group));
            }
            text += &format!("{},{partition},{offset}\n", quoted(topic));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets() -> Offsets {
        let long = "a-topic-with-more-than-24-letters".to_owned();
        let each = BTreeMap::from([(("t".to_owned(), 1), 7), ((long, 0), 3)]);
        Offsets::from([("my \"group\"".to_owned(), each)])
    }

    #[test]
    fn what_is_exported_can_be_read() {
        let text = export(&offsets(), true);
        assert!(text.ends_with("\"my \"\"group\"\"\",t,1,7\n"), "{text}");
        assert_eq!(PlanFile::parse(&text, None).unwrap(), PlanFile(offsets()));
        let alone = export(&offsets(), false);
        assert_eq!(alone, "\"a-topic-with-more-than-24-letters\",0,3\nt,1,7\n");
        let read = PlanFile::parse(&alone, Some("g")).unwrap();
        assert_eq!(read.offset("g", &("t".to_owned(), 1)), Some(7));
        assert_eq!(read.partitions("h"), None);
    }

    #[test]
    fn a_row_of_a_group_that_is_not_reset_is_refused() {
        let file = PlanFile::parse("a,t,0,1\nb,t,0,1\n", None).unwrap();
        let check =
            |groups: &[&str]| file.check_groups(&groups.iter().map(ToString::to_string).collect());
        assert!(check(&["a", "b", "c"]).is_ok());
        let refused = check(&["a"]).unwrap_err().to_string();
        assert!(refused.contains("group \"b\""), "{refused}");
    }

    #[test]
    fn a_wrong_line_is_named() {
        for (text, only, said) in [
            ("t,0,1\nt,x,1\n", Some("g"), "line 2"),
            ("topic,partition,offset\nt,0,1", Some("g"), "heading"),
            ("t,0,1", None, "group,topic,partition,offset"),
            ("\"t,0,1", Some("g"), "line 1"),
            ("t,-1,1", Some("g"), "line 1"),
            ("t,0,1\nt,0,2", Some("g"), "line 2"),
        ] {
            let refused = PlanFile::parse(text, only).unwrap_err().to_string();
            assert!(refused.contains(said), "{refused}");
        }
    }
}
