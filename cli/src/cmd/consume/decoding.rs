//! `ottla consume --decode` and `--where`.

use std::collections::BTreeSet;

use ottla_client::{Client, ConsumedRecord};
use ottla_views::record::RecordView;
use ottla_views::schemas::{Decoder, FieldFilter, Part};
use serde_json::Value;

use super::printer::Format;
use crate::output;

/// The most different warnings.
const WARNINGS_MAX: usize = 20;

pub struct Decoding {
    pub decoder: Decoder,
    filters: Vec<FieldFilter>,
    is_json: bool,
    is_first: bool,
    warned: BTreeSet<String>,
}

impl Decoding {
    pub fn new(client: &Client, filters: Vec<FieldFilter>, is_json: bool) -> Decoding {
        Decoding {
            decoder: Decoder::new(client),
            filters,
            is_json,
            is_first: true,
            warned: BTreeSet::new(),
        }
    }

    /// Appends a record, unless the filters leave it out. What cannot be decoded stays bytes.
    pub fn add(
        &mut self,
        (record, view): (&ConsumedRecord, RecordView<'_>),
        format: &Format,
        text: &mut Vec<u8>,
    ) -> anyhow::Result<bool> {
        let decoded = self.decoder.decode(record);
        for (name, part) in [("key", &decoded.key), ("value", &decoded.value)] {
            if let Some(Part {
                json: Err(reason), ..
            }) = part
                && self.warned.len() < WARNINGS_MAX
                && self.warned.insert(reason.clone())
            {
                let RecordView {
                    topic,
                    partition,
                    offset,
                    ..
                } = view;
                output::note(format_args!(
                    "warning: cannot decode the {name} of {topic}-{partition} at offset {offset}: {reason}"
                ));
            }
        }
        if std::mem::take(&mut self.is_first) {
            for name in self
                .filters
                .iter()
                .filter_map(|it| it.missing_field(view.value, &decoded))
            {
                output::note(format_args!(
                    "warning: the first record has no field {name}"
                ));
            }
        }
        if !self
            .filters
            .iter()
            .all(|it| it.matches(view.value, &decoded))
        {
            return Ok(false);
        }
        if self.is_json {
            let mut object = view.to_json();
            if let (Value::Object(members), Value::Object(more)) =
                (&mut object, serde_json::to_value(&decoded)?)
            {
                members.extend(more);
            }
            serde_json::to_writer(&mut *text, &object)?;
            text.push(b'\n');
            return Ok(true);
        }
        let [key, value] =
            [decoded.key, decoded.value].map(|it| Some(it?.json.ok()?.to_string().into_bytes()));
        let view = RecordView {
            key: key.as_deref().or(view.key),
            value: value.as_deref().or(view.value),
            ..view
        };
        format(&view, text).map(|()| true)
    }
}
