//! A publisher's calls, with the real pipeline and the producer state of real partitions.

use ottla_model::batch::{BatchBuilder, BatchHeader, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, MetadataOffset, Offset};
use proptest::prelude::*;

use super::*;
use crate::gateway::*;
use crate::producers::{Producers, Sequence};

const DAY: Duration = Duration::from_secs(86_400);

struct World {
    coordinator: Coordinator,
    id: PublisherId,
    ledger: Vec<LedgerRecord>,
    /// Each partition with the numbers of the calls in its log.
    logs: BTreeMap<TopicIdPartition, (Producers, Vec<u64>)>,
}

/// A call with one batch of one record for each of these partitions.
fn call(sequence: u64, partitions: &[i32]) -> PublishCall {
    let layout = Layout {
        topic: partition(0).topic,
        known_at: MetadataOffset(0),
        partitions: 3,
        keyless: PartitionIndex(0),
        batch_bytes: 100,
    };
    let batches = partitions.iter().map(|it| PlannedBatch {
        write: 0,
        partition: PartitionIndex(*it),
        records: 1,
        base_sequence: 0,
        base_offset: None,
    });
    PublishCall {
        sequence,
        digest: sequence,
        layouts: vec![layout],
        batches: batches.collect(),
        state: CallState::Open,
    }
}

fn pipeline(calls: impl IntoIterator<Item = PublishCall>) -> Pipeline {
    let mut pipeline = Pipeline::default();
    calls.into_iter().for_each(|it| pipeline.push(it));
    pipeline
}

impl World {
    fn new(transactional_id: Option<&str>) -> World {
        let id = PublisherId::new(1, transactional_id.map(str::to_owned));
        let mut world = World {
            coordinator: Coordinator::new(),
            id: id.clone(),
            ledger: Vec::new(),
            logs: BTreeMap::new(),
        };
        world.create("user", id);
        world
    }

    fn create(&mut self, user: &str, id: PublisherId) {
        let create = CreatePublisher {
            id,
            transaction_timeout_ms: TIMEOUT_MS,
        };
        self.coordinator.ask(|core, context, reply, effects| {
            core.create_publisher(context, reply, user, &create, effects);
            self.ledger.append(&mut effects.ledger_records);
        });
    }

    fn fail_over(&mut self) {
        self.coordinator.fail_over();
        self.ledger
            .iter()
            .for_each(|it| self.coordinator.state.replay_ledger(it));
    }

    fn report(&mut self, pipeline: &Pipeline) -> Result<PublishReply, ErrorCode> {
        let report = PublishReport {
            id: self.id.clone(),
            calls: pipeline.report(),
            producer_expiration_ms: DAY.as_millis() as i64,
        };
        let reply = self.coordinator.ask(|core, context, reply, effects| {
            core.take_publish_report(context, reply, "user", &report, effects);
            self.ledger.append(&mut effects.ledger_records);
        });
        let Reply::Published(reply) = reply else {
            panic!("{reply:?}")
        };
        reply.map_err(|it| it.code)
    }

    fn append(&mut self, call: &PublishCall, place: BatchPlace) -> Result<Offset, ApiError> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(
            place.producer.id,
            place.producer.epoch,
            call.batches[place.batch].base_sequence,
        );
        builder.push(&NewRecord::default()).unwrap();
        let mut header = BatchHeader::decode(&builder.build().unwrap()).unwrap();
        let (producers, log) = self.logs.entry(place.partition).or_default();
        if let Sequence::Duplicate(batch) = producers
            .check(&header)
            .map_err(|it| ApiError::new(it.code(), ""))?
        {
            return Ok(batch.base_offset);
        }
        header.base_offset = Offset(log.len() as i64);
        producers.observe(&header);
        log.push(call.sequence);
        Ok(header.base_offset)
    }

    /// Each batch takes three bits of `faults`: 1 loses the batch, and 2 its response.
    fn append_next(&mut self, pipeline: &mut Pipeline, mut faults: u64) {
        let lost = Err(ApiError::new(ErrorCode::NetworkException, ""));
        let results = pipeline.next_batches().into_iter().map(|place| {
            faults = faults.rotate_left(3);
            let result = match faults & 7 {
                1 => lost.clone(),
                2 => self
                    .append(pipeline.call(place.call), place)
                    .and(lost.clone()),
                _ => self.append(pipeline.call(place.call), place),
            };
            (place, result)
        });
        let _ = pipeline.on_appended(AppendResults::new(results.collect()));
    }

    fn publish(&mut self, call: PublishCall) -> Result<Vec<i64>, ErrorCode> {
        let mut pipeline = pipeline([call]);
        loop {
            if let Some(call) = pipeline.on_reply(self.report(&pipeline)?).pop() {
                let offsets = call.batches.iter().filter_map(|it| Some(it.base_offset?.0));
                return call
                    .error()
                    .map_or(Ok(offsets.collect()), |it| Err(it.code));
            }
            self.append_next(&mut pipeline, 0);
        }
    }
}

