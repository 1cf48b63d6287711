//! Topics with their partitions and settings.

pub mod effects;
pub mod restore;
pub mod usage;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::v1::{DescribeTopicResponse, DescribedConfig, PartitionView};
use ottla_client::{Admin, ClientError, ListedOffset, OffsetSpec};
use ottla_model::config::{Scope, TopicConfig, shown_value, typed_value};
use ottla_model::{PartitionIndex, TopicId};
use serde::Serialize;

/// The fewest in-sync replicas with which writes are accepted. The value in effect is never more
/// than the number of replicas.
pub const MIN_ISR: &str = "min.insync.replicas";

/// The value of [`MIN_ISR`] in effect for partitions with so many replicas, if it is not the
/// requested one.
pub fn in_effect_instead(asked: &str, replicas: usize) -> Option<usize> {
    let config = TopicConfig::resolve([(MIN_ISR, asked)]);
    let effective = config.min_insync_replicas_for(replicas);
    config
        .min_insync_replicas
        .is_some_and(|asked| asked > effective)
        .then_some(effective)
}

/// The stored value of a topic's setting that a user has typed, perhaps with a unit.
pub fn typed_setting(name: &str, typed: &str) -> Result<String, String> {
    match name {
        effects::CLEANUP_POLICY => Ok(Vec::from_iter(typed.split(',').map(str::trim)).join(",")),
        _ => typed_value(name, typed).map_err(|error| format!("{name}: {error}")),
    }
}

/// The value of a setting for an input field: with a unit, if that text is read as the same value.
pub fn editable_value(name: &str, value: &str) -> String {
    let shown = shown_value(name, value);
    match typed_value(name, &shown).is_ok_and(|it| it == value) {
        true => shown,
        false => value.to_owned(),
    }
}

/// A topic's id as text.
pub fn id_text(bytes: &[u8]) -> Option<String> {
    let id = TopicId::from_slice(bytes)?;
    (id != TopicId::ZERO).then(|| id.to_string())
}

/// A topic as it is shown.
#[derive(Debug, Serialize)]
pub struct Described {
    pub name: String,
    pub topic_id: Option<String>,
    pub internal: bool,
    pub partitions: Vec<DescribedPartition>,
    pub configs: Vec<DescribedSetting>,
}

#[derive(Debug, Serialize)]
pub struct DescribedPartition {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub elr: Vec<i32>,
    /// Replicas that a reassignment adds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub adding: Vec<i32>,
    pub min_insync_replicas: i32,
    /// The log start offset and the high watermark; absent if the leader did not return them.
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
}

#[derive(Debug, Serialize)]
pub struct DescribedSetting {
    pub name: String,
    pub value: String,
    pub is_set: bool,
    /// The value comes from a setting of the cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_inherited: bool,
    /// The value in effect, if it is not `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effective: Option<String>,
    pub documentation: String,
}

impl From<PartitionView> for DescribedPartition {
    fn from(view: PartitionView) -> DescribedPartition {
        DescribedPartition {
            partition: view.partition,
            leader: view.leader_id,
            leader_epoch: view.leader_epoch,
            partition_epoch: view.partition_epoch,
            replicas: view.replicas,
            isr: view.isr,
            elr: view.elr,
            adding: view.adding,
            min_insync_replicas: view.min_insync_replicas,
            start_offset: None,
            end_offset: None,
        }
    }
}

impl From<DescribeTopicResponse> for Described {
    fn from(reply: DescribeTopicResponse) -> Described {
        let topic = reply.topic.unwrap_or_default();
        let partitions = topic.partitions.into_iter().map(DescribedPartition::from);
        let partitions: Vec<DescribedPartition> = partitions.collect();
        let setting = |config: DescribedConfig| DescribedSetting::new(config, &partitions);
        Described {
            topic_id: id_text(&topic.topic_id),
            name: topic.name,
            internal: topic.internal,
            configs: reply.configs.into_iter().map(setting).collect(),
            partitions,
        }
    }
}

