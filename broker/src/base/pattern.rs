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
