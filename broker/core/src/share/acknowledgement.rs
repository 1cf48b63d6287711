//! What members say about the records that they hold.

use std::ops::Range;

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset};

/// With Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckType {
    /// There is no record at the offset.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    pub kind: AckType,
}

/// The acknowledgements of one partition as Kafka's clients send them: a first and a last offset,
/// with one type for all or one for each. The result is ascending, and neighbours differ.
pub fn checked_ranges<'a>(
    batches: impl IntoIterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, ApiError> {
    use AckType::{Accept, Gap, Reject, Release, Renew};
    let mut all: Vec<Acknowledgement> = Vec::new();
    for (first, last, types) in batches {
        let invalid = |why: &str| {
            let message = format!("the acknowledgement of offsets {first} to {last} {why}");
            ApiError::new(ErrorCode::InvalidRequest, message)
        };
        if first < 0 || first > last || last == i64::MAX {
            return Err(invalid("is no range of offsets"));
        }
        if all.last().is_some_and(|it| first < it.offsets.end.0) {
            return Err(invalid("overlaps or precedes another one"));
        }
        let each = match types.len() as i64 {
            1 => last - first + 1,
            count if count == last - first + 1 => 1,
            _ => return Err(invalid("needs one type, or one for each offset")),
        };
        for (at, number) in (first..).zip(types) {
            let known = [Gap, Accept, Release, Reject, Renew]
                .into_iter()
                .find(|it| *it as i8 == *number);
            let kind = known.ok_or_else(|| invalid("has an unknown type"))?;
            if kind == Renew && !may_renew {
                return Err(invalid("renews a lock, but its request is no renewal"));
            }
            let offsets = Offset(at)..Offset(at + each);
            match all.last_mut() {
                Some(it) if (it.offsets.end, it.kind) == (offsets.start, kind) => {
                    it.offsets.end = offsets.end
                }
                _ => all.push(Acknowledgement { offsets, kind }),
            }
        }
    }
    Ok(all)
}