impl Described {
    /// Asks the leaders for the offsets of their partitions. Those of silent leaders stay absent.
    pub async fn add_offsets(&mut self, admin: &Admin, limit: Duration) {
        let led = self.partitions.iter().filter(|it| it.leader.is_some());
        let led: Vec<_> = led.map(|it| PartitionIndex(it.partition)).collect();
        if led.is_empty() {
            return;
        }
        let ask = |spec| {
            let asked = led.iter().map(|index| (*index, spec)).collect();
            admin.list_offsets_once(&self.name, asked, limit)
        };
        let (starts, ends) = tokio::join!(ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest));
        let (starts, ends) = (starts.unwrap_or_default(), ends.unwrap_or_default());
        for partition in &mut self.partitions {
            let index = PartitionIndex(partition.partition);
            let of = |all: &Listed| {
                all.get(&index)?
                    .as_ref()
                    .ok()?
                    .offset
                    .map(|offset| offset.0)
            };
            partition.start_offset = of(&starts);
            partition.end_offset = of(&ends);
        }
    }
}

type Listed = BTreeMap<PartitionIndex, Result<ListedOffset, ClientError>>;

impl DescribedSetting {
    fn new(config: DescribedConfig, partitions: &[DescribedPartition]) -> DescribedSetting {
        let key = Scope::Topic.key(&config.name);
        let mut setting = DescribedSetting {
            is_inherited: !config.is_set && key.is_ok_and(|key| key.default != config.value),
            name: config.name,
            value: config.value,
            is_set: config.is_set,
            effective: None,
            documentation: config.documentation,
        };
        if setting.name == MIN_ISR {
            let in_effect = min_isr_in_effect(partitions);
            if setting.is_set || setting.is_inherited {
                let replicas = partitions.iter().map(|p| p.replicas.len()).min();
                let clamped = replicas.and_then(|few| in_effect_instead(&setting.value, few));
                setting.effective = clamped.and(in_effect);
            } else if let Some(in_effect) = in_effect {
                setting.value = in_effect;
            }
        }
        setting
    }

    /// Whether a table for people has it: not one without effect that nobody set.
    pub fn is_listed(&self) -> bool {
        self.is_set
            || !Scope::Topic
                .key(&self.name)
                .is_ok_and(|key| !key.has_effect)
    }

    /// Where the value comes from, and the value in effect if it is another.
    pub fn source(&self) -> String {
        let source = match (self.is_set, self.is_inherited) {
            (true, _) => "topic",
            (false, true) => "cluster",
            (false, false) => "default",
        };
        match &self.effective {
            Some(effective) => {
                format!("{source}; above the replication factor, so {effective} is in effect")
            }
            None => source.to_owned(),
        }
    }
}

/// The smallest number of in-sync replicas with which the partitions accept writes; a range where
/// they differ.
fn min_isr_in_effect(partitions: &[DescribedPartition]) -> Option<String> {
    let all = || partitions.iter().map(|p| p.min_insync_replicas);
    let (least, most) = (all().min()?, all().max()?);
    Some(if least == most {
        least.to_string()
    } else {
        format!("{least} to {most}")
    })
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::TopicView;

    use super::*;

    fn described(value: Option<&str>, partitions: &[(&[i32], i32)]) -> Described {
        let partition = |(replicas, min): &(&[i32], i32)| PartitionView {
            replicas: replicas.to_vec(),
            min_insync_replicas: *min,
            ..PartitionView::default()
        };
        Described::from(DescribeTopicResponse {
            topic: Some(TopicView {
                name: "t".to_owned(),
                partitions: partitions.iter().map(partition).collect(),
                ..TopicView::default()
            }),
            configs: vec![DescribedConfig {
                is_static: false,
                name: MIN_ISR.to_owned(),
                value: value.unwrap_or_default().to_owned(),
                is_set: value.is_some(),
                ..DescribedConfig::default()
            }],
        })
    }

    #[test]
    fn a_default_min_isr_shows_the_number_in_effect() {
        let topic = described(None, &[(&[1, 2, 3], 2)]);
        assert_eq!(topic.configs[0].value, "2");
        assert_eq!(topic.configs[0].source(), "default");
        let mixed = described(None, &[(&[1, 2, 3], 2), (&[1], 1)]);
        assert_eq!(mixed.configs[0].value, "1 to 2");
    }

    #[test]
    fn a_min_isr_above_the_replication_factor_is_marked() {
        let topic = described(Some("3"), &[(&[1, 2], 2)]);
        assert_eq!(topic.configs[0].value, "3");
        assert_eq!(topic.configs[0].effective.as_deref(), Some("2"));
        let text = topic.configs[0].source();
        assert!(
            text.contains("above the replication factor, so 2 is in effect"),
            "{text}"
        );
        let fitting = described(Some("2"), &[(&[1, 2], 2)]);
        assert_eq!(fitting.configs[0].effective, None);
    }
}
