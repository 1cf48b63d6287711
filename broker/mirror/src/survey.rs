//! Reads the source's topics, ACLs and quotas, and says what this cluster has to change.

use std::collections::{BTreeMap, BTreeSet};

use ottla_access::{Access, AccessChange, Pattern, PatternKind, Resource, ResourceKind};
use ottla_broker_core::mirror::{follow_settings, some_of};
use ottla_metadata::{MetadataImage, MirrorImage, TopicImage, overrides};
use ottla_model::config::MirrorConfig;
use ottla_model::mirror::FollowedTopic;
use ottla_model::{TimestampMs, TopicName};

use super::Filters;
use crate::source::{Source, SourceError, SourceTopic, code_name};

pub const NONE_SELECTED: &str = "no topic of the source is selected; a pattern is a regular \
    expression for whole names, such as orders.*, and the mirror's user needs Read on the topics";

/// Sentences about topics. Topics with the same one share it.
#[derive(Debug, Default)]
pub struct TopicNotes(BTreeMap<String, Vec<String>>);

impl TopicNotes {
    pub fn add(&mut self, topic: &str, note: impl Into<String>) {
        let topics = self.0.entry(note.into()).or_default();
        topics.push(topic.to_owned());
    }

    pub fn sentences(self) -> Vec<String> {
        let each = self.0.into_iter().map(|(note, topics)| {
            let noun = if topics.len() == 1 { "topic" } else { "topics" };
            format!("{noun} {}: {note}", some_of(topics))
        });
        each.collect()
    }
}

#[derive(Debug, Default)]
pub struct Survey {
    /// All topics of the source.
    pub source: BTreeMap<String, SourceTopic>,
    /// Those that the mirror copies, each with whether this cluster has to change for it.
    pub followed: Vec<(FollowedTopic, bool)>,
    /// Why selected topics are not copied.
    pub problems: TopicNotes,
    pub notes: TopicNotes,
    /// The copied topics that are compacted, and those that are tiered at the source.
    pub compacted: BTreeSet<String>,
    pub tiered: BTreeSet<String>,
}

/// `mirror` is `None` for one that does not exist yet.
pub async fn topics(
    source: &Source,
    (image, now): (&MetadataImage, TimestampMs),
    mirror: Option<&MirrorImage>,
    filters: &Filters,
) -> Result<Survey, SourceError> {
    let mut survey = Survey::default();
    let all = source.metadata(None).await?;
    let mut wanted = Vec::new();
    for (name, topic) in &all {
        let local = image.topic_by_name(name);
        let own = local.filter(|it| mirror.is_some_and(|of| of.topics.contains(&it.id)));
        let is_selected = match own.and_then(TopicImage::read_only) {
            Some(it) => it.state.is_fetching() && it.source_id == topic.id,
            None if mirror.is_some_and(|it| it.released.contains(name)) => false,
            None => !topic.is_internal && filters.topics.matches(name),
        };
        match obstacle(name, topic, local.is_some() && own.is_none()) {
            _ if !is_selected => {}
            Ok(name) => wanted.push((name, topic, own)),
            Err(why) => survey.problems.add(name, format!("not copied: {why}")),
        }
    }
    for (topic, it) in mirror.into_iter().flat_map(|it| image.topics_of(it)) {
        if it.state.is_fetching() && !all.contains_key(topic.name.as_str()) {
            let why = "not copied: the source has deleted it, or the mirror's user lacks Describe";
            survey.problems.add(topic.name.as_str(), why);
        }
    }
    let names: Vec<&str> = wanted.iter().map(|(name, ..)| name.as_str()).collect();
    let mut settings = source.settings(&names).await?;
    for (name, topic, own) in wanted {
        let missing = || Err(SourceError::Failed("DescribeConfigs lacks it".to_owned()));
        let settings = match settings.remove(name.as_str()).unwrap_or_else(missing) {
            Ok(settings) => settings,
            Err(error) => {
                let why = format!("not copied without its settings: {error}");
                survey.problems.add(name.as_str(), why);
                continue;
            }
        };
        let named_if = |key: &str, word: &str| {
            settings
                .iter()
                .any(|it| it.name == key && it.value.contains(word))
                .then(|| name.to_string())
        };
        survey
            .compacted
            .extend(named_if("cleanup.policy", "compact"));
        survey
            .tiered
            .extend(named_if("remote.storage.enable", "true"));
        let known = own.map(|it| overrides(&it.configs)).unwrap_or_default();
        let changes = follow_settings(&settings, &known, &image.cluster_overrides());
        (changes.notes.into_iter()).for_each(|it| survey.notes.add(name.as_str(), it));
        let is_due = own.is_none_or(|it| it.partition_count() < topic.partitions.len())
            || !(changes.set.is_empty() && changes.unset.is_empty());
        let followed = FollowedTopic {
            name,
            source_id: topic.id,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            set: changes.set,
            unset: changes.unset,
            now,
        };
        survey.followed.push((followed, is_due));
    }
    survey.source = all;
    Ok(survey)
}

