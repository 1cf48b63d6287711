//! The text of a scrape while it is written. Values go to the text directly, because there may be
//! tens of thousands.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};

use super::{Family, Histogram};

/// The metrics of one scrape, by name.
#[derive(Debug, Default)]
pub struct Sheet(BTreeMap<&'static str, Section>);

/// The values of one metric.
#[derive(Debug)]
pub struct Section {
    name: &'static str,
    labels: &'static [&'static str],
    text: String,
}

impl Sheet {
    /// The place for the values of a metric. Several sources may add to one.
    pub fn open(&mut self, family: &Family) -> &mut Section {
        let section = self.0.entry(family.name);
        section.or_insert_with(|| Section {
            name: family.name,
            labels: family.labels,
            text: format!(
                "# HELP {0} {1}\n# TYPE {0} {2}\n",
                family.name,
                family.help,
                family.kind.name()
            ),
        })
    }

    /// The lines of a metric's values, each after the metric's name.
    pub(super) fn samples(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.get(name).into_iter().flat_map(|it| {
            it.text
                .lines()
                .filter_map(|line| line.strip_prefix(it.name))
        })
    }

    pub(super) fn into_text(self) -> String {
        let size = self.0.values().map(|section| section.text.len()).sum();
        let mut text = String::with_capacity(size);
        for section in self.0.values() {
            text.push_str(&section.text);
        }
        text
    }
}

impl Section {
    /// Adds a value. The values of the labels are in the order of the family's.
    pub fn put(&mut self, labels: &[&dyn Display], value: impl Display) {
        debug_assert_eq!(
            labels.len(),
            self.labels.len(),
            "the labels of {}",
            self.name
        );
        self.text.push_str(self.name);
        for (index, (name, value)) in self.labels.iter().zip(labels).enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            self.text.push_str(name);
            self.text.push_str("=\"");
            // Writing to a string cannot fail.
            let _ = write!(Escaped(&mut self.text), "{value}");
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }

    /// Adds a histogram without labels.
    pub fn put_histogram(&mut self, histogram: &Histogram) {
        let (text, name) = (&mut self.text, self.name);
        let mut count = 0;
        for (bound, below) in histogram.buckets() {
            count = below;
            let _ = match bound.is_finite() {
                true => writeln!(text, "{name}_bucket{{le=\"{bound}\"}} {below}"),
                false => writeln!(text, "{name}_bucket{{le=\"+Inf\"}} {below}"),
            };
        }
        let sum = histogram.sum();
        let _ = writeln!(text, "{name}_sum {sum}\n{name}_count {count}");
    }
}

/// Escapes the value of a label.
struct Escaped<'a>(&'a mut String);

impl fmt::Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut rest = text;
        while let Some(at) = rest.find(['\\', '"', '\n']) {
            self.0.push_str(&rest[..at]);
            self.0.push_str(match rest.as_bytes()[at] {
                b'\n' => "\\n",
                b'"' => "\\\"",
                _ => "\\\\",
            });
            rest = &rest[at + 1..];
        }
        self.0.push_str(rest);
        Ok(())
    }
}
