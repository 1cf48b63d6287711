//! Fills a new cluster from a restore point. No record is copied: partitions begin with the point's
//! manifests. Each step can be repeated, and groups are served only after the last.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use ottla_access::{AccessChange, Operation, Resource};
use ottla_broker_core::tier::choose_point;
use ottla_metadata::MetadataImage;
use ottla_model::admin::{AdminRequest, AlterCluster, AlterGroup};
use ottla_model::backup::{BackupRequest, PointId, Restore, RestoredTopic};
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup, OffsetSync};
use ottla_model::{ErrorCode, ProducerId, TimestampMs};
use tokio::time::{Instant, sleep};

use super::{StoredTopic, commit, refusal, stored_topics, tiering};
use crate::base::Caller;
use crate::service::audit::audit;
use crate::service::{Broker, mirrors};
use crate::tier::RestorePoint;

/// More ids than the source gave out after its restore point.
const PRODUCER_ID_MARGIN: i64 = 1 << 32;
/// The most partitions, or changes of access, in one request to the controller.
const CHANGES_PER_REQUEST: usize = 2_000;
const CALLS_AT_ONCE: usize = 32;
const PROBLEMS_MAX: usize = 20;
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

pub struct Request {
    pub from: String,
    pub before: Option<TimestampMs>,
    pub replication_factor_max: Option<usize>,
    pub validate_only: bool,
}

