use std::time::Duration;

use ottla_model::{Instant, Offset, PartitionIndex};

use super::*;

const FIRST: PartitionIndex = PartitionIndex(0);
const TIMEOUT: Duration = Duration::from_secs(60);

/// A member of a topic with one partition, whose responses have ten records.
struct Member(Membership, Cursors);

impl Member {
    fn new() -> Member {
        Member(
            Membership::new(Start::Latest, 1, 10, TIMEOUT),
            Cursors::new(),
        )
    }

    fn heartbeat(
        &mut self,
        second: u64,
        is_assigned: bool,
        committed: i64,
    ) -> Option<NextHeartbeat> {
        let reply = HeartbeatReply {
            assigned: is_assigned.then_some(FIRST).into_iter().collect(),
            committed: [(FIRST, Offset(committed))].into(),
            ..HeartbeatReply::default()
        };
        self.0
            .on_heartbeat(
                Instant::ZERO + Duration::from_secs(second),
                &reply,
                &mut self.1,
            )
            .ok()
    }

    /// Returns the offset at which the window is full.
    fn fill_window(&mut self, mut next: i64) -> i64 {
        while self.0.wait(Instant::ZERO) != Wait::ForAcknowledgement {
            next += 10;
            self.0.on_delivered(Instant::ZERO, FIRST, Offset(next), 10);
        }
        next
    }
}

#[test]
fn a_revoked_partition_is_released_after_its_acknowledgements_or_the_timeout() {
    for (committed, result) in [
        (100, Some(NextHeartbeat::After(Duration::ZERO))),
        (90, None),
    ] {
        let mut member = Member::new();
        member.heartbeat(0, true, 0);
        member.fill_window(0);
        member.heartbeat(1, false, 50).unwrap();
        assert!(member.1.is_empty() && member.0.owned().contains(&FIRST));
        assert_eq!(member.heartbeat(61, false, committed), result);
    }
}

#[test]
fn the_window_and_the_timeout_follow_the_acknowledgements() {
    let mut member = Member::new();
    assert_eq!(member.heartbeat(0, true, 0), Some(NextHeartbeat::OnChange));
    assert_eq!(member.fill_window(0), 100);
    member.heartbeat(500, true, 100).unwrap();
    assert_eq!(member.fill_window(100), 300);
    member.heartbeat(550, true, 200).unwrap();
    member.heartbeat(609, true, 200).unwrap();
    assert_eq!(member.0.wait(Instant::ZERO), Wait::ForAcknowledgement);
    assert_eq!(member.heartbeat(610, true, 200), None);
}

#[test]
fn a_part_of_a_response_restarts_the_timeout() {
    let mut member = Member::new();
    member.heartbeat(0, true, 0);
    member.0.on_delivered(Instant::ZERO, FIRST, Offset(10), 10);
    for (second, committed) in [(1, 0), (50, 4), (109, 4)] {
        member.heartbeat(second, true, committed).unwrap();
    }
    assert_eq!(member.heartbeat(110, true, 4), None);
}

#[test]
fn progress_over_markers_is_committed_after_the_records_before_them() {
    let mut member = Member::new();
    member.heartbeat(0, true, 0);
    member.0.on_delivered(Instant::ZERO, FIRST, Offset(10), 10);
    member.0.on_passed(FIRST, Offset(11));
    let mut due_at = |second, committed| {
        member.heartbeat(second, true, committed).unwrap();
        (member.0).progress_to_commit(Instant::ZERO + Duration::from_secs(second))
    };
    assert_eq!(due_at(1, 9), []);
    assert_eq!(due_at(2, 10), [(FIRST, Offset(11))]);
    assert_eq!(due_at(2, 10), []);
    assert_eq!(due_at(3, 10), [(FIRST, Offset(11))], "that commit was lost");
    assert_eq!(due_at(4, 11), []);
}

#[test]
fn an_unstable_offset_is_waited_for_and_a_new_partition_is_read_from_its_start() {
    let (Member(mut member, mut cursors), added) = (Member::new(), PartitionIndex(1));
    let reply = HeartbeatReply {
        assigned: [FIRST, added].into(),
        unstable: [FIRST].into(),
        ..HeartbeatReply::default()
    };
    assert_ne!(
        member.on_heartbeat(Instant::ZERO, &reply, &mut cursors),
        Ok(NextHeartbeat::OnChange)
    );
    assert_eq!(
        cursors,
        [(added, Cursor::new(Position::Unresolved(Start::Earliest)))].into()
    );
}

#[test]
fn tokens_keep_any_name() {
    let id = PublisherId::new(7, Some("a:b/ü".into()));
    assert_eq!(PublisherId::parse(&id.to_string()), Some(id));
    for topic in ["a.b", "a.b:AQEBAQEBAQEBAQEBAQEBAQ"] {
        let text = format!("ottla-subscriber.1.2.0000000000000003/4/{topic}/5/6/a/ü/");
        let token = AckToken::parse(&text).unwrap();
        assert_eq!((&*token.topic, token.to_string()), ("a.b", text));
    }
    for malformed in ["", "7", &"€".repeat(20)] {
        assert!(PublisherId::parse(malformed).is_none() && AckToken::parse(malformed).is_none());
    }
}
