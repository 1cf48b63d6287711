//! Compares the ranges with a model that has one entry for each offset.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const END: i64 = 300;
const LIMIT: i16 = 5;
const MEMBERS: [&str; 2] = ["a", "b"];

#[derive(Debug, Clone)]
enum Step {
    Fetch(&'static str, i64, bool),
    /// Counted from the start offset.
    Ack(&'static str, i64, i64, AckType),
    Crash(&'static str),
    Pass(u64),
    Trim(i64),
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    let member = || prop::sample::select(&MEMBERS[..]);
    let kind = prop::sample::select(vec![Accept, Accept, Release, Reject, Renew]);
    prop_oneof![
        6 => (member(), 1..40_i64, any::<bool>()).prop_map(|(a, b, c)| Step::Fetch(a, b, c)),
        20 => (member(), 0..25_i64, 1..6_i64, kind).prop_map(|(a, b, c, d)| Step::Ack(a, b, c, d)),
        1 => member().prop_map(Step::Crash),
        2 => (1..31_u64).prop_map(Step::Pass),
        1 => (0..40_i64).prop_map(Step::Trim),
        1 => Just(Step::FailOver),
    ]
}

/// Each unfinished offset with its delivery count, its holder and the end of its lock.
type Model = BTreeMap<i64, (i16, Option<(&'static str, Instant)>)>;

/// Ends the deliveries that have failed.
fn fail(model: &mut Model, log_start: i64, has_failed: impl Fn(i64, &str, Instant) -> bool) {
    model.retain(|offset, (count, lock)| {
        let failed = lock
            .take_if(|(member, until)| has_failed(*offset, member, *until))
            .is_some();
        lock.is_some() || (*offset >= log_start && !(failed && *count >= LIMIT))
    });
}

fn acknowledge(
    model: &mut Model,
    leader: &mut Leader,
    (member, range, kind): (&'static str, Range<i64>, AckType),
    log_start: i64,
) {
    let holds = range.clone().all(|it| {
        model
            .get(&it)
            .and_then(|it| it.1)
            .is_some_and(|it| it.0 == member)
    });
    assert_eq!(leader.ack(member, &[(range.clone(), kind)]).is_ok(), holds);
    match kind {
        _ if !holds => {}
        Release => fail(model, log_start, |offset, _, _| range.contains(&offset)),
        Renew => model
            .range_mut(range)
            .for_each(|(_, it)| it.1 = Some((member, leader.time + LOCK))),
        _ => model.retain(|it, _| !range.contains(it)),
    }
}

proptest! {
    #[test]
    fn ranges_agree_with_single_offsets(steps in prop::collection::vec(step(), 1..150)) {
        let mut leader = Leader::new(END, &[("share.partition.max.record.locks", "100")]);
        let (mut model, mut log_start) = (Model::from_iter((0..END).map(|it| (it, (0, None)))), 0);
        for step in steps {
            match step {
                Step::Fetch(member, most, is_strict) => {
                    let in_flight = model.values().filter(|it| it.0 > 0).count();
                    let mut free = model.iter().filter(|(_, it)| it.1.is_none());
                    let first = free.find(|(_, it)| it.0 > 0 || in_flight < 100).map(|it| *it.0);
                    let mut demand = demand(member, most, is_strict);
                    let acquired = plain(&leader.acquire(&mut demand));
                    assert_eq!(acquired.first().map(|it| it.0.start), first);
                    assert!(demand.taken < most + if is_strict { 1 } else { 10 });
                    for (offsets, count) in acquired {
                        assert!(count < LIMIT || demand.taken == 1);
                        for offset in offsets {
                            let lock = Some((member, leader.time + LOCK));
                            let before = model.insert(offset, (count, lock));
                            assert_eq!(before, Some((count - 1, None)));
                        }
                    }
                }
                Step::Ack(member, from, count, kind) => {
                    let from = from + leader.start_and_lag().0;
                    let ack = (member, from..from + count, kind);
                    acknowledge(&mut model, &mut leader, ack, log_start);
                }
                Step::Crash(crashed) => {
                    leader.crash(crashed);
                    fail(&mut model, log_start, |_, member, _| member == crashed);
                }
                Step::Pass(seconds) => {
                    leader.pass(Duration::from_secs(seconds));
                    fail(&mut model, log_start, |_, _, until| until <= leader.time);
                }
                Step::Trim(to) => log_start = log_start.max(to),
                Step::FailOver => {
                    leader.fail_over();
                    model.values_mut().for_each(|it| *it = (it.0.min(LIMIT - 1), None));
                }
            }
            leader.core.trim(&leader.config, Offset(log_start));
            leader.core.check_invariants();
            fail(&mut model, log_start, |_, _, _| false);
            let start = model.keys().next().copied().unwrap_or(END);
            assert_eq!(leader.start_and_lag(), (start, model.len() as i64));
        }
    }
}
