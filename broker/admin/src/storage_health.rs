//! The problems of tiered storage and backups that health checks show.

use ottla_broker_backup as backup;

use super::Broker;

/// What is wrong with this broker's tiered storage, for people.
pub fn problems(broker: &Broker, names_topics: bool) -> Vec<String> {
    let is_needed = || {
        broker
            .image
            .current()
            .topics
            .iter()
            .any(|it| it.is_uploaded())
    };
    match broker.tiering() {
        Ok(tiering) => tiering
            .problems()
            .into_iter()
            .chain(backup::problems(&broker.backups, names_topics))
            .collect(),
        Err(error) => Vec::from_iter(is_needed().then_some(error.message)),
    }
}
