//! Counts and lists for sentences and tables.

/// A count with its noun in singular or plural: `1 record`, `2 records`, `3 batches`.
pub fn counted(count: impl TryInto<u64>, thing: &str) -> String {
    // A count that does not fit is plural.
    let count = count.try_into().unwrap_or(u64::MAX);
    let ending = match (count, thing.ends_with("ch")) {
        (1, _) => "",
        (_, true) => "es",
        (_, false) => "s",
    };
    format!("{count} {thing}{ending}")
}

/// Items joined by commas, as in replica lists, or a dash if there are none.
pub fn joined<T: std::fmt::Display>(items: &[T]) -> String {
    if items.is_empty() {
        return "-".to_owned();
    }
    let texts: Vec<String> = items.iter().map(T::to_string).collect();
    texts.join(",")
}

/// The value, or a dash if there is none.
pub fn or_dash<T: std::fmt::Display>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_singular_and_any_other_number_plural() {
        assert_eq!(counted(1u64, "record"), "1 record");
        assert_eq!(counted(0usize, "partition"), "0 partitions");
        assert_eq!(counted(1i32, "batch"), "1 batch");
        assert_eq!(counted(2u64, "batch"), "2 batches");
    }

    #[test]
    fn missing_values_are_shown_as_a_dash() {
        assert_eq!(joined::<i32>(&[]), "-");
        assert_eq!(joined(&[1, 2]), "1,2");
        assert_eq!(or_dash::<i32>(None), "-");
    }
}
