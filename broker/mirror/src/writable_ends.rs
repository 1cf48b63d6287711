//! Lists the source's end offsets of writable topics, to notice producers that were left behind.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use ottla_broker_base::Isolation;
use ottla_metadata::{MetadataImage, MirrorImage};
use ottla_model::mirror::MirrorState;
use ottla_model::{Offset, TopicIdPartition};
use tokio::time::{Instant, timeout};

use crate::source::{Source, SourceTopic, position};

/// How long a status request waits for the source.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct WritableEnds {
    pub offsets: Vec<(TopicIdPartition, Offset)>,
    /// Why offsets are missing.
    pub note: Option<String>,
}

fn note(error: impl Display) -> String {
    format!("cannot watch the source of writable topics: {error}")
}

/// The end offsets of those writable topics that are in `source_topics`.
pub async fn list(
    source: &Source,
    image: &MetadataImage,
    mirror: &MirrorImage,
    source_topics: &BTreeMap<String, SourceTopic>,
) -> WritableEnds {
    let (mut ids, mut partitions) = (Vec::new(), Vec::new());
    let topics = image.topics_of(mirror);
    for (local, mirrored) in topics.filter(|(_, mirrored)| mirrored.state.is_writable()) {
        let name = local.name.as_str();
        let topic = source_topics
            .get(name)
            .filter(|topic| topic.id == mirrored.source_id);
        for ((id, _), at) in local
            .iter()
            .zip(topic.iter().flat_map(|topic| topic.each(name)))
        {
            ids.push(id);
            partitions.push(at);
        }
    }
    let ends = source.offsets(&partitions, position::LATEST, Isolation::Uncommitted);
    let ends = ends.await;
    WritableEnds {
        note: ends.iter().find_map(|end| end.as_ref().err()).map(note),
        offsets: std::iter::zip(ids, ends)
            .filter_map(|(id, end)| Some((id, end.ok()??)))
            .collect(),
    }
}

/// The current end offsets of promoted topics. A status is the last check before an operator gives
/// up the source, so the offsets of the periodic sync are too old.
pub async fn list_promoted(
    source: &Source,
    image: &MetadataImage,
    mirror: &MirrorImage,
    deadline: Instant,
) -> WritableEnds {
    let names: Vec<_> = image
        .topics_of(mirror)
        .filter(|(_, mirrored)| mirrored.state == MirrorState::Promoted)
        .map(|(topic, _)| topic.name.to_string())
        .collect();
    if names.is_empty() || mirror.definition.is_paused {
        return WritableEnds::default();
    }
    let listing = async {
        let source_topics = source.metadata(Some(names)).await.map_err(note)?;
        Ok::<_, String>(list(source, image, mirror, &source_topics).await)
    };
    let time_left = deadline.saturating_duration_since(Instant::now());
    let listed = timeout(STATUS_TIMEOUT.min(time_left / 2), listing).await;
    let listed = listed.unwrap_or_else(|_| Err(note("the request timed out")));
    listed.unwrap_or_else(|note| WritableEnds {
        offsets: Vec::new(),
        note: Some(note),
    })
}
