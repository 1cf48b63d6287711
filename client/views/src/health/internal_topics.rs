//! Warns of internal topics that have not reached their replication factor.

use ottla_model::config::ClusterConfig;
use ottla_proto::v1::{ClusterView, TopicView};

use super::{Finding, FindingKind};

pub(super) fn warnings(view: &ClusterView, config: &ClusterConfig) -> Vec<Finding> {
    let warning = |topic: &TopicView| {
        let target = config.target_replication_factor(&topic.name)?;
        let partitions = topic.partitions.iter();
        let factors = partitions.map(|it| it.replicas.len().saturating_sub(it.adding.len()));
        let low = factors.filter(|factor| *factor < target);
        let (name, lowest) = (&topic.name, low.clone().min()?);
        Some(Finding {
            kind: FindingKind::LowReplicationFactor,
            count: low.count(),
            text: format!(
                "{name} has replication factor {lowest} instead of {target}; replicas are added \
                 as brokers join"
            ),
        })
    };
    view.topics.iter().filter_map(warning).collect()
}