proptest! {
    /// Two brokers get the same stream, die, and lose messages, and the coordinator fails over.
    #[test]
    fn every_call_is_stored_once_and_in_order(
        shapes in prop::collection::vec(prop::collection::vec(0..3, 1..=4), 1..=20),
        steps in prop::collection::vec((0..2_usize, 0..10, any::<u64>()), 0..120),
    ) {
        let calls = Vec::from_iter(shapes.iter().zip(1..).map(|(it, number)| call(number, it)));
        let (mut world, mut answers) = (World::new(None), BTreeMap::new());
        let mut brokers = [pipeline(calls.clone()), pipeline(calls.clone())];
        let calm = [(0, 3, 0), (0, 9, 0)].into_iter().cycle().take(200);
        for (broker, step, faults) in steps.into_iter().chain(calm) {
            let broker = &mut brokers[broker];
            match step {
                0 => *broker = pipeline(calls[answers.len()..].to_vec()),
                1 => world.fail_over(),
                2 => drop(world.report(broker)),
                3..=5 => for call in broker.on_reply(world.report(broker).unwrap()) {
                    prop_assert_eq!(&call.state, &CallState::Stored);
                    prop_assert_eq!(&*answers.entry(call.sequence).or_insert(call.clone()), &call);
                },
                _ => world.append_next(broker, faults),
            }
        }
        prop_assert_eq!(answers.len(), calls.len());
        let mut expected = BTreeMap::<_, Vec<u64>>::new();
        for call in answers.values() {
            for batch in &call.batches {
                let log = expected.entry(call.partition_of(batch)).or_default();
                prop_assert_eq!(batch.base_offset, Some(Offset(log.len() as i64)));
                log.push(call.sequence);
            }
        }
        prop_assert!(world.logs.into_iter().map(|(id, it)| (id, it.1)).eq(expected));
    }
}

