//! Seeded members that join, leave, fall silent and lose responses, while the coordinator moves.

use super::*;
use crate::groups::simulation::Dice;

/// A member that was removed gives up everything, and joins again.
fn act(client: &mut Client, coordinator: &mut Coordinator) {
    if client.send(coordinator, |_| {}).is_err() {
        (client.epoch, client.owned) = (0, Tasks::default());
    }
}

/// The group is the same after its log was compacted, in whichever order its records were last
/// written.
fn check_reload(coordinator: &Coordinator, dice: &mut Dice) {
    let mut reloaded = coordinator.clone();
    reloaded.compact();
    for last in 1..reloaded.log.len() {
        reloaded.log.swap(last, dice.roll(last as u64 + 1) as usize);
    }
    reloaded.fail_over();
    let state = |it: &Coordinator| match it.groups.groups.get("g") {
        Some(Group::Streams(it)) => {
            let members = it.members.values().map(|it| it.current.clone());
            (
                it.value.clone(),
                it.holders.clone(),
                members.collect::<Vec<_>>(),
            )
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(described(&reloaded), described(coordinator));
    assert_eq!(state(&reloaded), state(coordinator));
}

fn run(seed: u64) {
    let (dice, coordinator) = (
        &mut Dice(seed),
        &mut Coordinator::new(&[("t", 7), ("log", 7)]),
    );
    let mut clients = vec![Client::new("first")];
    act(&mut clients[0], coordinator);
    for round in 0..200 {
        coordinator.tick_after(Duration::from_millis(dice.roll(2_000)));
        match dice.roll(12) {
            0 | 1 if clients.len() < 6 => clients.push(Client {
                process: name(&dice.roll(3).to_string()),
                ..Client::new(&format!("m{round}"))
            }),
            2 if clients.len() > 1 => {
                let mut gone = clients.remove(0);
                if dice.roll(2) == 0 && gone.epoch > 0 {
                    gone.leave(coordinator, LEAVES);
                }
            }
            3 => coordinator.fail_over(),
            4 => coordinator.settings.1.streams_standby_replicas = dice.roll(3) as usize,
            5 => check_reload(coordinator, dice),
            _ => {}
        }
        for at in 0..clients.len() {
            match dice.roll(8) {
                0 => {}
                1 => act(&mut clients[at].clone(), coordinator),
                _ => act(&mut clients[at], coordinator),
            }
            let active: Vec<_> = clients.iter().flat_map(|it| &it.owned.active).collect();
            assert_eq!(
                BTreeSet::from_iter(&active).len(),
                active.len(),
                "seed {seed}"
            );
            let copies = clients
                .iter()
                .flat_map(|it| it.owned.iter().map(|task| (task, &it.process)));
            let copies: Vec<_> = copies.collect();
            assert_eq!(
                BTreeSet::from_iter(&copies).len(),
                copies.len(),
                "seed {seed}"
            );
        }
    }
    for _ in 0..30 {
        coordinator.tick_after(Duration::from_secs(2));
        clients.iter_mut().for_each(|it| act(it, coordinator));
    }
    assert_eq!(
        clients.iter().flat_map(Client::active).count(),
        7,
        "seed {seed}"
    );
    assert_eq!(
        described(coordinator).state,
        GroupState::Stable,
        "seed {seed}"
    );
}

#[test]
fn an_active_task_has_one_owner_and_a_process_one_copy() {
    (0..40).for_each(run);
}
