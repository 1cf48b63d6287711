//! A coordinator that has read the compacted log answers as the one that wrote it. The classic
//! protocol has this check in the simulation.

use ottla_model::batch::Ending;

use super::super::classic::ClassicGroup;
use super::super::consumer::tests::Client;
use super::super::simulation::Dice;
use super::super::streams::StreamsRecord;
use super::*;

/// The key of a record, and whether it is a tombstone. Markers have none.
fn key(record: &Record) -> Option<((u8, Name, i32), bool)> {
    let none = Name::default;
    Some(match record {
        Record::Offset {
            topic,
            partition,
            value,
            ..
        } => ((0, topic.clone(), *partition), value.is_none()),
        Record::Unstable {
            topic, partition, ..
        } => ((0, topic.clone(), *partition), false),
        Record::Ended { .. } => return None,
        Record::Classic { value, .. } => ((1, none(), 0), value.is_none()),
        Record::Epoch { epoch, .. } => ((2, none(), 0), epoch.is_none()),
        Record::TargetEpoch { epoch, .. } => ((3, none(), 0), epoch.is_none()),
        Record::Member { member, value, .. } => ((4, member.clone(), 0), value.is_none()),
        Record::Target { member, value, .. } => ((5, member.clone(), 0), value.is_none()),
        Record::Current { member, value, .. } => ((6, member.clone(), 0), value.is_none()),
        Record::Event { place, value, .. } => ((7, none(), *place), value.is_none()),
        Record::Streams { record, .. } => {
            let (kind, member) = match record {
                StreamsRecord::Group(_) => (20, none()),
                StreamsRecord::Topology(_) => (21, none()),
                StreamsRecord::TargetEpoch(_) => (22, none()),
                StreamsRecord::Member(member, _) => (23, member.clone()),
                StreamsRecord::Target(member, _) => (24, member.clone()),
                StreamsRecord::Current(member, _) => (25, member.clone()),
            };
            ((kind, member, 0), record.is_tombstone())
        }
        Record::Share { record, .. } => match record {
            ShareRecord::Group(value) => ((8, none(), 0), value.is_none()),
            ShareRecord::Member(member, value) => ((9, member.clone(), 0), value.is_none()),
            ShareRecord::State(id, value) => ((10, name(&id.to_string()), 0), value.is_none()),
        },
    })
}

impl Coordinator {
    /// Compacts the log of the one group: records of open transactions replace nothing, aborted
    /// ones go, and so do the older tombstones.
    pub fn compact(&mut self) {
        let (mut seen, mut endings, mut kept) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
        for record in self.log.drain(..).rev() {
            let stays = match &record {
                Record::Ended { producer, ending } => {
                    endings.insert(*producer, *ending);
                    true
                }
                Record::Unstable { producer, .. }
                    if endings.get(producer) != Some(&Ending::Committed) =>
                {
                    !endings.contains_key(producer)
                }
                _ => {
                    let (key, is_tombstone) = key(&record).unwrap();
                    // That of an offset may stand behind an open transaction.
                    let is_expired = is_tombstone && key.0 != 0 && kept.len() > 8;
                    seen.insert(key) && !is_expired
                }
            };
            kept.extend(stays.then_some(record));
        }
        self.log = kept.into_iter().rev().collect();
    }
}

fn heartbeat(
    dice: &mut Dice,
    coordinator: &mut Coordinator,
    client: &mut Client,
    is_static: bool,
) -> String {
    let (kind, instance) = (dice.roll(24), name(&client.id[..1]));
    let answer = client.send(coordinator, |beat| {
        beat.instance = is_static.then_some(instance);
        match kind {
            0 => beat.epoch = LEAVES,
            1 | 2 => beat.epoch = LEAVES_FOR_A_WHILE,
            3 => beat.topics = Some(vec![name("t"), name("u1")]),
            4 => beat.topics = Some(vec![name("t")]),
            5 | 6 => beat.regex = Some(name("u.*")),
            7 => beat.regex = Some(name("invalid")),
            8 => beat.rebalance_timeout_ms = Some(100_000),
            _ => {}
        }
    });
    if client.epoch < 0 {
        *client = Client::new(&format!("{}{}", &client.id[..1], dice.roll(3)));
    }
    format!("{answer:?}")
}

/// Does one generated thing, and returns the answer.
fn act(dice: &mut Dice, coordinator: &mut Coordinator, clients: &mut [Client]) -> String {
    let index = usize::try_from(dice.roll(4)).unwrap();
    let client = &mut clients[index];
    coordinator.topics.1 = if index == 0 { vec!["u2"] } else { Vec::new() };
    let at = Coordinator::at(
        &client.id,
        client.epoch - i32::try_from(dice.roll(3)).unwrap(),
    );
    let (producer, offset) = (i64::from(dice.roll(2) == 0), dice.roll(1_000).cast_signed());
    let topic = ["t", "u1", "u2"][usize::try_from(dice.roll(3)).unwrap()];
    match dice.roll(24) {
        0 | 1 => return format!("{:?}", coordinator.commit(at, offset)),
        2..=4 => return format!("{:?}", coordinator.commit_in(producer, at, offset)),
        5 | 6 => coordinator.end(producer, Ending::Committed),
        7 => coordinator.end(producer, Ending::Aborted),
        8 | 9 => *coordinator.topics.0.entry(topic.to_owned()).or_default() += 1,
        10 => drop(coordinator.topics.0.remove(topic)),
        11 => return format!("{:?}", coordinator.delete_offset()),
        _ => return heartbeat(dice, coordinator, client, index < 2),
    }
    String::new()
}

#[test]
fn a_reloaded_coordinator_answers_as_the_running_one() {
    for seed in 0..40 {
        let clients = ["a", "b", "c", "d"].map(Client::new);
        let mut both =
            [(); 2].map(|()| (Dice(seed), Coordinator::new(&[("t", 6)]), clients.clone()));
        for round in 0..250 {
            both[1].1.compact();
            both[1].1.fail_over();
            let [running, reloaded] = both.each_mut().map(|(dice, coordinator, clients)| {
                let answer = act(dice, coordinator, clients);
                let groups = &coordinator.groups;
                (
                    answer,
                    groups.describe(&name("g"), &FakeTopics::default()),
                    groups.stable_offsets("g", None, None),
                    coordinator.committed(),
                )
            });
            assert_eq!(reloaded, running, "seed {seed}, round {round}");
        }
    }
}

#[test]
fn a_rebalance_that_was_recorded_without_its_protocol_refuses_older_generations() {
    let member = ClassicMemberValue {
        id: "m".into(),
        instance: None,
        client: "c".into(),
        host: "h".into(),
        rebalance_timeout_ms: 1,
        session_timeout_ms: 2,
        protocols: Vec::new(),
        assignment: "".into(),
    };
    let value = ClassicValue {
        generation: 5,
        leader: Some("m".into()),
        members: vec![member],
        ..ClassicValue::default()
    };
    let group = ClassicGroup::restored("g".into(), &value);
    let check = |generation| {
        group.check(&MemberRef {
            group: "g".into(),
            member: "m".into(),
            instance: None,
            generation,
        })
    };
    assert_eq!(
        [4, 5].map(check),
        [Err(ErrorCode::IllegalGeneration), Ok(())]
    );
}
