//! Tables as Kafka's tool prints them: each cell is padded to the width of its column, also the
//! last one of a line. Pure.

/// A column.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    pub name: &'static str,
    /// The least width.
    width: usize,
    /// Whether it is as wide as its longest cell. Longer cells of other columns move the rest of
    /// their line.
    grows: bool,
}

impl Column {
    pub const fn fixed(name: &'static str, width: usize) -> Column {
        Column {
            name,
            width,
            grows: false,
        }
    }

    pub const fn growing(name: &'static str, width: usize) -> Column {
        Column {
            name,
            width,
            grows: true,
        }
    }

    /// Whatever its cells have, without blanks behind them.
    pub const fn last(name: &'static str) -> Column {
        Column::fixed(name, 0)
    }
}

/// The names of the columns and the rows, a line each.
pub fn render(columns: &[Column], rows: &[Vec<String>]) -> String {
    let longest = |index: usize| {
        let cells = rows.iter().filter_map(|row| row.get(index));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths = columns.iter().enumerate().map(|(index, column)| {
        let needed = if column.grows { longest(index) } else { 0 };
        column.width.max(needed)
    });
    let widths: Vec<usize> = widths.collect();
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let cells = cells.zip(widths.iter().copied());
        let cells: Vec<String> = cells
            .map(|(cell, width)| format!("{cell:<width$}"))
            .collect();
        cells.join(" ") + "\n"
    };
    let mut text = line(&mut columns.iter().map(|column| column.name));
    for row in rows {
        text.push_str(&line(&mut row.iter().map(String::as_str)));
    }
    text
}

/// The value, or a dash.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growing_columns_follow_their_cells() {
        let columns = [
            Column::growing("A", 2),
            Column::fixed("B", 2),
            Column::last("C"),
        ];
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let rows = [row(["long", "1", "c"]), row(["a", "long", "c"])];
        let expected = "A    B  C\nlong 1  c\na    long c\n";
        assert_eq!(render(&columns, &rows), expected);
    }
}
