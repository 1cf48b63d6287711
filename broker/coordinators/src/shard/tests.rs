use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_broker_replicas::fixture::LoneBroker;
use ottla_model::batch::BuildError;

use super::*;
use crate::machine::ReadFault;

/// A number that steps change, and that no record restores.
#[derive(Default)]
struct Counter(u32);

impl Machine for Counter {
    type Record = ();
    type Reply = ();
    type Effects = ();

    const TOPIC: &'static str = "t";

    fn read(_: &Bytes) -> Result<Vec<()>, ReadFault> {
        Ok(Vec::new())
    }

    fn replay(&mut self, (): &()) {}

    fn take_over(&mut self, _: &Moment<'_>, _: LeaderEpoch) {}

    fn next_deadline(&self) -> Instant {
        Instant::ZERO + Duration::from_secs(86_400)
    }

    fn tick(&mut self, _: &Moment<'_>) {}

    fn is_fatal((): &()) -> bool {
        false
    }

    fn no_op(_: &Moment<'_>) {}

    fn decided(&mut self, _: &Moment<'_>, (): ()) -> Result<Decided<()>, BuildError> {
        Ok(Decided {
            writes: Vec::new(),
            replies: Vec::new(),
            written: 0,
            is_news: false,
        })
    }

    fn committed(&mut self, _: u64) -> bool {
        false
    }

    fn check_invariants(&self, _: Checked<'_, Counter>) {}
}

async fn until_it_serves(shard: &Shard<Counter>) {
    let mut changes = shard.changes();
    let serving = changes.wait_for(|_| shard.serves());
    let waited = tokio::time::timeout(Duration::from_secs(20), serving).await;
    waited.unwrap().unwrap();
}

fn panic_halfway(counter: &mut Counter) {
    counter.0 += 1;
    panic!("a planted panic");
}

#[tokio::test]
async fn the_state_of_a_step_that_panics_is_never_served() {
    let lone = LoneBroker::with_replicas_only();
    let (clock, image) = (lone.recovered.replicas.clock, &lone.recovered.image);
    let shard = Shard::<Counter>::new(clock, Arc::clone(image), lone.replica(), Arc::default());
    tokio::spawn(Arc::clone(&shard).run());
    let steps: [fn(&Shard<Counter>); 2] = [
        |shard| drop(shard.ask(|counter, _, _| panic_halfway(counter))),
        |shard| _ = shard.tell(|counter, _| panic_halfway(counter)),
    ];
    for step in steps {
        until_it_serves(&shard).await;
        assert!(catch_unwind(AssertUnwindSafe(|| step(&shard))).is_err());
        assert!(!shard.serves());
        until_it_serves(&shard).await;
        assert_eq!(shard.look(|counter| counter.0), Ok(0));
    }
}

#[tokio::test]
async fn a_coordinator_that_does_not_serve_releases_the_tombstones_that_it_has_read() {
    let lone = LoneBroker::with_replicas_only();
    let (clock, image) = (lone.recovered.replicas.clock, &lone.recovered.image);
    let shard = Shard::<Counter>::new(clock, Arc::clone(image), lone.replica(), Arc::default());
    for end in 1..=2 {
        lone.write(1).await;
        shard.catch_up().await.unwrap();
        assert!(!shard.serves());
        assert_eq!(lone.replica().tombstones_kept_from(), Some(Offset(end)));
    }
}
