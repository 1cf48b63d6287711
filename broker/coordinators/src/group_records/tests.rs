use super::*;

fn classic(phase: ClassicPhase, protocol: Option<&str>) -> Record {
    let member = ClassicMemberValue {
        id: "m".into(),
        instance: None,
        client: "c".into(),
        host: "h".into(),
        rebalance_timeout_ms: 1,
        session_timeout_ms: 2,
        protocols: vec![("range".into(), "a".into()), ("sticky".into(), "b".into())],
        assignment: "c".into(),
    };
    let value = ClassicValue {
        phase,
        protocol: protocol.map(Name::from),
        members: vec![member],
        ..ClassicValue::default()
    };
    Record::Classic {
        group: "g".into(),
        value: Some(value),
    }
}

/// Records with every field that Ottla adds to Kafka's layout.
fn records() -> [Record; 6] {
    let (id, name) = (TopicId::from_random(1), || Name::from("n"));
    let offset = CommittedOffset {
        offset: 1,
        leader_epoch: 2,
        metadata: name(),
        committed_at: TimestampMs(3),
        topic_id: Some(id),
    };
    let member = MemberValue {
        regex: Some(name()),
        matched: Some([].into()),
        ..MemberValue::default()
    };
    let current = CurrentValue {
        epoch: 5,
        previous_epoch: 4,
        assigned: [(id, [0, 1].into())].into(),
        revoking: [(id, [2].into())].into(),
        assignment_epochs: [((id, 1), 3), ((id, 2), 1)].into(),
    };
    [
        Record::Offset {
            group: name(),
            topic: name(),
            partition: 0,
            value: Some(offset),
        },
        Record::Member {
            group: name(),
            member: name(),
            value: Some(member),
        },
        Record::Current {
            group: name(),
            member: name(),
            value: Some(current),
        },
        classic(ClassicPhase::Complete, Some("sticky")),
        classic(ClassicPhase::Joining, None),
        classic(ClassicPhase::Syncing, Some("range")),
    ]
}

#[test]
fn a_record_reads_as_it_was_written() {
    for record in records() {
        let (key, value) = to_wire(&record).unwrap().encode();
        let read = GroupRecord::decode(&key, value.as_ref()).unwrap().unwrap();
        assert_eq!(from_wire(read), record);
    }
}
