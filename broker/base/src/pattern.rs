//! Regular expressions that clients send.

use regex::{Regex, RegexBuilder};

/// The largest compiled regular expression, in bytes.
const REGEX_BYTES_MAX: usize = 1 << 20;

/// Compiles a pattern that must match a whole name.
pub fn whole_match(pattern: &str) -> Result<Regex, String> {
    let whole = RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(REGEX_BYTES_MAX)
        .build();
    whole.map_err(|error| format!("invalid regular expression: {error}"))
}

/// Names that match one of some patterns and none of others. Commas separate patterns.
#[derive(Debug, Clone)]
pub struct Filter {
    include: Regex,
    exclude: Regex,
}

impl Filter {
    pub fn new(include: &str, exclude: &str) -> Result<Filter, String> {
        Ok(Filter {
            include: any_of(include)?,
            exclude: any_of(exclude)?,
        })
    }

    pub fn matches(&self, name: &str) -> bool {
        self.include.is_match(name) && !self.exclude.is_match(name)
    }
}

/// A comma within brackets or braces, as in `a{1,3}`, belongs to its pattern.
fn any_of(list: &str) -> Result<Regex, String> {
    let mut depth = 0_i32;
    let patterns = list.split(|character| {
        depth += i32::from("([{".contains(character)) - i32::from(")]}".contains(character));
        character == ',' && depth <= 0
    });
    let patterns = patterns.map(str::trim).filter(|it| !it.is_empty());
    let patterns: Vec<String> = patterns.map(|it| format!("(?:{it})")).collect();
    match patterns.is_empty() {
        // Matches nothing.
        true => whole_match("[a&&b]"),
        false => whole_match(&patterns.join("|")).map_err(|error| {
            let why = error.rsplit("error: ").next().unwrap_or_default();
            format!("'{list}' is no list of regular expressions ({why}); .* stands for any text")
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_takes_lists_of_patterns_for_whole_names() {
        let filter = Filter::new("orders, a{1,2}-.*", ".*-test").unwrap();
        let names = ["orders", "orders2", "aa-x", "aaa-x", "a-test"];
        let expected = [true, false, true, false, false];
        assert_eq!(names.map(|it| filter.matches(it)), expected);
        assert!(Filter::new(".*", "").unwrap().matches(""));
        let refused = Filter::new("*", "").unwrap_err();
        assert!(
            refused.starts_with("'*' is no list") && !refused.contains("(?:"),
            "{refused}"
        );
    }
}
