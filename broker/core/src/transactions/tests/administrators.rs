//! What administrators see and do.

use super::*;

#[test]
fn a_description_has_the_partitions_and_those_that_lack_the_marker() {
    let (mut coordinator, _) = coordinator_in(State::PrepareCommit);
    coordinator.mark(1, &[1]);
    let at = coordinator.context().wall;
    let description = Description {
        summary: Summary {
            id: name("t"),
            producer: producer(0, 1),
            state: State::PrepareCommit,
        },
        number: TransactionNumber(1),
        version: Version::Two,
        timeout_ms: TIMEOUT_MS,
        started: Some(at),
        updated: at,
        partitions: partitions(&[1, 2]),
        unmarked: partitions(&[2]),
    };
    assert_eq!(coordinator.describe(), description);
    assert_eq!(coordinator.state.describe("other"), None);
    let (coordinator, _) = coordinator_in(State::Empty);
    assert_eq!(coordinator.describe().started, None);
}

#[test]
fn a_list_is_filtered_by_producer_state_and_duration() {
    let (mut coordinator, _) = coordinator_in(State::Ongoing);
    coordinator.now = coordinator.now + Duration::from_secs(10);
    let idle = coordinator.init_with(|init| init.id = name("idle"));
    let wall = coordinator.context().wall;
    let list = |filter: Filter| {
        let list = coordinator.state.list(&filter, wall);
        let names = list.iter().map(|it| it.id.to_string());
        names.collect::<Vec<_>>()
    };
    assert_eq!(list(Filter::default()), ["idle", "t"]);
    let of_producer = Filter {
        producers: BTreeSet::from([idle.unwrap().id]),
        ..Filter::default()
    };
    assert_eq!(list(of_producer), ["idle"]);
    let ongoing = Filter {
        states: BTreeSet::from([State::Ongoing, State::PrepareAbort]),
        ..Filter::default()
    };
    assert_eq!(list(ongoing), ["t"]);
    let longer_than = |longer_than_ms| Filter {
        longer_than_ms: Some(longer_than_ms),
        ..Filter::default()
    };
    assert_eq!(list(longer_than(9_999)), ["idle", "t"]);
    assert_eq!(list(longer_than(10_000)), ["idle"]);
}

#[test]
fn an_open_transaction_can_be_aborted_and_its_producer_goes_on() {
    let (mut coordinator, owner) = coordinator_in(State::Ongoing);
    assert_eq!(coordinator.abort(Some(1)), Ok(()));
    assert_eq!(coordinator.abort(Some(1)), Ok(()));
    assert_eq!(coordinator.end(owner, true), Err(Refusal::Aborted));
    let next = producer(0, 1);
    assert_eq!(coordinator.end(owner, false), Ok(next));
    coordinator.mark_all();
    assert_eq!(coordinator.add(next, &[1]), Ok(2));
    // It is another one by now.
    let other = Refusal::OtherNumber { number: 2 };
    assert_eq!(coordinator.abort(Some(1)), Err(other));
    assert_eq!(coordinator.is(), State::Ongoing);
}

#[test]
fn only_an_open_transaction_can_be_aborted() {
    for state in [State::Empty, State::PrepareCommit, State::CompleteCommit] {
        let (mut coordinator, _) = coordinator_in(state);
        assert_eq!(coordinator.abort(None), Err(Refusal::WrongState { state }));
    }
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.abort(None), Err(Refusal::UnknownId));
}

#[test]
fn states_have_the_names_that_kafka_gives_them() {
    let names = STATES.map(State::name);
    let expected = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
    ];
    assert_eq!(names, expected);
}
