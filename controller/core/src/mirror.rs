//! Mirrors: their settings, the topics and ACLs that they copy, and the states of those topics.

use std::collections::BTreeSet;

use ottla_access::AccessChange;
use ottla_metadata::{
    MetadataImage, MirrorAccessCopied, MirrorChanged, MirrorDefinition, MirrorImage,
    MirrorTopicChanged, TopicImage,
};
use ottla_model::admin::{AdminReply, AdminRequest, AlterTopic, CreatePartitions};
use ottla_model::config::{Overrides, Scope, is_mirrored_setting};
use ottla_model::error::ApiError;
use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX;
use ottla_model::mirror::{
    FollowedTopic, MIRRORS_MAX, MirrorChange, MirrorRequest, MirrorState, MirroredTopic, Transition,
};
use ottla_model::{ErrorCode, NodeId, TopicId, TopicName};

use crate::draft::Draft;
use crate::settings::Changes;
use crate::{access, topic, topic_config};

#[cfg(test)]
mod tests;

/// The most bytes of a reason that are kept.
const REASON_BYTES_MAX: usize = 1_024;

fn refuse<T>(message: String) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

/// Answers `AdminRequest::Mirror`.
pub(crate) fn decide(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    random: u128,
    MirrorRequest { name, change }: MirrorRequest,
) -> Result<AdminReply, ApiError> {
    let mirror = draft.image().mirror(&name).cloned();
    match (change, mirror) {
        (
            MirrorChange::Create {
                source_cluster,
                configs,
            },
            _,
        ) => create(draft, name, source_cluster, &configs),
        (MirrorChange::Delete, None) => Ok(()),
        (_, None) => {
            let message = format!("there is no mirror '{name}'");
            Err(ApiError::new(ErrorCode::ResourceNotFound, message).in_field("name"))
        }
        (MirrorChange::Delete, Some(mirror)) => delete(draft, name, &mirror),
        (MirrorChange::Alter { set, unset }, Some(MirrorImage { mut definition, .. })) => {
            let changes = Changes::check(draft.image(), Scope::Mirror, &set, &unset)?;
            definition.configs = owned(changes.applied_to(definition.overrides()));
            define(draft, name, definition)
        }
        (MirrorChange::SetPaused(is_paused), Some(MirrorImage { mut definition, .. })) => {
            definition.is_paused = is_paused;
            define(draft, name, definition)
        }
        (MirrorChange::Follow(topic), Some(mirror)) => {
            follow(draft, gone, random, (&name, &mirror), topic)
        }
        (MirrorChange::CopyAccess(changes), Some(_)) => copy_access(draft, &name, changes),
        (MirrorChange::Transition(steps), Some(_)) => transition(draft, &name, steps),
    }?;
    Ok(AdminReply::Done)
}

fn owned<T: FromIterator<(String, String)>>(overrides: Overrides<'_>) -> T {
    let pairs = overrides.into_iter();
    pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).collect()
}

fn create(
    draft: &mut Draft,
    name: String,
    source_cluster: String,
    configs: &[(String, String)],
) -> Result<(), ApiError> {
    let image = draft.image();
    if TopicName::new(name.as_str()).is_err() {
        let message = "the name of a mirror has 1 to 249 letters, digits, '.', '_' and '-'";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("name"));
    }
    let changes = Changes::check(image, Scope::Mirror, configs, &[])?;
    let definition = MirrorDefinition {
        source_cluster,
        configs: owned(changes.values().collect()),
        is_paused: false,
    };
    match image.mirror(&name) {
        Some(known) if known.definition == definition => Ok(()),
        Some(_) => {
            let message = format!("the mirror '{name}' already exists, with other settings");
            Err(ApiError::new(ErrorCode::DuplicateResource, message).in_field("name"))
        }
        None if image.mirrors.len() >= MIRRORS_MAX => {
            refuse(format!("a cluster has at most {MIRRORS_MAX} mirrors"))
        }
        None => define(draft, name, definition),
    }
}