#[test]
fn an_interrupted_call_blocks_the_next_and_keeps_its_first_layout() {
    let mut world = World::new(None);
    world.report(&pipeline([call(1, &[0, 0])])).unwrap();
    assert_eq!(
        world.publish(call(2, &[0])),
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    assert_eq!(world.publish(call(1, &[1, 2])), Ok(vec![0, 1]));
    assert_eq!(world.publish(call(2, &[0])), Ok(vec![2]));
}

#[test]
fn a_call_is_not_resumed_when_partitions_may_have_forgotten_it() {
    let mut world = World::new(None);
    world.publish(call(1, &[0])).unwrap();
    world.report(&pipeline([call(2, &[0])])).unwrap();
    world.coordinator.tick_after(DAY);
    assert_eq!(world.publish(call(1, &[0])), Ok(vec![0]));
    assert_eq!(
        world.publish(call(2, &[0])),
        Err(ErrorCode::UnknownProducerId)
    );
    assert_eq!(world.publish(call(3, &[0])), Ok(vec![1]));
    world.coordinator.tick_after(8 * DAY);
    assert_eq!(
        world.publish(call(3, &[0])),
        Err(ErrorCode::UnknownProducerId)
    );
}

#[test]
fn sequences_and_epochs_start_again_when_they_are_used_up() {
    let mut world = World::new(None);
    let Some(LedgerRecord::Publisher {
        value: Some(value), ..
    }) = world.ledger.last_mut()
    else {
        panic!()
    };
    value.producer.epoch = ProducerEpoch(i16::MAX);
    value.next_sequences = [(partition(0).topic, [(PartitionIndex(0), i32::MAX)].into())].into();
    world.fail_over();
    assert_eq!(world.publish(call(1, &[0, 0])), Ok(vec![0, 1]));
    world.publish(call(2, &Vec::from_iter(0..2_000))).unwrap();
    assert_eq!(world.publish(call(3, &[0])), Ok(vec![3]));
    assert_eq!(world.logs[&partition(0)].0.len(), 2);
}

#[test]
fn a_user_with_too_many_publishers_evicts_only_its_own() {
    let mut world = World::new(None);
    for number in 2..20_000 {
        world.create("greedy", PublisherId::new(number, None));
    }
    assert!(
        world
            .coordinator
            .state
            .ledger
            .publisher(PublisherId::new(2, None).name())
            .is_none()
    );
    assert_eq!(world.publish(call(1, &[0])), Ok(vec![0]));
}

#[test]
fn the_write_that_opens_an_atomic_call_adds_its_partitions_to_the_transaction() {
    let (mut world, mut broker) = (World::new(Some("t")), pipeline([call(1, &[0, 2])]));
    broker.on_reply(world.report(&broker).unwrap());
    world.fail_over();
    let verified = (world.coordinator).verify(broker.first_open().unwrap(), &[0, 1, 2]);
    assert_eq!(verified.unwrap().missing, [partition(1)].into());
}

#[test]
fn an_aborted_atomic_call_begins_again_and_commits_only_outside_a_pause() {
    let (mut world, mut broker) = (World::new(Some("t")), pipeline([call(1, &[0])]));
    for is_aborted in [true, false] {
        assert!(broker.on_reply(world.report(&broker).unwrap()).is_empty());
        world
            .coordinator
            .add(broker.first_open().unwrap(), &[0])
            .unwrap();
        world.append_next(&mut broker, 0);
        if is_aborted {
            world.coordinator.abort(None).unwrap();
            world.coordinator.mark_all();
        }
    }
    world.coordinator.state.pause_commits(1);
    assert_eq!(
        world.report(&broker),
        Err(ErrorCode::ConcurrentTransactions)
    );
    world.fail_over();
    world.report(&broker).unwrap();
    assert_eq!(world.coordinator.is(), State::PrepareCommit);
    assert_eq!(world.publish(call(1, &[0])), Ok(vec![1]));
    world.coordinator.mark_all();
    world.coordinator.init().unwrap();
    assert_eq!(world.publish(call(2, &[0])), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_sequence_gap_behind_a_lost_batch_neither_fails_a_call_nor_needs_a_confirmed_leader() {
    let calls = [call(1, &[0]), call(2, &[0]), call(3, &[0])];
    let (mut world, mut broker) = (World::new(None), pipeline(calls));
    broker.on_reply(world.report(&broker).unwrap());
    world.append_next(&mut broker, 0);
    let [second, third] = broker.next_batches()[..] else {
        panic!("the partition knows the producer, so it gets both batches");
    };
    let lost = Err(ApiError::new(ErrorCode::NetworkException, ""));
    let gap = Err(ApiError::new(ErrorCode::OutOfOrderSequenceNumber, ""));
    let results = AppendResults::new(vec![(third, gap.clone()), (second, lost)]);
    assert_eq!(results.sequence_gaps(), []);
    let attempt = broker.on_appended(results).map_err(|it| it.code);
    assert_eq!(attempt, Err(ErrorCode::NetworkException));
    assert_eq!(broker.next_batches(), [second, third]);

    let results = AppendResults::new(vec![(second, gap.clone()), (third, gap)]);
    assert_eq!(results.sequence_gaps(), [second.partition]);
}

#[test]
fn a_batch_that_its_leader_refuses_fails_its_round_or_aborts_its_transaction() {
    for (id, second) in [
        (None, Err(ErrorCode::InvalidProducerEpoch)),
        (Some("t"), Ok(vec![0])),
    ] {
        let (mut world, mut broker) = (World::new(id), pipeline([call(1, &[0]), call(2, &[1])]));
        broker.on_reply(world.report(&broker).unwrap());
        let refusal = Err(ApiError::new(ErrorCode::InvalidRecord, ""));
        let results = AppendResults::new(vec![(broker.next_batches()[0], refusal)]);
        broker.on_appended(results).unwrap();
        world.report(&broker).unwrap();
        assert!(id.is_none() || world.coordinator.is() == State::PrepareAbort);
        world.coordinator.mark_all();
        assert_eq!(world.publish(call(1, &[0])), Err(ErrorCode::InvalidRecord));
        assert_eq!(world.publish(call(2, &[1])), second);
        world.coordinator.mark_all();
        assert_eq!(world.publish(call(3, &[0])), Ok(vec![0]));
    }
}
