//! The changes of the cluster that clients request: who may make them, and how the audit log
//! describes them.

use futures::future::BoxFuture;
use ottla_access::{Operation, Principal, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::decisions::{Refused, decide};
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::config::{
    CORDONED_LOG_DIRS, Cordoned, DEAD_LETTER_TOPIC, DeadLetterAuthor, FULLY_CORDONED,
};
use ottla_model::drill::{DrillRequest, DrillStep};
use ottla_model::error::ApiError;
use tokio::time::Instant;

use super::access::needs_of_changes;
use super::audit::audit;
use crate::BrokerContext;

/// Has the active controller decide a change, and waits until this broker has applied it.
pub async fn change(
    broker: &BrokerContext,
    caller: &Caller,
    deadline: Instant,
    request: AdminRequest,
) -> Result<AdminReply, Refused> {
    tracing::debug!(%caller, ?request, "a change of the cluster is requested");
    permit_change(broker, caller, &request)?;
    change_permitted(broker, caller, deadline, request).await
}

/// Like [`change`], for a caller whose permissions were checked.
pub fn change_permitted<'a>(
    broker: &'a BrokerContext,
    caller: &'a Caller,
    deadline: Instant,
    mut request: AdminRequest,
) -> BoxFuture<'a, Result<AdminReply, Refused>> {
    Box::pin(async move {
        let name = match &request {
            AdminRequest::DeleteTopic(delete) => Some(&delete.name),
            AdminRequest::CreatePartitions(create) => Some(&create.name),
            AdminRequest::AlterReplicationFactor(alter) => Some(&alter.name),
            _ => None,
        };
        if let Some(name) = name.filter(|name| name.is_internal()) {
            let message = format!("{name} is an internal topic and cannot be changed so");
            return Err(ApiError::new(ErrorCode::InvalidTopic, message)
                .in_field("name")
                .into());
        }
        super::tiered::check_request(broker, &request)?;
        broker
            .confirm_access(caller, deadline, &needs(broker, caller, &request))
            .await?;
        name_dead_letter_author(broker, caller, &mut request);
        check_cordoned_dirs(broker, &mut request)?;
        let admitted = broker.admit_change(caller, &request)?;
        let change = change_in_words(&request);
        let author = author_of(caller, &request);
        let decided = decide(
            &broker.controllers,
            &broker.image,
            deadline,
            author,
            request,
        )
        .await;
        match &decided {
            Err(_) => broker.not_changed(caller, admitted),
            Ok(_) => {
                if let Some(change) = change {
                    audit!(caller, change, "changed");
                }
            }
        }
        decided
    })
}

/// The user whom the metadata history names for a change.
fn author_of<'a>(caller: &'a Caller, request: &AdminRequest) -> Option<&'a Principal> {
    match request {
        // The broker creates internal topics for itself, with settings that no client chooses.
        AdminRequest::CreateInternalTopic(_) => None,
        _ => caller.principal.as_ref(),
    }
}

/// Whoever changes a group's dead-letter settings becomes their author. No client can name another.
fn name_dead_letter_author(broker: &BrokerContext, caller: &Caller, request: &mut AdminRequest) {
    let (AdminRequest::AlterGroup(alter), Some(principal)) = (request, caller.principal.clone())
    else {
        return;
    };
    alter.set.retain(|it| it.0 != DeadLetterAuthor::KEY);
    if alter.set.iter().any(|it| DeadLetterAuthor::follows(&it.0))
        && broker.config.access.enforces_acls()
    {
        let author = DeadLetterAuthor {
            principal,
            address: caller.address,
        };
        alter
            .set
            .push((DeadLetterAuthor::KEY.to_owned(), author.value()));
    }
}

/// Tells the controllers whether a change cordons all log directories of its broker.
fn check_cordoned_dirs(broker: &BrokerContext, request: &mut AdminRequest) -> Result<(), ApiError> {
    let AdminRequest::AlterBroker(alter) = request else {
        return Ok(());
    };
    alter.set.retain(|it| it.0 != FULLY_CORDONED);
    let Some((_, value)) = alter.set.iter().find(|it| it.0 == CORDONED_LOG_DIRS) else {
        return Ok(());
    };
    let dirs = broker.config.described_log_dirs();
    let dirs = Vec::from_iter(dirs.iter().map(|it| it.as_path()));
    let covers = Cordoned(value).covers((alter.broker == broker.config.node_id).then_some(&dirs));
    if covers.map_err(|it| ApiError::new(ErrorCode::InvalidConfig, it))? {
        alter
            .set
            .push((FULLY_CORDONED.to_owned(), true.to_string()));
    }
    Ok(())
}

/// Refuses a caller that may not make a change.
pub fn permit_change(
    broker: &BrokerContext,
    caller: &Caller,
    request: &AdminRequest,
) -> Result<(), ApiError> {
    let mut needs = needs(broker, caller, request).into_iter();
    needs.try_for_each(|(operation, resource)| broker.permit(caller, operation, resource))
}