fn define(draft: &mut Draft, name: String, definition: MirrorDefinition) -> Result<(), ApiError> {
    if draft.image().mirror(&name).map(|it| &it.definition) == Some(&definition) {
        return Ok(());
    }
    let definition = Some(definition);
    draft.push(MirrorChanged { name, definition })
}

fn delete(draft: &mut Draft, name: String, mirror: &MirrorImage) -> Result<(), ApiError> {
    let topics = draft.image().topics_of(mirror);
    let read_only: Vec<_> = topics.filter(|(_, it)| !it.state.is_writable()).collect();
    if let Some((topic, _)) = read_only.first() {
        return refuse(format!(
            "the mirror '{name}' still has read-only topics ({}, such as {}); promote them, fail \
             over, or pause the mirror and delete them",
            read_only.len(),
            topic.name
        ));
    }
    let definition = None;
    draft.push(MirrorChanged { name, definition })
}

fn follow(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    random: u128,
    (name, mirror): (&str, &MirrorImage),
    followed: FollowedTopic,
) -> Result<(), ApiError> {
    if mirror.definition.is_paused || mirror.released.contains(followed.name.as_str()) {
        return Ok(());
    }
    let Some(topic) = draft.image().topic_by_name(followed.name.as_str()) else {
        return create_topic(draft, random, (name, mirror), &followed);
    };
    let Some(mirrored) = topic.read_only().filter(|it| it.mirror == name) else {
        let message = "this cluster has another topic of that name";
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    };
    if !mirrored.state.is_fetching() || mirrored.source_id != followed.source_id {
        return Ok(());
    }
    if usize::try_from(followed.partitions).is_ok_and(|it| it > topic.partition_count()) {
        let request = CreatePartitions {
            name: followed.name.clone(),
            total: followed.partitions,
            assignments: Vec::new(),
            validate_only: false,
            repeated_from: None,
        };
        topic::create_partitions(draft, random, request)?;
    }
    let request = AlterTopic {
        name: followed.name,
        set: followed.set,
        unset: followed.unset,
        validate_only: false,
    };
    topic_config::alter_topic(draft, gone, &request).map(drop)
}

fn create_topic(
    draft: &mut Draft,
    random: u128,
    (name, mirror): (&str, &MirrorImage),
    followed: &FollowedTopic,
) -> Result<(), ApiError> {
    let request = followed.creation(mirror.config.replication_factor);
    let AdminReply::TopicCreated(created) = topic::create_topic(draft, random, request)? else {
        unreachable!("a created topic has this reply");
    };
    let mirrored = MirroredTopic {
        mirror: name.to_owned(),
        source_id: followed.source_id,
        state: MirrorState::Mirroring,
        reason: String::new(),
        synced_at: followed.now,
        has_accepted_loss: false,
        accepts_loss: false,
    };
    let topic = created.topic;
    draft.push(MirrorTopicChanged { topic, mirrored })
}

fn copy_access(draft: &mut Draft, name: &str, changes: Vec<AccessChange>) -> Result<(), ApiError> {
    access::check_count(&changes)?;
    for change in changes {
        let is_secret = matches!(
            change,
            AccessChange::SetCredential { .. } | AccessChange::SetSecret(_)
        );
        if is_secret {
            return refuse("a mirror copies no credentials".to_owned());
        }
        access::check(&draft.image().access, &change).or_else(refuse)?;
        let mirror = name.to_owned();
        draft.push(MirrorAccessCopied { mirror, change })?;
    }
    Ok(())
}

