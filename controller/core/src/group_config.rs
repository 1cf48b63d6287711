//! Changes the settings of consumer groups. As in Kafka, they are independent of the group's life.

use ottla_metadata::ConfigResource;
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, AlterGroup};
use ottla_model::config::{DeadLetterAuthor, GroupConfig, Scope};
use ottla_model::error::ApiError;
use ottla_model::limits::CONFIGURED_GROUPS_MAX;

use crate::draft::Draft;
use crate::settings::{Changes, invalid};

pub(crate) fn alter_group(
    draft: &mut Draft,
    mut request: AlterGroup,
) -> Result<AdminReply, ApiError> {
    let (image, group) = (draft.image(), request.group);
    if !(1..=i16::MAX as usize).contains(&group.len()) {
        let message = "a group id must have 1 to 32767 bytes";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("group"));
    }
    let author = request
        .set
        .extract_if(.., |it| it.0 == DeadLetterAuthor::KEY)
        .last();
    let changes = Changes::check(image, Scope::Group, &request.set, &request.unset)?;
    for (name, value) in changes.values() {
        let bounded = GroupConfig::check_bounds(name, value, &image.cluster_overrides());
        bounded.map_err(|message| invalid(name, message))?;
    }
    let before = image.group_overrides(&group);
    let after = changes.applied_to(before.clone());
    let config = GroupConfig::resolve(&after, &image.cluster_overrides());
    config
        .check()
        .map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))?;
    let is_new = before.is_empty() && !after.is_empty();
    if is_new && image.group_configs.len() >= CONFIGURED_GROUPS_MAX {
        let message = format!(
            "{CONFIGURED_GROUPS_MAX} groups have settings already; remove those of unused groups"
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    let resource = ConfigResource::Group(group);
    let mut records = changes.records(&resource, &before);
    let known = before.get(DeadLetterAuthor::KEY).map(|it| (*it).to_owned());
    let author = author.map(|it| it.1).or(known.clone());
    let author = author.filter(|_| config.dead_letter_topic.is_some());
    records.extend((author != known).then(|| ottla_metadata::ConfigChanged {
        resource,
        name: DeadLetterAuthor::KEY.to_owned(),
        value: author,
    }));
    for record in records.into_iter().filter(|_| !request.validate_only) {
        draft.push(record)?;
    }
    Ok(AdminReply::Done)
}

#[cfg(test)]
mod tests {
    use ottla_model::admin::AdminRequest;

    use super::*;
    use crate::fixture::Fixture;

    const SESSION: &str = "consumer.session.timeout.ms";

    fn alter(value: Option<&str>) -> AdminRequest {
        AdminRequest::AlterGroup(AlterGroup {
            group: "g".to_owned(),
            set: Vec::from_iter(value.map(|it| (SESSION.to_owned(), it.to_owned()))),
            unset: Vec::from_iter(value.is_none().then(|| SESSION.to_owned())),
            validate_only: false,
        })
    }

    #[test]
    fn a_group_has_its_own_value_within_the_bounds_or_the_clusters() {
        let mut fixture = Fixture::with_brokers(1);
        let seconds =
            |it: &Fixture, group| it.image().group_config(group).session_timeout.as_secs();
        let refused = fixture.refused(alter(Some("90000")));
        assert!(
            refused
                .message
                .contains("group.consumer.max.session.timeout.ms")
        );
        fixture.set_config("group.consumer.max.session.timeout.ms", "90000");
        fixture.set_config("group.consumer.session.timeout.ms", "50000");
        fixture.must(alter(Some("90000")));
        assert_eq!(
            (seconds(&fixture, "g"), seconds(&fixture, "other")),
            (90, 50)
        );
        fixture.must(alter(None));
        assert_eq!(seconds(&fixture, "g"), 50);
        assert!(fixture.image().group_configs.is_empty());
    }

    #[test]
    fn a_session_must_outlast_a_heartbeat() {
        let mut fixture = Fixture::with_brokers(1);
        fixture.set_config("group.consumer.min.session.timeout.ms", "1");
        assert_eq!(
            fixture.refused(alter(Some("3000"))).code,
            ErrorCode::InvalidConfig
        );
        fixture.must(alter(Some("3001")));
        let name = "group.consumer.heartbeat.interval.ms".to_owned();
        let refused = fixture.refused(AdminRequest::AlterCluster(
            ottla_model::admin::AlterCluster {
                set: vec![(name, "4000".to_owned())],
                unset: Vec::new(),
                validate_only: false,
            },
        ));
        assert!(refused.message.contains("group g"), "{refused}");
    }
}