/// The topic's name, or why it cannot be copied.
fn obstacle(name: &str, topic: &SourceTopic, is_taken: bool) -> Result<TopicName, String> {
    if topic.error_code != 0 {
        return Err(format!("Metadata: {}", code_name(topic.error_code)));
    }
    if !topic.is_readable {
        return Err("the mirror's user lacks Read on it at the source".to_owned());
    }
    if is_taken {
        return Err("this cluster has another topic of that name".to_owned());
    }
    let name = TopicName::new(name).map_err(|error| error.to_string())?;
    name.check_not_reserved().map_err(|it| it.to_string())?;
    Ok(name)
}

/// The source's ACLs and quotas, and what does not carry over. A part that is turned off or cannot
/// be read stays as it was `copied`.
pub async fn access(
    source: &Source,
    config: &MirrorConfig,
    copied: &Access,
) -> (Access, Vec<String>) {
    let (mut access, mut notes) = (Access::default(), Vec::new());
    let mut take = |what: &str, read: Option<Result<Vec<Result<AccessChange, String>>, _>>| {
        match read {
            None => return false,
            Some(Ok(changes)) => changes.into_iter().for_each(|it| match it {
                Ok(change) => access.apply(&change),
                Err(note) => notes.push(note),
            }),
            Some(Err::<_, SourceError>(error)) => {
                notes.push(format!("{what} are not copied: {error}"));
                return false;
            }
        }
        true
    };
    let acls = if config.syncs_acls {
        Some(source.acls().await)
    } else {
        None
    };
    let quotas = if config.syncs_quotas {
        Some(source.quotas().await)
    } else {
        None
    };
    let (has_acls, has_quotas) = (take("ACLs", acls), take("quotas", quotas));
    let fences = access.rules.iter().filter(|it| it.is_write_fence());
    notes.extend(fences.map(|it| format!("the ACL '{it}' is not copied: it stops producers")));
    if !has_acls {
        access.rules = copied.rules.clone();
    }
    if !has_quotas {
        access.quotas = copied.quotas.clone();
    }
    (access, notes)
}

/// Whether an ACL is about writable topics of the mirror, and about no read-only one.
pub fn is_released(image: &MetadataImage, mirror: &MirrorImage, pattern: &Pattern) -> bool {
    let matches = |name: &str| pattern.matches(Resource::topic(name));
    let mut topics = image.topics_of(mirror);
    mirror.released.iter().any(|it| matches(it))
        && !topics.any(|(topic, it)| !it.state.is_writable() && matches(topic.name.as_str()))
}

/// Whether an ACL is about read-only topics of the mirror, and about no other topic.
pub fn is_mirrored(image: &MetadataImage, mirror: &MirrorImage, pattern: &Pattern) -> bool {
    let is_copy = |it: &TopicImage| it.read_only().is_some() && mirror.topics.contains(&it.id);
    match pattern.kind {
        _ if pattern.resource != ResourceKind::Topic => false,
        PatternKind::Literal => image.topic_by_name(&pattern.name).is_some_and(is_copy),
        PatternKind::Prefixed => {
            let matches = |it: &&TopicImage| pattern.matches(Resource::topic(it.name.as_str()));
            let mut topics = image.topics.iter().filter(matches).peekable();
            topics.peek().is_some() && topics.all(is_copy)
        }
    }
}
