//! What a restore takes from the image of a restore point, and the requests that bring it into a
//! new cluster (`docs/adr/0038-restore-points.md`).

use std::collections::BTreeMap;

use ottla_access::AccessChange;
use ottla_model::admin::{AdminRequest, AlterCluster, AlterGroup};
use ottla_model::backup::{BackupRequest, Captured, PointId, Restore, RestoredTopic};
use ottla_model::config::{REMOTE_BACKUP, REMOTE_STORAGE, is_tiering_setting};
use ottla_model::mirror::MirroredGroup;
use ottla_model::tier::TierChange;
use ottla_model::{Offset, ProducerId, TimestampMs, TopicId, TopicIdPartition};

use crate::{MetadataImage, TopicImage};

/// More ids than the source gave out after its restore point.
const PRODUCER_ID_MARGIN: i64 = 1 << 32;
/// The most partitions, or changes of access, in one request to the controller.
const CHANGES_PER_REQUEST: usize = 2_000;

/// What the object store has of a topic.
pub struct StoredTopic {
    pub topic: TopicImage,
    pub partitions: Vec<TierChange>,
    /// Why records are missing, for people.
    pub incomplete: Option<String>,
    /// The newest restore point is older than the topic's backup.
    pub awaits_point: bool,
}

impl StoredTopic {
    /// Takes the partitions that a restore point has cut. Others stay at their last upload.
    fn take_cuts(&mut self, cuts: &BTreeMap<TopicIdPartition, TierChange>) {
        if !self.topic.is_uploaded() {
            return;
        }
        for partition in &mut self.partitions {
            let cut = cuts.get(&partition.id);
            *partition = *cut.unwrap_or(partition);
            let why = match partition.upload {
                _ if cut.is_none() => "was offline, had lost objects, or could not upload in time",
                Some((manifest, _)) if manifest.holds_points => {
                    "was still being copied after `ottla topic restore`"
                }
                _ => continue,
            };
            self.incomplete
                .get_or_insert_with(|| format!("partition {} {why}", partition.id.partition));
        }
    }

    /// A topic that was uploaded only for the backup comes back tiered: the disks lack its records.
    pub fn restored_configs(&self) -> BTreeMap<String, String> {
        let mut configs = BTreeMap::from_iter(pairs(&self.topic.configs));
        if self.topic.is_uploaded() && !self.topic.config.is_tiered {
            configs.retain(|name, _| name == REMOTE_BACKUP || !is_tiering_setting(name));
            configs.insert(REMOTE_STORAGE.to_owned(), "true".to_owned());
        }
        configs
    }

    pub fn replication_factor(
        &self,
        here: &MetadataImage,
        factor_max: Option<usize>,
    ) -> Result<usize, String> {
        let factor = self
            .topic
            .iter()
            .map(|(_, it)| it.replica_count())
            .max()
            .unwrap_or(1);
        let (factor, brokers) = (factor.min(factor_max.unwrap_or(factor)), here.brokers.len());
        match factor <= brokers {
            true => Ok(factor),
            false => Err(format!(
                "topic {} needs {factor} brokers, and this cluster has {brokers}; start more, or \
                 use --max-replication-factor",
                self.topic.name
            )),
        }
    }

    /// The partitions of a new topic that reads these objects until it has copied them.
    pub fn partitions_for(&self, id: TopicId) -> Vec<TierChange> {
        let mut partitions = self.partitions.clone();
        for partition in &mut partitions {
            partition.id.topic = id;
            if let Some((manifest, _)) = &mut partition.upload {
                manifest.id.origin.get_or_insert(self.topic.id);
                manifest.holds_points = true;
            }
        }
        partitions
    }
}

/// The topics of a restore point, from its metadata and its cuts.
pub fn topics_of_point(image: &MetadataImage, cuts: &[TierChange]) -> Vec<StoredTopic> {
    let cuts = BTreeMap::from_iter(cuts.iter().map(|it| (it.id, *it)));
    let mut topics = stored_topics(image);
    topics.retain(|it| it.topic.read_only().is_none());
    topics.iter_mut().for_each(|it| it.take_cuts(&cuts));
    topics
}

pub fn stored_topics(image: &MetadataImage) -> Vec<StoredTopic> {
    let stored = image
        .topics
        .iter()
        .filter(|it| !it.name.is_internal())
        .map(|topic| {
            let partitions = topic.iter().map(|(id, partition)| {
                let tier = image.tiers.get(&id);
                TierChange {
                    id,
                    leader_epoch: partition.leader_epoch,
                    start: tier.map_or(Offset::ZERO, |it| it.start),
                    upload: tier.and_then(|it| Some((it.manifest?, it.end))),
                }
            });
            StoredTopic {
                partitions: partitions.collect(),
                topic: topic.clone(),
                incomplete: topic.backup_gap().map(str::to_owned),
                awaits_point: false,
            }
        });
    let mut stored = Vec::from_iter(stored);
    stored.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
    stored
}

/// What a restore brings back.
pub struct RestorePlan {
    pub point: PointId,
    pub source: MetadataImage,
    pub topics: Vec<StoredTopic>,
    pub groups: Vec<MirroredGroup>,
    pub problems: Vec<String>,
    pub notes: Vec<String>,
    /// An earlier call has completed this restore.
    pub was_complete: bool,
}