/// What a restore brings back.
pub struct Plan {
    pub point: PointId,
    pub source: MetadataImage,
    pub topics: Vec<StoredTopic>,
    pub groups: Vec<MirroredGroup>,
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

pub async fn restore(
    broker: &Broker,
    caller: &Caller,
    deadline: Instant,
    request: Request,
) -> Result<Plan, ApiError> {
    broker.permit(caller, Operation::Alter, Resource::cluster())?;
    broker.permit(caller, Operation::AlterConfigs, Resource::cluster())?;
    let plan = Box::pin(read(broker, &request))
        .await
        .map_err(|it| refusal(it.message))?;
    let image = broker.image.current();
    let topics = plan.topic_requests(&image, request.replication_factor_max)?;
    if request.validate_only || image.backup.restore.is_some_and(|it| it.is_complete) {
        return Ok(plan);
    }
    let state = |is_complete| {
        AdminRequest::Backup(BackupRequest::Restore(Restore {
            source: plan.point,
            first_producer_id: ProducerId(plan.source.next_producer_id.0 + PRODUCER_ID_MARGIN),
            is_complete,
        }))
    };
    let commit_all = async |requests: Vec<AdminRequest>| {
        for request in requests {
            commit(broker, Some(caller), request).await?;
        }
        Ok::<_, ApiError>(())
    };
    commit_all(vec![state(false)]).await?;
    // No topic exists without its ACLs, or with a shorter retention.
    commit_all(plan.settings_and_access(&broker.image.current())).await?;
    let created = stream::iter(Vec::from_iter(topics.into_iter().map(&commit_all)));
    created.buffered(CALLS_AT_ONCE).try_collect::<()>().await?;
    commit_offsets(broker, &plan.groups, deadline).await?;
    commit_all(vec![state(true)]).await?;
    let change = format!("cluster restored from {}", plan.point);
    audit!(caller, change, "changed");
    Ok(plan)
}

async fn read(broker: &Broker, request: &Request) -> Result<Plan, ApiError> {
    let (tiering, image) = (tiering(broker)?, broker.image.current());
    let choose = |stored| {
        choose_point(
            &stored,
            tiering.bucket.cluster(),
            &request.from,
            request.before,
        )
    };
    let id = match choose(image.backup.restore.iter().map(|it| it.source).collect()) {
        Ok(begun) => begun,
        Err(_) => choose(tiering.list_points(None).await?).map_err(refusal)?,
    };
    image.check_restore(id).map_err(refusal)?;
    let point = tiering.get_point(id).await;
    let point =
        point.map_err(|it| refusal(format!("{}; --before takes an earlier point", it.message)))?;
    let mut plan = Plan::new(point, &image);
    let age_ms = broker.clock.wall().0.saturating_sub(id.time.0);
    let tiered = plan
        .topics
        .iter()
        .map(|it| &it.topic)
        .filter(|it| it.config.is_tiered);
    let expired = tiered.filter(|it| it.config.retention().ms.is_some_and(|ms| ms < age_ms));
    plan.notes.extend(expired.map(|it| {
        format!(
            "the point is older than the retention.ms of {}: its records are deleted at once, \
             unless the brokers have tiered_storage.read_only",
            it.name
        )
    }));
    let partitions = Vec::from_iter(plan.topics.iter().flat_map(|it| it.partitions.clone()));
    let checks =
        stream::iter(partitions).map(|it| async move { (it.id, tiering.check_manifest(it).await) });
    let mut checks = checks.buffered(CALLS_AT_ONCE);
    while plan.problems.len() < PROBLEMS_MAX
        && let Some((id, checked)) = checks.next().await
    {
        if let Some((topic, error)) = plan.source.topic(id.topic).zip(checked.err()) {
            plan.problems.push(format!(
                "{}-{}: {}",
                topic.name, id.partition, error.message
            ));
        }
    }
    Ok(plan)
}

fn pairs<'a>(
    settings: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Vec<(String, String)> {
    settings
        .into_iter()
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

impl Plan {
    fn new(
        RestorePoint {
            id,
            image,
            captured,
        }: RestorePoint,
        here: &MetadataImage,
    ) -> Plan {
        let cuts = BTreeMap::from_iter(captured.partitions.iter().map(|it| (it.id, *it)));
        let (mut topics, mut ends) = (stored_topics(&image), BTreeMap::new());
        topics.retain(|it| it.topic.read_only().is_none());
        for StoredTopic { topic, partitions } in &mut topics {
            for it in partitions {
                *it = *cuts
                    .get(&it.id)
                    .filter(|_| topic.config.is_tiered)
                    .unwrap_or(it);
                ends.insert(it.id, it.end());
            }
        }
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
        let notes = mirrors.chain(kept).collect();
        Plan {
            point: id,
            source: image,
            topics,
            groups,
            problems: Vec::new(),
            notes,
        }
    }

    /// What is set in the new cluster stays, such as its administrator's password. Settings from
    /// the source's configuration files count, too.
    fn settings_and_access(&self, here: &MetadataImage) -> Vec<AdminRequest> {
        let (mut set, own) = (self.source.cluster_overrides(), here.cluster_overrides());
        set.retain(|name, value| !here.configs.contains_key(*name) && own.get(name) != Some(value));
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
    fn topic_requests(
        &self,
        here: &MetadataImage,
        factor_max: Option<usize>,
    ) -> Result<Vec<Vec<AdminRequest>>, ApiError> {
        let brokers = here.brokers.len();
        let requests = self.topics.iter().map(|StoredTopic { topic, partitions }| {
            let factor = topic
                .iter()
                .map(|(_, it)| it.replica_count())
                .max()
                .unwrap_or(1);
            let factor = factor.min(factor_max.unwrap_or(factor));
            if factor > brokers {
                return Err(refusal(format!(
                    "topic {} needs {factor} brokers, and this cluster has {brokers}; start more, \
                     or use --max-replication-factor",
                    topic.name
                )));
            }
            let restored = partitions
                .chunks(CHANGES_PER_REQUEST)
                .map(|it| RestoredTopic {
                    id: topic.id,
                    name: topic.name.clone(),
                    configs: pairs(&topic.configs),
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

async fn commit_offsets(
    broker: &Broker,
    groups: &[MirroredGroup],
    deadline: Instant,
) -> Result<(), ApiError> {
    loop {
        let image = broker.image.current();
        // A coordinator passes over the offsets of topics that it does not know.
        let is_known = groups
            .iter()
            .flat_map(|it| &it.offsets)
            .all(|(id, ..)| image.partition(*id).is_some());
        if !is_known && image.backup.is_restoring() {
            return Err(ApiError::new(
                ErrorCode::RequestTimedOut,
                "this broker's metadata is behind",
            ));
        }
        let outcomes =
            mirrors::groups::commit(broker, (OffsetSync::Restore, image.offset), groups).await?;
        let mut failed = outcomes
            .into_iter()
            .filter(|(_, it)| !matches!(it, GroupOutcome::Synced | GroupOutcome::Ahead));
        match failed.next() {
            None => return Ok(()),
            Some((_, GroupOutcome::Failed(code)))
                if code.is_retriable() && Instant::now() + RETRY_BACKOFF < deadline =>
            {
                sleep(RETRY_BACKOFF).await
            }
            Some((group, GroupOutcome::Failed(code))) => {
                return Err(ApiError::new(
                    code,
                    format!("cannot restore the offsets of group '{group}'"),
                ));
            }
            Some((group, _)) => {
                return Err(refusal(format!(
                    "the group '{group}' has members; stop them, and restore again"
                )));
            }
        }
    }
}
