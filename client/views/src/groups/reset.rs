//! Plans at which offsets a group is to continue, and moves it there.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, ClientError, v1};
use ottla_model::ErrorCode;
use serde::Serialize;

use super::partitions::{self, At};
use super::share;
use crate::place::places;
use crate::position::Position;
use crate::text::counted;

/// Why a group cannot be reset.
#[derive(Debug, thiserror::Error)]
pub enum ResetError {
    #[error("group {0} has no committed offsets")]
    NothingCommitted(String),
    #[error("{error}; group {group} has members; stop them first")]
    HasMembers { group: String, error: ClientError },
    #[error("{0}")]
    Failed(#[from] ClientError),
}

#[derive(Debug, Serialize)]
pub struct Moved {
    pub topic: String,
    pub partition: i32,
    pub from: Option<i64>,
    pub to: i64,
}

#[derive(Debug, Serialize)]
pub struct Plan {
    pub group: String,
    /// Whether these are the start offsets of a share group.
    pub share: bool,
    pub executed: bool,
    pub offsets: Vec<Moved>,
}

impl Moved {
    /// How many records the group skips; negative for those that it reads again. `None` if it has
    /// not committed an offset yet.
    fn skipped(&self) -> Option<i64> {
        self.from.map(|from| self.to - from)
    }

    /// What that means for the group's records, in words.
    pub fn effect(&self) -> Option<String> {
        match self.skipped()? {
            0 => None,
            skipped @ 1.. => Some(format!("{skipped} skipped")),
            again => Some(format!("{} again", -again)),
        }
    }
}

impl Plan {
    /// What the whole plan means, in words.
    pub fn total(&self) -> String {
        let all = || self.offsets.iter().filter_map(Moved::skipped);
        let skipped: i64 = all().filter(|it| *it > 0).sum();
        let again: i64 = all().filter(|it| *it < 0).map(|it| -it).sum();
        let new = self.offsets.iter().filter(|it| it.from.is_none()).count();
        let parts = [
            (skipped > 0).then(|| format!("{} skipped", counted(skipped, "record"))),
            (again > 0).then(|| format!("{} read again", counted(again, "record"))),
            (new > 0).then(|| format!("{} read for the first time", counted(new, "partition"))),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        match parts.is_empty() {
            true => "nothing skipped or read again".to_owned(),
            false => parts.join(", "),
        }
    }
}

/// Plans to continue at a position of these topics; if there are none, of all that the group has
/// read. A group that does not exist becomes a share group if `is_share`.
pub async fn plan(
    client: &Client,
    group: String,
    mut topics: BTreeSet<String>,
    to: Position,
    mut is_share: bool,
) -> Result<Plan, ResetError> {
    let mut committed = partitions::positions(client, &group).await?;
    if committed.is_empty()
        && let Some(found) = share::find(client, &group).await?
    {
        (committed, is_share) = (share::start_offsets(&found), true);
    }
    if topics.is_empty() {
        topics.extend(committed.keys().map(|(topic, _)| topic.clone()));
    }
    if topics.is_empty() {
        return Err(ResetError::NothingCommitted(group));
    }
    let mut offsets = Vec::new();
    for topic in topics {
        for (partition, place) in places(client, &topic, to).await? {
            let from = committed.get(&(topic.clone(), partition));
            offsets.push(Moved {
                topic: topic.clone(),
                partition,
                from: from.copied(),
                to: place.at.0,
            });
        }
    }
    Ok(Plan {
        group,
        share: is_share,
        executed: false,
        offsets,
    })
}

/// Moves the group as planned.
pub async fn execute(client: &Client, plan: &mut Plan) -> Result<(), ResetError> {
    let new = (plan.offsets.iter()).map(|it| ((it.topic.clone(), it.partition), it.to));
    let moved = set_offsets(client, &plan.group, plan.share, new.collect()).await;
    moved.map_err(|error| match error.code() {
        Some(ErrorCode::UnknownMemberId) => ResetError::HasMembers {
            group: plan.group.clone(),
            error,
        },
        _ => ResetError::Failed(error),
    })?;
    plan.executed = true;
    Ok(())
}

/// Sets the committed offsets of a group without members, or the start offsets of a share group.
pub async fn set_offsets(
    client: &Client,
    group: &str,
    is_share: bool,
    offsets: BTreeMap<At, i64>,
) -> Result<(), ClientError> {
    let (groups, offsets) = (client.groups(), offsets.into_iter());
    if is_share {
        let offsets = offsets.map(|((topic, partition), offset)| (topic, partition, offset));
        return groups.alter_share_offsets(group, offsets.collect()).await;
    }
    let offsets = offsets.map(|((topic, partition), offset)| v1::CommittedOffset {
        topic,
        partition,
        offset,
        ..v1::CommittedOffset::default()
    });
    groups.set_offsets(group, offsets.collect()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_says_what_it_means_for_records() {
        let plan = |moves: &[(Option<i64>, i64)]| Plan {
            group: "g".to_owned(),
            share: false,
            executed: false,
            offsets: (0..)
                .zip(moves)
                .map(|(partition, (from, to))| Moved {
                    topic: "t".to_owned(),
                    partition,
                    from: *from,
                    to: *to,
                })
                .collect(),
        };
        let moves = [
            (Some(5), 9),
            (Some(7), 0),
            (Some(3), 3),
            (Some(1), 0),
            (None, 4),
        ];
        let all = plan(&moves);
        let effects: Vec<_> = all.offsets.iter().map(Moved::effect).collect();
        let said = |text: &str| Some(text.to_owned());
        let expected = [
            said("4 skipped"),
            said("7 again"),
            None,
            said("1 again"),
            None,
        ];
        assert_eq!(effects, expected);
        let total = "4 records skipped, 8 records read again, 1 partition read for the first time";
        assert_eq!(all.total(), total);
        assert_eq!(plan(&moves[2..3]).total(), "nothing skipped or read again");
    }
}
