//! Whether all coordinators of the source are available. A broker lists only the groups and
//! transactional ids that it coordinates, so those without a coordinator are missing silently.

use std::collections::BTreeMap;

use ottla_broker_base::Isolation;
use ottla_model::ErrorCode;

use super::{Source, SourceError, SourceTopic, check_code, position};

/// Before Kafka 2.8, a `Metadata` request creates the internal topics that it names.
const CREATES_NOTHING_FROM: i16 = 10;

/// The leaders of internal topics at one moment.
#[derive(Debug, Default)]
pub struct SourceCoordinators {
    topics: BTreeMap<String, SourceTopic>,
    /// Why some are unknown.
    pub unchecked: Option<String>,
}

impl Source {
    /// The leaders of these internal topics, each of which has confirmed that it leads.
    pub async fn coordinators(&self, topics: &[&str]) -> Result<SourceCoordinators, SourceError> {
        let names = topics.iter().map(|it| (*it).to_owned()).collect();
        let mut found = SourceCoordinators::default();
        match self.metadata_from(CREATES_NOTHING_FROM, Some(names)).await {
            Err(SourceError::Unsupported(_)) => {
                found.unchecked = Some("the source is older than Kafka 2.8".to_owned());
            }
            topics => found.topics = topics?,
        }
        let mut denied = Vec::new();
        for (name, topic) in &found.topics {
            match ErrorCode::from_number(topic.error_code) {
                Some(ErrorCode::UnknownTopicOrPartition) => {}
                Some(ErrorCode::TopicAuthorizationFailed) => denied.push(name.as_str()),
                _ => check_code(&format!("Metadata of {name}"), topic.error_code)?,
            }
        }
        if !denied.is_empty() {
            let denied = denied.join(" and ");
            found.unchecked = Some(format!("the mirror's user lacks Describe on {denied}"));
        }
        self.confirm_coordinators(&found).await?;
        Ok(found)
    }

    /// Fails unless they all still lead, in the same leader epochs.
    pub async fn confirm_coordinators(
        &self,
        known: &SourceCoordinators,
    ) -> Result<(), SourceError> {
        let topics = known.topics.iter();
        let partitions: Vec<_> = topics.flat_map(|(name, it)| it.each(name)).collect();
        let ends = self.offsets(&partitions, position::LATEST, Isolation::Uncommitted);
        for (end, at) in ends.await.into_iter().zip(&partitions) {
            if let Err(error) = end {
                return Err(SourceError::Failed(format!(
                    "the coordinator of {}-{} is not available: {error}",
                    at.topic, at.partition
                )));
            }
        }
        Ok(())
    }
}
