//! Commits of a mirror's source.

use ottla_model::mirror::MirroredCommit;

use super::*;

fn take(coordinator: &mut Coordinator, source: Producer) {
    let commit = MirroredCommit {
        transactional_id: "t".to_owned(),
        producer_id: source.id,
        producer_epoch: source.epoch,
    };
    let reply = coordinator.ask(|state, context, reply, effects| {
        state.take_mirrored(context, reply, &commit, effects);
    });
    assert_eq!(reply, Reply::Mirrored(Ok(())));
}

#[test]
fn the_sources_last_commit_can_be_repeated_and_nothing_else() {
    let mut coordinator = Coordinator::new();
    take(&mut coordinator, producer(70, 2));
    take(&mut coordinator, producer(70, 5));
    coordinator.fail_over();
    for epoch in [4, 5] {
        assert!(coordinator.end_one(producer(70, epoch), true).is_ok());
        assert!(coordinator.end(producer(70, epoch), true).is_ok());
    }
    for other in [producer(70, 3), producer(70, 6), producer(71, 5)] {
        assert!(coordinator.end_one(other, true).is_err());
    }
    assert!(coordinator.end(producer(70, 5), false).is_err());
    assert_eq!(coordinator.add(producer(70, 5), &[1]), Err(Refusal::Fenced));
    assert_eq!(coordinator.init_with(|_| {}), Ok(producer(0, 1)));
    assert!(coordinator.end_one(producer(70, 5), true).is_err());
}

#[test]
fn an_id_of_this_cluster_is_left_alone() {
    for state in State::ALL {
        let (mut coordinator, _) = coordinator_in(state);
        let written = coordinator.log.len();
        take(&mut coordinator, producer(70, 2));
        assert_eq!(coordinator.log.len(), written, "{state:?}");
    }
}
