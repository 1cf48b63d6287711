//! Dispatches an admin request to the file that decides it.

use std::collections::BTreeSet;

use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::error::ApiError;
use ottla_model::{Instant, NodeId};

use crate::best_log::Surveys;
use crate::draft::Draft;
use crate::session::Sessions;
use crate::{
    access, backup, broker_config, cluster_config, draining, drill, election, group_config,
    internal_topic, mirror, reassignment, release, replication_factor, tier, topic, topic_config,
    unregistration,
};

/// Answers [`crate::Request::Admin`]. `gone` are brokers that are about to be fenced.
pub(crate) fn decide(
    draft: &mut Draft,
    sessions: &Sessions,
    surveys: &Surveys,
    now: Instant,
    gone: &BTreeSet<NodeId>,
    random: u128,
    request: AdminRequest,
) -> Result<AdminReply, ApiError> {
    mirror::check_local_change(draft.image(), &request)?;
    backup::check_change(draft.image(), &request)?;
    match request {
        AdminRequest::CreateTopic(it) => {
            topic::create_topic(draft, random, tier::with_default(draft.image(), it))
        }
        AdminRequest::CreateInternalTopic(name) => internal_topic::create(draft, random, &name),
        AdminRequest::AlterTopic(it) => topic_config::alter_topic(draft, gone, &it),
        AdminRequest::AlterCluster(it) => cluster_config::alter_cluster(draft, gone, &it),
        AdminRequest::AlterBroker(it) => broker_config::alter(draft, it),
        AdminRequest::AlterReplicationFactor(it) => {
            replication_factor::alter(draft, gone, random, &it)
        }
        AdminRequest::AlterGroup(it) => group_config::alter_group(draft, it),
        AdminRequest::CreatePartitions(it) => topic::create_partitions(draft, random, it),
        AdminRequest::DeleteTopic(it) => topic::delete_topic(draft, it),
        AdminRequest::UnregisterBroker(it) => {
            unregistration::unregister_broker(draft, sessions, now, gone, &it)
        }
        AdminRequest::DrainBroker(it) => draining::drain(draft, &it),
        AdminRequest::ElectLeaders(it) => election::elect_requested(draft, gone, surveys, it),
        AdminRequest::Reassign(partitions) => reassignment::reassign(draft, gone, &partitions),
        AdminRequest::AlterAccess(changes) => access::alter(draft, random, changes),
        AdminRequest::Drill(it) => drill::decide(draft, gone, it),
        AdminRequest::Mirror(it) => mirror::decide(draft, gone, random, it),
        AdminRequest::Tier(it) => tier::decide(draft, it),
        AdminRequest::Backup(it) => backup::decide(draft, random, it),
        AdminRequest::Upgrade { validate_only } => release::upgrade(draft, validate_only),
    }
}
