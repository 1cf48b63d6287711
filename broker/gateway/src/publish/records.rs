//! The records of a write, without an allocation for each record or header.

use std::ops::Range;

use bytes::Bytes;
use ottla_broker_service::append::PlainRecord;
use ottla_model::TimestampMs;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublishRecords {
    records: Vec<PublishRecord>,
    /// The headers of all records: the place of the name in `header_names`, and the value.
    headers: Vec<(Range<usize>, Option<Bytes>)>,
    header_names: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PublishRecord {
    pub key: Option<Bytes>,
    value: Option<Bytes>,
    /// `None` means now.
    pub timestamp: Option<TimestampMs>,
    headers: Range<usize>,
}

impl PublishRecords {
    pub fn with_capacity(records: usize) -> PublishRecords {
        PublishRecords {
            records: Vec::with_capacity(records),
            ..PublishRecords::default()
        }
    }

    pub fn push(&mut self, key: Option<Bytes>, value: Option<Bytes>, time: Option<TimestampMs>) {
        self.records.push(PublishRecord {
            key,
            value,
            timestamp: time,
            headers: self.headers.len()..self.headers.len(),
        });
    }

    /// Adds a header to the last record.
    pub fn push_header(&mut self, name: &str, value: Option<Bytes>) {
        let start = self.header_names.len();
        self.header_names.push_str(name);
        self.headers.push((start..self.header_names.len(), value));
        if let Some(last) = self.records.last_mut() {
            last.headers.end = self.headers.len();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn get(&self, place: usize) -> &PublishRecord {
        &self.records[place]
    }

    /// Makes `plain` the record at this place, and reuses the memory of its headers.
    pub(super) fn read<'a>(&'a self, place: usize, plain: &mut PlainRecord<'a>) {
        let record = &self.records[place];
        (plain.key, plain.value) = (record.key.as_deref(), record.value.as_deref());
        plain.timestamp = record.timestamp;
        plain.headers.clear();
        for (name, value) in &self.headers[record.headers.clone()] {
            (plain.headers).push((&self.header_names[name.clone()], value.as_deref()));
        }
    }
}