/// The ACLs that a change needs.
fn needs<'a>(
    broker: &BrokerContext,
    caller: &Caller,
    request: &'a AdminRequest,
) -> Vec<(Operation, Resource<'a>)> {
    let cluster = Resource::cluster();
    let (operation, resource) = match request {
        // Whoever may create topics in the cluster may create each, and whoever may create this one
        // needs no more.
        AdminRequest::CreateTopic(create) => {
            let topic = Resource::topic(create.name.as_str());
            match broker.permits(caller, Operation::Create, cluster) {
                true => (Operation::Create, cluster),
                false => (Operation::Create, topic),
            }
        }
        // The broker needs it for its own records, whoever uses a group first.
        AdminRequest::CreateInternalTopic(_) => return Vec::new(),
        AdminRequest::AlterTopic(alter) => {
            let topic = Resource::topic(alter.name.as_str());
            (Operation::AlterConfigs, topic)
        }
        AdminRequest::CreatePartitions(create) => {
            (Operation::Alter, Resource::topic(create.name.as_str()))
        }
        AdminRequest::DeleteTopic(delete) => {
            (Operation::Delete, Resource::topic(delete.name.as_str()))
        }
        AdminRequest::AlterCluster(_) | AdminRequest::AlterBroker(_) => {
            (Operation::AlterConfigs, cluster)
        }
        AdminRequest::AlterGroup(alter) => {
            let group = Resource::group(&alter.group);
            // Brokers write the dead letters, on behalf of whoever names their topic.
            let named = alter.set.iter().filter(|it| it.0 == DEAD_LETTER_TOPIC);
            let topics = named.map(|it| it.1.trim()).filter(|it| !it.is_empty());
            let writes = topics.map(|it| (Operation::Write, Resource::topic(it)));
            return [(Operation::AlterConfigs, group)]
                .into_iter()
                .chain(writes)
                .collect();
        }
        AdminRequest::UnregisterBroker(_)
        | AdminRequest::DrainBroker(_)
        | AdminRequest::Upgrade { .. }
        | AdminRequest::Drill(_)
        | AdminRequest::Mirror(_)
        | AdminRequest::Tier(_)
        | AdminRequest::Backup(_)
        | AdminRequest::ElectLeaders(_)
        | AdminRequest::AlterReplicationFactor(_)
        | AdminRequest::Reassign(_) => (Operation::Alter, cluster),
        AdminRequest::AlterAccess(changes) => return needs_of_changes(changes),
    };
    vec![(operation, resource)]
}

/// What a request changes. `None` for what is logged elsewhere, or changes nothing that people
/// made.
fn change_in_words(request: &AdminRequest) -> Option<String> {
    let settings = |set: &[(String, String)], unset: &[String]| {
        let set = set.iter().map(|(name, value)| format!("{name}={value}"));
        let unset = unset.iter().map(|name| format!("{name} to its default"));
        set.chain(unset).collect::<Vec<_>>().join(", ")
    };
    match request {
        AdminRequest::CreateTopic(it) if !it.validate_only => {
            Some(format!("topic {} created", it.name))
        }
        AdminRequest::AlterTopic(it) if !it.validate_only => {
            let settings = settings(&it.set, &it.unset);
            Some(format!("topic {}: {settings}", it.name))
        }
        AdminRequest::AlterCluster(it) if !it.validate_only => {
            Some(format!("cluster: {}", settings(&it.set, &it.unset)))
        }
        AdminRequest::AlterBroker(it) if !it.validate_only => Some(format!(
            "broker {}: {}",
            it.broker,
            settings(&it.set, &it.unset)
        )),
        AdminRequest::AlterReplicationFactor(it) => Some(format!(
            "topic {}: replication factor {}",
            it.name, it.replication_factor
        )),
        AdminRequest::AlterGroup(it) if !it.validate_only => Some(format!(
            "group {}: {}",
            it.group,
            settings(&it.set, &it.unset)
        )),
        AdminRequest::CreatePartitions(it) if !it.validate_only => {
            Some(format!("topic {}: {} partitions", it.name, it.total))
        }
        AdminRequest::DeleteTopic(it) => Some(format!("topic {} deleted", it.name)),
        AdminRequest::UnregisterBroker(it) => Some(format!("broker {} unregistered", it.broker)),
        AdminRequest::DrainBroker(it) => Some(match it.drains {
            true => format!("broker {} drained", it.broker),
            false => format!("broker {} no longer drained", it.broker),
        }),
        AdminRequest::Upgrade {
            validate_only: false,
        } => Some("feature level raised".to_owned()),
        AdminRequest::ElectLeaders(it) => Some(match it.unclean {
            true => "leaders elected, unclean if none was in sync".to_owned(),
            false => "preferred leaders elected".to_owned(),
        }),
        AdminRequest::Reassign(it) => Some(format!("{} partitions reassigned", it.len())),
        AdminRequest::Drill(DrillRequest { drill, step }) => match step {
            DrillStep::Begin => Some(format!("drill {drill:x} begun")),
            DrillStep::Inject(fault) => Some(format!("drill {drill:x}: {fault}")),
            DrillStep::End => Some(format!("drill {drill:x} ended")),
            DrillStep::Check(_) | DrillStep::Renew => None,
        },
        _ => None,
    }
}
