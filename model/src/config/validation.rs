//! How a topic validates the keys and the values of its records against the schema registry.

use super::TopicConfig;
use super::key::Kind;

pub(super) const STEPS: Kind = Kind::OneOf(&["off", "report", "id", "payload"]);
pub(super) const TOPIC_NAME: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const RECORD_NAME: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
const BOTH_NAMES: &str = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
pub(super) const STRATEGIES: Kind = Kind::OneOf(&[TOPIC_NAME, RECORD_NAME, BOTH_NAMES]);

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum SchemaValidation {
    Off,
    /// Checks as `Payload` does, and refuses nothing.
    Report,
    /// The schema is registered under the subject.
    Id,
    /// The schema also decodes the record.
    Payload,
}

impl SchemaValidation {
    pub(super) fn parse(value: &str) -> SchemaValidation {
        match value {
            "report" => SchemaValidation::Report,
            "id" | "true" => SchemaValidation::Id,
            "payload" => SchemaValidation::Payload,
            _ => SchemaValidation::Off,
        }
    }
}

/// How the subject of a record is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SubjectStrategy {
    Topic,
    Record,
    TopicAndRecord,
}

impl SubjectStrategy {
    pub(super) fn parse(value: &str) -> SubjectStrategy {
        match value {
            RECORD_NAME => SubjectStrategy::Record,
            BOTH_NAMES => SubjectStrategy::TopicAndRecord,
            _ => SubjectStrategy::Topic,
        }
    }

    /// `None` if it takes the name of the record, and there is none.
    pub fn subject(self, topic: &str, is_key: bool, record: Option<&str>) -> Option<String> {
        Some(match self {
            SubjectStrategy::Topic if is_key => format!("{topic}-key"),
            SubjectStrategy::Topic => format!("{topic}-value"),
            SubjectStrategy::Record => record?.to_owned(),
            SubjectStrategy::TopicAndRecord => format!("{topic}-{}", record?),
        })
    }
}

impl TopicConfig {
    /// For keys or for values. Of Ottla's setting and Confluent's, the stricter one holds.
    #[inline]
    pub fn schema_validation(&self, is_key: bool) -> (SchemaValidation, SubjectStrategy) {
        match is_key {
            true => (
                self.key_validation.max(self.confluent_key_validation),
                self.key_strategy,
            ),
            false => (
                self.value_validation.max(self.confluent_value_validation),
                self.value_strategy,
            ),
        }
    }

    pub fn validates_schemas(&self) -> bool {
        let is_on = |is_key| self.schema_validation(is_key).0 != SchemaValidation::Off;
        is_on(true) || is_on(false)
    }
}
