//! Copies of the offsets of the source's groups: which of them a coordinator takes, and the result.

use std::collections::BTreeSet;

use ottla_model::mirror::{MirrorState, OffsetSync, PartitionProgress};
use ottla_model::{ErrorCode, Offset};

use super::some_of;

/// Whether a coordinator takes a copied offset of a topic in this mirror state.
///
/// # Errors
/// The topic's promotion was cancelled. Its final copy must fail: another promotion may begin, and
/// the controller then accepts `Promote` from both.
pub fn takes_offset(
    mode: OffsetSync,
    state: Option<MirrorState>,
    is_restoring: bool,
) -> Result<bool, ErrorCode> {
    match mode {
        OffsetSync::Periodic => Ok(state == Some(MirrorState::Mirroring)),
        OffsetSync::Final => match state {
            Some(MirrorState::Promoting) => Ok(true),
            Some(state) if !state.is_writable() => Err(ErrorCode::PolicyViolation),
            _ => Ok(false),
        },
        OffsetSync::Compare => Ok(true),
        OffsetSync::Restore => Ok(is_restoring),
    }
}

/// What became of the groups that have offsets in the copied topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopiedGroups {
    pub groups: BTreeSet<String>,
    pub differing: BTreeSet<String>,
    /// These groups have members in this cluster, and were left alone.
    pub active_here: BTreeSet<String>,
    /// These groups have consumed further in this cluster.
    pub ahead_here: BTreeSet<String>,
    pub active_at_source: BTreeSet<String>,
    /// These groups have yet to read records that are older than the copy.
    pub behind_copy: BTreeSet<String>,
    /// The source lists only the groups that the mirror's user may describe.
    pub may_lack_groups: bool,
    pub errors: Vec<String>,
}

impl CopiedGroups {
    /// A group's offset here; `None` if the copy's end is unknown. With `skips_old`, the source has
    /// older records, and a group among those must not be reset past the whole copy.
    pub fn offset_in_copy(
        &mut self,
        group: &str,
        offset: Offset,
        copy: &PartitionProgress,
        skips_old: bool,
    ) -> Option<Offset> {
        let start = copy.start.filter(|start| offset < *start);
        self.behind_copy.extend(start.map(|_| group.to_owned()));
        Some(start.filter(|_| skips_old).unwrap_or(offset).min(copy.end?))
    }

    /// Names the groups that the copy cannot serve.
    pub fn notes(&self) -> Vec<String> {
        let behind = format!(
            "these groups are behind the start of the copy, and miss the records before it: {}",
            some_of(self.behind_copy.iter().cloned())
        );
        let hidden = "groups that the mirror's user may not describe at the source are not copied; \
                      with Describe on the cluster there, the mirror names them";
        let behind = (!self.behind_copy.is_empty()).then_some(behind);
        behind
            .into_iter()
            .chain(self.may_lack_groups.then(|| hidden.to_owned()))
            .collect()
    }

    /// Names the groups that were left alone, if there are any.
    pub(super) fn active_here_note(&self) -> Option<String> {
        let groups = some_of(self.active_here.iter().cloned());
        let note = format!("offsets are not copied for groups with members here: {groups}");
        (!self.active_here.is_empty()).then_some(note)
    }

    /// What an operator must know after the last copy before a promotion.
    pub(super) fn promotion_warnings(&self) -> Vec<String> {
        let mut warnings = self.notes();
        if !self.ahead_here.is_empty() {
            warnings.push(format!(
                "these groups have consumed here, and keep offsets beyond the source's; reset \
                 those that did so only as a trial: {}",
                some_of(self.ahead_here.iter().cloned())
            ));
        }
        if !self.active_at_source.is_empty() {
            warnings.push(format!(
                "these groups still have members at the source, whose later commits are not \
                 copied: {}",
                some_of(self.active_at_source.iter().cloned())
            ));
        }
        warnings
    }
}
