//! The source's groups, and their committed offsets.

use std::collections::BTreeSet;

use ottla_broker_base::pattern::Filter;
use ottla_kafka::Text;
use ottla_kafka::messages::group_admin::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use ottla_kafka::messages::group_offsets::{
    FetchedTopic, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_model::Offset;

use super::{Source, SourceError, check_code};

const GROUPS_PER_REQUEST: usize = 100;
/// The first version of `OffsetFetch` with several groups.
const BATCHED_FROM: i16 = 8;

#[derive(Debug)]
pub struct SourceGroup {
    pub name: String,
    pub has_members: bool,
    /// Topic, partition, offset and metadata.
    pub offsets: Vec<(Text, i32, Offset, String)>,
}

#[derive(Debug, Default)]
pub struct SourceGroups {
    pub groups: Vec<SourceGroup>,
    /// Why groups are missing.
    pub errors: Vec<String>,
    /// They have no committed offsets to copy.
    pub share_groups: usize,
}

/// Which offsets to read.
pub struct OffsetQuery<'a> {
    pub groups: &'a Filter,
    pub topics: BTreeSet<&'a str>,
    /// Whether an offset in an open transaction is an error.
    pub require_stable: bool,
}

impl Source {
    /// The groups of the brokers that the source last listed, if they have offsets in the topics.
    pub async fn groups(&self, query: &OffsetQuery<'_>) -> SourceGroups {
        let brokers = self.brokers().into_iter();
        let each = brokers.map(async |broker| {
            let mut found = SourceGroups::default();
            let read = self.groups_of(broker, query, &mut found);
            let error = read.await.err();
            found.errors.extend(error.map(|it| it.to_string()));
            found
        });
        let mut all = SourceGroups::default();
        for found in futures::future::join_all(Vec::from_iter(each)).await {
            all.groups.extend(found.groups);
            all.errors.extend(found.errors);
            all.share_groups += found.share_groups;
        }
        all
    }

    async fn groups_of(
        &self,
        broker: i32,
        query: &OffsetQuery<'_>,
        found: &mut SourceGroups,
    ) -> Result<(), SourceError> {
        let request = ListGroupsRequest::default();
        let (response, _): (ListGroupsResponse, _) = self.call(broker, 0..=5, &request).await?;
        check_code("ListGroups", response.error_code)?;
        let mut listed = response.groups;
        listed.retain(|it| query.groups.matches(&it.group_id));
        found.share_groups += listed
            .extract_if(.., |it| it.protocol_type == "share")
            .count();
        let mut rest = &listed[..];
        while let Some(first) = rest.first() {
            let some = &rest[..rest.len().min(GROUPS_PER_REQUEST)];
            let groups = some.iter().map(|it| OffsetFetchGroup {
                group_id: it.group_id.clone(),
                topics: None,
                ..OffsetFetchGroup::default()
            });
            // Earlier versions have only the first group.
            let request = OffsetFetchRequest {
                group_id: first.group_id.clone(),
                topics: None,
                groups: groups.collect(),
                require_stable: query.require_stable,
            };
            let (response, version): (OffsetFetchResponse, _) =
                self.call(broker, 2..=9, &request).await?;
            if version < BATCHED_FROM {
                found.add(query, first, response.error_code, &response.topics);
                rest = &rest[1..];
                continue;
            }
            for group in some {
                match response
                    .groups
                    .iter()
                    .find(|it| it.group_id == group.group_id)
                {
                    Some(it) => found.add(query, group, it.error_code, &it.topics),
                    None => found.add(query, group, -1, &[]),
                }
            }
            rest = &rest[some.len()..];
        }
        Ok(())
    }
}

impl SourceGroups {
    fn add(
        &mut self,
        query: &OffsetQuery<'_>,
        group: &ListedGroup,
        code: i16,
        topics: &[FetchedTopic],
    ) {
        let name = group.group_id.to_string();
        let topics = topics.iter().filter(|it| query.topics.contains(&*it.name));
        let each = || (topics.clone()).flat_map(|it| it.partitions.iter().map(move |at| (it, at)));
        let mut codes = each().map(|(_, it)| it.error_code).chain([code]);
        let code = codes.find(|it| *it != 0).unwrap_or(0);
        if let Err(error) = check_code(&format!("OffsetFetch of group '{name}'"), code) {
            return self.errors.push(error.to_string());
        }
        let offsets = each()
            .filter(|(_, it)| it.committed_offset >= 0)
            .map(|(topic, it)| {
                let metadata = it.metadata.clone().unwrap_or_default().to_string();
                (
                    topic.name.clone(),
                    it.partition_index,
                    Offset(it.committed_offset),
                    metadata,
                )
            });
        let offsets: Vec<_> = offsets.collect();
        if offsets.is_empty() {
            return;
        }
        self.groups.push(SourceGroup {
            name,
            has_members: !matches!(&*group.group_state, "" | "Empty" | "Dead"),
            offsets,
        });
    }
}
