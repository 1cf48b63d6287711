//! The changes that `kafka-configs --alter` makes. Pure, except for reading a file.

use ottla_java::properties;

use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;

/// Settings to set, and settings to return to their defaults.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub set: Vec<(String, String)>,
    pub unset: Vec<String>,
}

impl Changes {
    pub fn of(given: &Given) -> CommandResult<Changes> {
        let set = match (given.text("add-config"), given.text("add-config-file")) {
            (Some(text), _) => pairs(text)?,
            (None, Some(file)) => properties::read_file(file)?.into_iter().collect(),
            (None, None) => Vec::new(),
        };
        let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if let Some((name, _)) = set.iter().find(|(name, _)| !name.chars().all(allowed)) {
            return Err(CommandError::usage(format_args!(
                "Invalid character found for config key: {name}"
            )));
        }
        let unset = given.texts("delete-config").into_iter();
        let unset = unset.flat_map(|names| names.split(','));
        Ok(Changes {
            set,
            unset: unset.map(|name| name.trim().to_owned()).collect(),
        })
    }
}

/// Parses `a=1,b=[2,3]`: commas in brackets are part of a value.
fn pairs(text: &str) -> CommandResult<Vec<(String, String)>> {
    let mut depth = 0_usize;
    let entries = text.split(|character| {
        match character {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        character == ',' && depth == 0
    });
    let pair = |entry: &str| {
        let (name, value) = entry.split_once('=')?;
        let is_grouped = value.trim_start().starts_with('[');
        let value = value.replace(['[', ']'], "");
        let is_plain = is_grouped || !value.contains('=');
        is_plain.then(|| (name.trim().to_owned(), value.trim().to_owned()))
    };
    entries.map(pair).collect::<Option<_>>().ok_or_else(|| {
        CommandError::usage(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or \
             \"key=[val1,val2]\" to group values which contain commas.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_group_a_value_with_commas() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            pairs("a=1, cleanup.policy=[compact,delete],c=").unwrap(),
            [
                pair("a", "1"),
                pair("cleanup.policy", "compact,delete"),
                pair("c", "")
            ]
        );
        for wrong in ["a", "a=1,b", "a=b=c"] {
            let refused = pairs(wrong).unwrap_err().to_string();
            assert!(refused.contains("\"key=val\""), "{wrong}: {refused}");
        }
    }
}
