//! The sizes that a group may have. A record that does not fit into the log would make the
//! coordinator reload all its groups, so the request that leads to it is refused first.

use bytes::Bytes;
use ottla_model::ErrorCode;
use ottla_model::limits::ORDINARY_BATCH_BYTES_MAX;

use super::record::{MemberValue, Name};
use super::request::{Beat, Commit, Join};

/// The largest record: a classic group, or one member of another. The rest of a batch is for the
/// record's key and for the records before it.
pub const RECORD_BYTES_MAX: usize = ORDINARY_BATCH_BYTES_MAX - (1 << 20);
/// How much of a client's name is part of its member id.
pub const MEMBER_PREFIX_BYTES_MAX: usize = 255;
/// The longest string in Kafka's records.
const NAME_BYTES_MAX: usize = i16::MAX as usize;
/// Each offset is stored with the group's id. This bounds those copies in one commit.
const COMMIT_KEY_BYTES_MAX: usize = 64 << 20;
/// More than the numbers and length prefixes of a member take.
const MEMBER_OVERHEAD_BYTES: usize = 64;
/// More than a length prefix takes.
const LENGTH_BYTES: usize = 6;

pub fn is_group_id(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
}

pub fn fit<'a>(mut names: impl Iterator<Item = &'a Name>) -> bool {
    names.all(|name| name.len() <= NAME_BYTES_MAX)
}

pub fn names_of_join_fit(join: &Join) -> bool {
    let protocols = join.protocols.iter().map(|(name, _)| name);
    fit(protocols
        .chain(&join.instance)
        .chain([&join.member, &join.protocol_type]))
}

pub fn names_of_heartbeat_fit(heartbeat: &Beat) -> bool {
    fit(heartbeat.instance.iter().chain([&heartbeat.member]))
}

pub fn check_commit(commit: &Commit) -> Result<(), ErrorCode> {
    // As in Kafka, old clients may commit for the empty group id.
    if !commit.at.group.is_empty() && !is_group_id(&commit.at.group) {
        return Err(ErrorCode::InvalidGroupId);
    }
    match commit.at.group.len() * commit.offsets.len() > COMMIT_KEY_BYTES_MAX {
        true => Err(ErrorCode::OffsetMetadataTooLarge),
        false => Ok(()),
    }
}

/// At least the bytes that a member with these strings and protocols takes in a record.
pub fn member_bytes<'a>(
    names: impl Iterator<Item = &'a Name>,
    protocols: &[(Name, Bytes)],
) -> usize {
    let protocols = protocols
        .iter()
        .flat_map(|(name, it)| [name.len(), it.len()]);
    let lengths = names.map(|name| name.len()).chain(protocols);
    MEMBER_OVERHEAD_BYTES + lengths.map(|it| it + LENGTH_BYTES).sum::<usize>()
}

impl MemberValue {
    /// At least the bytes that the member takes in a record.
    pub(super) fn bytes(&self, id: &Name) -> usize {
        let optional = [&self.instance, &self.rack, &self.regex, &self.assignor];
        let names = optional
            .into_iter()
            .flatten()
            .chain([id, &self.client, &self.host]);
        let names = names
            .chain(&self.topics)
            .chain(self.matched.iter().flatten());
        member_bytes(names, self.classic.as_ref().map_or(&[], |it| &it.protocols))
    }
}
