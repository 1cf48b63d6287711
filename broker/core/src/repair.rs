//! What a repair does with the offsets at which no source has an intact batch. Pure.
//!
//! Silence is no evidence: records count as lost only when every source has said that it lacks
//! them.

pub mod markers;
pub mod remains;

use std::ops::Range;

use ottla_model::Offset;

/// What a source has said about the wanted offsets, whose first one it lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lack {
    /// The first of them that it has.
    pub next_intact: Option<Offset>,
    /// It is a replica, and has deleted the records below this offset.
    pub deleted_below: Offset,
    /// It leads, and its log diverges from the corrupt one before these offsets.
    pub has_diverged: bool,
}

/// How the repair continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// A source that is silent may have the records.
    Wait,
    /// Nobody needs the records below this offset: they are deleted, or will be truncated.
    SkipTo(Offset),
    LoseTo(Offset),
}

/// `lacks` has the answer of each source, or `None` for a silent one.
pub fn judge(wanted: &Range<Offset>, lacks: &[Option<Lack>]) -> Verdict {
    let answers = || lacks.iter().flatten();
    let intact = answers().filter_map(|lack| lack.next_intact);
    let to = intact.fold(wanted.end, Offset::min);
    let deleted_below = answers().map(|lack| lack.deleted_below).max();
    if answers().any(|lack| lack.has_diverged) {
        Verdict::SkipTo(to)
    } else if lacks.contains(&None) {
        Verdict::Wait
    } else if let Some(start) = deleted_below.filter(|start| *start > wanted.start) {
        Verdict::SkipTo(to.min(start))
    } else {
        Verdict::LoseTo(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: Range<Offset> = Offset(10)..Offset(50);

    fn from(offset: i64) -> Option<Lack> {
        Some(Lack {
            next_intact: Some(Offset(offset)),
            ..Lack::default()
        })
    }

    #[test]
    fn only_the_offsets_that_every_source_lacks_are_lost() {
        let nothing = Some(Lack::default());
        let lacks = [from(30), nothing, from(12)];
        assert_eq!(judge(&WANTED, &lacks), Verdict::LoseTo(Offset(12)));
        assert_eq!(judge(&WANTED, &[nothing]), Verdict::LoseTo(WANTED.end));
    }

    #[test]
    fn nothing_is_lost_while_a_source_is_silent() {
        assert_eq!(judge(&WANTED, &[from(30), None]), Verdict::Wait);
    }

    #[test]
    fn deleted_records_are_no_loss() {
        let deleted = Some(Lack {
            deleted_below: Offset(20),
            ..Lack::default()
        });
        let lacks = [deleted, from(30)];
        assert_eq!(judge(&WANTED, &lacks), Verdict::SkipTo(Offset(20)));
        assert_eq!(judge(&WANTED, &[deleted, None]), Verdict::Wait);
    }

    #[test]
    fn records_that_the_leader_will_truncate_are_not_waited_for() {
        let diverged = Some(Lack {
            has_diverged: true,
            ..Lack::default()
        });
        let lacks = [diverged, None, from(30)];
        assert_eq!(judge(&WANTED, &lacks), Verdict::SkipTo(Offset(30)));
    }
}