fn pairs<'a>(
    settings: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Vec<(String, String)> {
    settings
        .into_iter()
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

fn needs_more_brokers(here: &MetadataImage, name: &str, value: &str) -> bool {
    name.ends_with(".replication.factor")
        && value.parse().is_ok_and(|it: usize| it > here.brokers.len())
}

impl RestorePlan {
    /// `image` and `captured` are the point's; `here` is the new cluster.
    pub fn new(
        id: PointId,
        image: MetadataImage,
        captured: Captured,
        here: &MetadataImage,
        now: TimestampMs,
    ) -> RestorePlan {
        let topics = topics_of_point(&image, &captured.partitions);
        let ends = BTreeMap::from_iter(
            topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| (it.id, it.end())),
        );
        let mut groups = captured.groups;
        for MirroredGroup { offsets, .. } in &mut groups {
            offsets.retain(|(id, ..)| ends.contains_key(id));
            offsets
                .iter_mut()
                .for_each(|(id, it, _)| *it = ends[id].min(*it));
        }
        groups.retain(|it| !it.offsets.is_empty());
        let mirrors = image
            .mirrors
            .keys()
            .map(|it| format!("the mirror '{it}' and its read-only topics are not restored"));
        let set = image.cluster_overrides();
        let kept = here
            .configs
            .iter()
            .filter(|(name, value)| set.get(name.as_str()) != Some(&value.as_str()));
        let kept = kept.map(|(name, value)| format!("this cluster keeps its own {name}={value}"));
        let age_ms = now.0.saturating_sub(id.time.0);
        let tiered = topics
            .iter()
            .map(|it| &it.topic)
            .filter(|it| it.is_uploaded());
        let expired = tiered.filter(|it| it.config.retention().ms.is_some_and(|ms| ms < age_ms));
        let expired = expired.map(|it| {
            format!(
                "the point is older than the retention.ms of {}: its records are deleted at once, \
                 unless the brokers have tiered_storage.read_only",
                it.name
            )
        });
        let too_high = set
            .iter()
            .filter(|(name, value)| needs_more_brokers(here, name, value));
        let too_high = too_high
            .map(|(name, value)| format!("{name}={value} is not restored: it needs more brokers"));
        let notes = mirrors.chain(kept).chain(too_high).chain(expired).collect();
        RestorePlan {
            point: id,
            source: image,
            topics,
            groups,
            problems: Vec::new(),
            was_complete: here.backup.restore.is_some_and(|it| it.is_complete),
            notes,
        }
    }

    /// Begins or completes the restore.
    pub fn progress(&self, is_complete: bool) -> AdminRequest {
        AdminRequest::Backup(BackupRequest::Restore(Restore {
            source: self.point,
            first_producer_id: ProducerId(self.source.next_producer_id.0 + PRODUCER_ID_MARGIN),
            is_complete,
        }))
    }

    /// What is set in the new cluster stays, such as its administrator's password. Settings from
    /// the source's configuration files count, too.
    pub fn settings_and_access(&self, here: &MetadataImage) -> Vec<AdminRequest> {
        let (mut set, own) = (self.source.cluster_overrides(), here.cluster_overrides());
        set.retain(|name, value| !here.configs.contains_key(*name) && own.get(name) != Some(value));
        set.retain(|name, value| !needs_more_brokers(here, name, value));
        let set = Vec::from_iter(
            set.into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        let cluster = (!set.is_empty()).then_some(AdminRequest::AlterCluster(AlterCluster {
            set,
            unset: Vec::new(),
            validate_only: false,
        }));
        let groups = self.source.group_configs.iter().map(|(group, configs)| {
            AdminRequest::AlterGroup(AlterGroup {
                group: group.clone(),
                set: pairs(configs),
                unset: Vec::new(),
                validate_only: false,
            })
        });
        let users = BTreeMap::from_iter(here.access.users());
        let is_own = |user: &str| {
            users.get(user).is_some_and(|all| {
                all.iter().any(|(mechanism, it)| {
                    self.source.access.credential(user, *mechanism) != Some(it)
                })
            })
        };
        let mut access = Vec::from_iter(self.source.access.changes());
        access.retain(|it| !matches!(it, AccessChange::SetCredential { user, .. } if is_own(user)));
        let access = access
            .chunks(CHANGES_PER_REQUEST)
            .map(|it| AdminRequest::AlterAccess(it.to_vec()));
        cluster.into_iter().chain(groups).chain(access).collect()
    }

    /// For each topic, its requests in order.
    pub fn topic_requests(
        &self,
        here: &MetadataImage,
        factor_max: Option<usize>,
    ) -> Result<Vec<Vec<AdminRequest>>, String> {
        let requests = self.topics.iter().map(|stored| {
            let StoredTopic {
                topic, partitions, ..
            } = stored;
            let factor = stored.replication_factor(here, factor_max)?;
            let restored = partitions
                .chunks(CHANGES_PER_REQUEST)
                .map(|it| RestoredTopic {
                    id: topic.id,
                    name: topic.name.clone(),
                    configs: Vec::from_iter(stored.restored_configs()),
                    replication_factor: factor,
                    partitions: it.to_vec(),
                });
            Ok(restored
                .map(BackupRequest::RestoreTopic)
                .map(AdminRequest::Backup)
                .collect())
        });
        requests.collect()
    }
}