fn transition(
    draft: &mut Draft,
    name: &str,
    steps: Vec<(TopicId, Transition)>,
) -> Result<(), ApiError> {
    let records_per_topic = 1 + usize::from(draft.image().cluster_config().tiers_new_topics);
    let topics_max = METADATA_RECORDS_PER_REQUEST_MAX / records_per_topic;
    if steps.len() > topics_max {
        return refuse(format!("at most {topics_max} topics can change at once"));
    }
    for (id, step) in steps {
        let topic = draft.image().topic(id);
        // A deleted topic must not hold back what a broker records of the other topics.
        let is_from_broker = matches!(
            step,
            Transition::Stop(_) | Transition::Synced(_) | Transition::CancelPromotion
        );
        if topic.is_none() && is_from_broker {
            continue;
        }
        let topic = topic.and_then(|it| Some((it, it.mirrored.as_deref()?)));
        let Some((topic, before)) = topic.filter(|(_, it)| it.mirror == name) else {
            let message = format!("the mirror '{name}' has no topic with the id {id}");
            return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
        };
        if step == Transition::Promote && before.state == MirrorState::Mirroring {
            return refuse(format!(
                "the promotion of topic {} was cancelled, by a resume or by another promotion \
                 that failed; repeat it",
                topic.name
            ));
        }
        let Some(mut mirrored) = after(before, step) else {
            let (topic, state) = (&topic.name, before.state);
            let reason = Some(&before.reason).filter(|it| !it.is_empty());
            let reason = reason.map(|it| format!(": {it}")).unwrap_or_default();
            return refuse(format!("topic {topic} is {state}{reason}"));
        };
        mirrored.has_accepted_loss |= mirrored.accepts_loss;
        if mirrored != *before {
            let (topic, is_writable) = (id, mirrored.state.is_writable());
            draft.push(MirrorTopicChanged { topic, mirrored })?;
            if is_writable {
                crate::tier::apply_default(draft, topic)?;
            }
        }
    }
    Ok(())
}

/// A topic after a step; `None` if its state forbids the step. Steps that brokers take by
/// themselves may be late, and then change nothing.
fn after(before: &MirroredTopic, step: Transition) -> Option<MirroredTopic> {
    use MirrorState::{FailedOver, Mirroring, Paused, Promoted, Promoting, Stopped};
    let in_state = |state| MirroredTopic {
        state,
        reason: String::new(),
        ..before.clone()
    };
    Some(match (step, before.state) {
        (Transition::Pause, Mirroring | Paused) => in_state(Paused),
        (Transition::Resume { accepts_loss }, Mirroring | Paused | Stopped | Promoting) => {
            MirroredTopic {
                accepts_loss: accepts_loss || before.accepts_loss,
                ..in_state(Mirroring)
            }
        }
        (Transition::Stop(mut reason), Mirroring | Promoting) => {
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            MirroredTopic {
                reason,
                accepts_loss: false,
                ..in_state(Stopped)
            }
        }
        (Transition::Synced(at), Mirroring) => MirroredTopic {
            synced_at: at.max(before.synced_at),
            accepts_loss: false,
            ..before.clone()
        },
        (Transition::BeginPromotion, Mirroring | Promoting) => in_state(Promoting),
        (Transition::CancelPromotion, Promoting) => in_state(Mirroring),
        (Transition::Promote, Promoting | Promoted) => in_state(Promoted),
        (Transition::FailOver, Mirroring | Paused | Stopped | Promoting) => in_state(FailedOver),
        (Transition::Pause, Stopped)
        | (
            Transition::Stop(_)
            | Transition::Synced(_)
            | Transition::CancelPromotion
            | Transition::FailOver,
            _,
        ) => before.clone(),
        _ => return None,
    })
}

/// Refuses a client's change of what a read-only topic takes from its source.
pub(crate) fn check_local_change(
    image: &MetadataImage,
    request: &AdminRequest,
) -> Result<(), ApiError> {
    let (name, what) = match request {
        AdminRequest::CreatePartitions(it) => (&it.name, Some("the number of partitions")),
        AdminRequest::AlterTopic(it) => {
            let mut names = it.set.iter().map(|(name, _)| name).chain(&it.unset);
            let followed = names.find(|name| is_mirrored_setting(name));
            (&it.name, followed.map(String::as_str))
        }
        _ => return Ok(()),
    };
    let topic = image.topic_by_name(name.as_str());
    match topic.and_then(TopicImage::read_only).zip(what) {
        None => Ok(()),
        Some((MirroredTopic { mirror, .. }, what)) => refuse(format!(
            "topic {name} is read-only: the mirror '{mirror}' copies {what} from its source; \
             change it there, or promote the topic"
        )),
    }
}
