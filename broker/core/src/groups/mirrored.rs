//! Takes the offsets that a group has committed at a mirror's source.

use ottla_model::ErrorCode;
use ottla_model::mirror::GroupOutcome;

use super::effects::Effects;
use super::record::Name;
use super::request::{Commit, MemberRef, NewOffset};
use super::{Context, Groups};

impl Groups {
    /// Commits those that differ, unless `only_compares`. An offset that a consumer of this cluster
    /// may have committed is never moved back: it would read its records again.
    pub fn take_mirrored(
        &mut self,
        context: &Context<'_>,
        (group, mut offsets): (&Name, Vec<NewOffset>),
        only_compares: bool,
        effects: &mut Effects,
    ) -> GroupOutcome {
        let had_members = self.groups.contains_key(group);
        let known = self.offsets.of(group);
        // Committed again in time, so that none expires between a switch and its consumer's start.
        let renew_before = context.wall.0 - context.settings.cluster().offsets_retention_ms / 2;
        let mut outcome = GroupOutcome::Synced;
        offsets.retain(|new| {
            let known = known.and_then(|it| it.get(&new.topic)?.get(&new.partition));
            match known {
                None => true,
                // Mirrored offsets have no epoch: the source's mean nothing here.
                Some(known) if had_members || known.leader_epoch >= 0 => {
                    if new.offset < known.offset {
                        outcome = GroupOutcome::Ahead;
                    }
                    new.offset > known.offset
                }
                Some(known) if known.committed_at.0 < renew_before && !only_compares => true,
                Some(known) => (known.offset, &known.metadata) != (new.offset, &new.metadata),
            }
        });
        if offsets.is_empty() {
            return outcome;
        }
        let at = MemberRef {
            group: group.clone(),
            member: Name::default(),
            instance: None,
            generation: -1,
        };
        let commit = Commit { at, offsets };
        match self.check_commit(context, &commit, false) {
            Err(ErrorCode::UnknownMemberId) => return GroupOutcome::HasMembers,
            Err(code) => return GroupOutcome::Failed(code),
            Ok(()) if only_compares => return GroupOutcome::Differs,
            Ok(()) => {}
        }
        let mut results = self.commit(context, &commit, effects).into_iter();
        let failed = results.find_map(Result::err);
        failed.map_or(outcome, GroupOutcome::Failed)
    }
}
