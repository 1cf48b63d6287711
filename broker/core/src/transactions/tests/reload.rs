//! A coordinator that has read the compacted log answers as the one that wrote it.

use super::super::simulation::Dice;
use super::*;

/// A request of the current producer of an id, or of one that is behind.
fn request(dice: &mut Dice, coordinator: &mut Coordinator) -> Reply {
    let id = name(["a", "b"][dice.index(2)]);
    let mut producer = coordinator
        .state
        .ids
        .get(&id)
        .map_or(producer(0, 0), Value::owner);
    producer.epoch.0 -= i16::from(dice.roll(4) == 0);
    let version = [Version::One, Version::Two][dice.index(2)];
    let (kind, flag) = (dice.roll(8), dice.roll(2) == 0);
    let partitions = partitions(&[[0, 1, 2][dice.index(3)]]);
    coordinator.ask(|state, context, reply, effects| match kind {
        0 => state.init(
            context,
            reply,
            &Init {
                id,
                timeout_ms: TIMEOUT_MS,
                expected: flag.then_some(producer),
            },
            effects,
        ),
        1 => state.abort(context, reply, &Abort { id, number: None }, effects),
        2 | 3 => state.end(
            context,
            reply,
            &End {
                id,
                producer,
                commits: flag,
                version,
            },
            effects,
        ),
        _ => state.add(
            context,
            reply,
            &Add {
                id,
                producer,
                partitions,
                verify_only: flag,
                version,
            },
            effects,
        ),
    })
}

/// The replies and the states of a generated history.
fn history(seed: u64, reloads: bool) -> Vec<(Reply, BTreeMap<Name, Value>)> {
    let (mut dice, mut coordinator) = (Dice(seed), Coordinator::new());
    let rounds = (0..200).map(|_| {
        if reloads {
            let last: BTreeMap<_, _> = coordinator
                .log
                .drain(..)
                .map(|it| (it.id.clone(), it))
                .collect();
            coordinator.log = last.into_values().collect();
            coordinator.fail_over();
        }
        coordinator.tick_after(Duration::from_secs(dice.roll(20)));
        let pending = coordinator
            .state
            .pending()
            .map(|it| (it.id.clone(), it.number, it.partitions.clone()));
        if let Some((id, number, partitions)) = pending.min().filter(|_| dice.roll(2) == 0) {
            coordinator.step(|state, context, _, effects| {
                state.marked(context, &id, number, &partitions, effects)
            });
        }
        (
            request(&mut dice, &mut coordinator),
            coordinator.state.ids.clone(),
        )
    });
    rounds.collect()
}

#[test]
fn a_reloaded_coordinator_answers_as_the_running_one() {
    for seed in 0..50 {
        let running = history(seed, false);
        assert!(
            running
                .iter()
                .any(|(it, _)| matches!(it, Reply::Ended(Ok(_))))
        );
        assert_eq!(history(seed, true), running, "seed {seed}");
    }
}
