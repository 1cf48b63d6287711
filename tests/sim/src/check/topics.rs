//! The topics of a run. A topic that is deleted and created again is another topic.

use std::fmt;

use ottla_kafka::{Id, Text};

use crate::world::dice;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKind {
    /// Keeps every record.
    Plain,
    /// Has a short retention.
    Retained,
    /// DeleteRecords raises its log start.
    Trimmed,
    Compacted,
    /// Is deleted and created again, under the same name.
    Recreated,
}

impl TopicKind {
    pub const ALL: [TopicKind; 5] = [
        TopicKind::Plain,
        TopicKind::Retained,
        TopicKind::Trimmed,
        TopicKind::Compacted,
        TopicKind::Recreated,
    ];

    /// The kinds that are never deleted.
    pub const LASTING: [TopicKind; 4] = [
        TopicKind::Plain,
        TopicKind::Retained,
        TopicKind::Trimmed,
        TopicKind::Compacted,
    ];

    pub fn name(self) -> Text {
        Text::from(format!("{self:?}").to_lowercase())
    }

    pub fn moves_log_start(self) -> bool {
        matches!(self, TopicKind::Retained | TopicKind::Trimmed)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub kind: TopicKind,
    pub topic: [u8; 16],
    pub index: i32,
}

impl Partition {
    pub fn name(self) -> Text {
        self.kind.name()
    }

    pub fn id(self) -> Id {
        Id(self.topic)
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = ottla_model::TopicId::from_bytes(self.topic);
        write!(f, "{}/{id}-{}", self.name(), self.index)
    }
}

#[derive(Debug, Default)]
pub struct Topics {
    /// The partitions of the topics that nobody has asked to delete.
    live: Vec<Partition>,
    ids: Vec<Id>,
    /// Also those of deleted topics.
    pub all: Vec<Partition>,
}

impl Topics {
    /// False if the id is known already.
    pub fn add(&mut self, kind: TopicKind, id: Id, partitions: i32) -> bool {
        if self.ids.contains(&id) {
            return false;
        }
        self.ids.push(id);
        let added = (0..partitions).map(|index| Partition {
            kind,
            topic: id.0,
            index,
        });
        self.all.extend(added.clone());
        self.live.extend(added);
        true
    }

    /// Its deletion is about to be requested.
    pub fn remove(&mut self, id: Id) {
        self.live.retain(|it| it.id() != id);
    }

    pub fn live(&self) -> &[Partition] {
        &self.live
    }

    pub fn is_live(&self, partition: Partition) -> bool {
        self.live.contains(&partition)
    }

    pub fn pick(&self, accepts: impl Fn(TopicKind) -> bool) -> Option<Partition> {
        let accepted: Vec<_> = self.live.iter().filter(|it| accepts(it.kind)).collect();
        (!accepted.is_empty()).then(|| *dice::pick(&accepted))
    }
}
