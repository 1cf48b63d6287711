//! Suggestions for misspelt names. Pure.

use strsim::levenshtein;

/// The known name that is closest to the typed one, if at most a quarter of the characters differ.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = known
        .into_iter()
        .map(|name| (levenshtein(typed, name), name));
    let (distance, name) = near.min_by_key(|(distance, _)| *distance)?;
    (distance <= typed.chars().count().div_ceil(4)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_gets_a_suggestion_and_an_unrelated_word_gets_none() {
        let known = ["retention.ms", "retention.bytes", "segment.ms"];
        assert_eq!(nearest("retension.ms", known), Some("retention.ms"));
        assert_eq!(nearest("retention.byte", known), Some("retention.bytes"));
        assert_eq!(nearest("flush.ms", known), None);
        assert_eq!(nearest("", known), None);
        assert_eq!(
            (levenshtein("kitten", "sitting"), levenshtein("", "ab")),
            (3, 2)
        );
    }
}
