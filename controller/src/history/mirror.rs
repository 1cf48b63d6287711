//! The records of mirrors in the history. A setting's name is the subject of a sentence, and its
//! value the rest.

use ottla_metadata::{MetadataImage, MirrorAccessCopied, MirrorChanged, MirrorTopicChanged};
use ottla_model::mirror::{MirrorState, MirroredTopic, PROMOTED_EPOCH};
use ottla_proto::v1::SettingChange;

fn sentence(mirror: &str, rest: String) -> SettingChange {
    SettingChange {
        name: format!("mirror {mirror}"),
        before: None,
        after: Some(rest),
    }
}

pub fn changed(image: &MetadataImage, record: &MirrorChanged) -> SettingChange {
    let before = image.mirror(&record.name).map(|it| &it.definition);
    let rest = match (before, &record.definition) {
        (_, None) => "was deleted".to_owned(),
        (None, Some(after)) => format!("was created for the cluster {}", after.source_cluster),
        (Some(before), Some(after)) if before.is_paused != after.is_paused => {
            format!("was {}", if after.is_paused { "paused" } else { "resumed" })
        }
        (Some(_), Some(after)) => {
            let configs = after.configs.iter();
            let configs: Vec<_> = configs.map(|(a, b)| format!("{a}={b}")).collect();
            format!("was changed to {}", configs.join(" "))
        }
    };
    sentence(&record.name, rest)
}

pub fn topic(image: &MetadataImage, record: &MirrorTopicChanged) -> SettingChange {
    let topic = image.topic(record.topic);
    let name = topic.map_or_else(|| record.topic.to_string(), |it| it.name.to_string());
    let before = topic.and_then(|it| it.mirrored.as_deref());
    let MirroredTopic { state, reason, .. } = &record.mirrored;
    let rest = match (before, state) {
        (None, _) => format!("began to copy {name}"),
        (Some(before), _) if record.mirrored.accepts_loss && !before.accepts_loss => {
            format!("resumed {name}, past what the source has deleted")
        }
        (Some(before), _) if before.state == *state => format!("has caught up with {name}"),
        (_, MirrorState::Mirroring) => format!("resumed {name}"),
        (_, MirrorState::Paused) => format!("paused {name}"),
        (_, MirrorState::Stopped) => format!("stopped {name}: {reason}"),
        (_, MirrorState::Promoting) => format!("began to promote {name}"),
        (_, MirrorState::Promoted | MirrorState::FailedOver) => {
            format!("made {name} writable ({state}), from leader epoch {PROMOTED_EPOCH}")
        }
    };
    sentence(&record.mirrored.mirror, rest)
}

pub fn copied(record: &MirrorAccessCopied) -> SettingChange {
    let rest = format!("followed its source: {}", record.change);
    sentence(&record.mirror, rest)
}
