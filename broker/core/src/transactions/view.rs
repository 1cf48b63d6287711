//! Transactions as people see them.

use ottla_model::TimestampMs;

use super::Transactions;
use super::record::{Name, Value};
use super::request::{Description, Filter, Summary};

impl Transactions {
    /// The transactional ids that a filter selects, in order.
    pub fn list(&self, filter: &Filter, wall: TimestampMs) -> Vec<Summary> {
        let selected = self
            .ids
            .iter()
            .filter(|(_, value)| filter.selects(value, wall));
        selected.map(|(id, value)| summary(id, value)).collect()
    }

    pub fn describe(&self, id: &str) -> Option<Description> {
        let (id, value) = self.ids.get_key_value(id)?;
        Some(Description {
            summary: summary(id, value),
            number: value.number,
            version: value.version,
            timeout_ms: value.timeout_ms,
            started: Some(value.started)
                .filter(|at| *at != TimestampMs::NONE && value.state != super::State::Empty),
            updated: value.updated,
            partitions: value.partitions.clone(),
            unmarked: self.markers.of(id).cloned().unwrap_or_default(),
        })
    }
}

fn summary(id: &Name, value: &Value) -> Summary {
    Summary {
        id: id.clone(),
        producer: value.producer,
        state: value.state,
    }
}

impl Filter {
    fn selects(&self, value: &Value, wall: TimestampMs) -> bool {
        // As in Kafka, the start counts also after the end, and an id without a start is old.
        let age = wall.0.saturating_sub(value.started.0);
        let is_long = value.state == super::State::Empty
            || self.longer_than_ms.is_none_or(|limit| age > limit);
        let is_producer = self.producers.is_empty() || self.producers.contains(&value.producer.id);
        is_long && is_producer && (self.states.is_empty() || self.states.contains(&value.state))
    }
}
