//! Counts, ages, lists, tables and errors as text.

use std::error::Error;
use std::time::Duration;

use comfy_table::{ContentArrangement, presets};
use ottla_model::units::show_duration;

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

/// A duration for people: in whole seconds if it is longer than one.
pub fn age(millis: i64) -> String {
    let millis = u64::try_from(millis).unwrap_or(0);
    show_duration(match millis {
        ..1_000 => Duration::from_millis(millis),
        _ => Duration::from_secs(millis / 1_000),
    })
}

/// An error and its causes on one line. A cause that its parent already quotes is omitted.
pub fn error_line(error: &dyn Error) -> String {
    let mut said = String::new();
    for cause in std::iter::successors(Some(error), |&it| it.source()) {
        let text = cause.to_string().replace('\n', " ");
        if said.contains(&text) {
            continue;
        }
        if !said.is_empty() {
            said.push_str(": ");
        }
        said.push_str(&text);
    }
    said
}

/// A table under construction.
#[derive(Debug)]
pub struct Table {
    table: comfy_table::Table,
}

impl Table {
    /// A table with these column names.
    pub fn new<'a>(columns: impl IntoIterator<Item = &'a str>) -> Table {
        let mut table = comfy_table::Table::new();
        table
            .load_style(presets::NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled)
            .set_header(columns);
        Table { table }
    }

    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.table.add_row(cells);
    }

    /// The table as lines without trailing spaces.
    pub fn render(mut self) -> String {
        for column in self.table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        let mut text = String::new();
        for line in self.table.lines() {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// The partition of a range, and its first and last offset.
pub fn offset_range(range: &ottla_proto::v1::OffsetRangeView) -> (String, String) {
    let partition = range.partition.as_ref().map_or_else(
        || "a hidden partition".to_owned(),
        |named| format!("{}-{}", named.topic, named.partition),
    );
    let from = range.from_offset;
    let offsets = match range.to_offset {
        Some(to) => format!("{from} to {}", to - 1),
        None => format!("from {from}"),
    };
    (partition, offsets)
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
    fn a_table_has_aligned_columns_and_no_trailing_blanks() {
        let mut table = Table::new(["NAME", "PARTITIONS"]);
        table.row(["orders".to_owned(), "3".to_owned()]);
        table.row(["a".to_owned(), "12".to_owned()]);
        assert_eq!(
            table.render(),
            "NAME    PARTITIONS\norders  3\na       12\n"
        );
    }

    #[test]
    fn ages_are_shown_in_whole_seconds() {
        assert_eq!(age(0), "0s");
        assert_eq!(age(250), "250ms");
        assert_eq!(age(3_723_456), "1h2m3s");
    }

    #[test]
    fn missing_values_are_shown_as_a_dash() {
        assert_eq!(joined::<i32>(&[]), "-");
        assert_eq!(joined(&[1, 2]), "1,2");
        assert_eq!(or_dash::<i32>(None), "-");
    }
}
