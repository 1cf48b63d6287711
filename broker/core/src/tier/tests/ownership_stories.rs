//! Stories of clones of a cluster, and of copies of its bucket.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::backup::StoreOwnership;
use ottla_model::{IncarnationId, Instant};

use crate::tier::{NotOwner, OwnerMarker, OwnershipCheck, OwnershipView};

type Bucket = BTreeSet<OwnerMarker>;

struct Cluster {
    ownership: Option<StoreOwnership>,
    runs: Vec<(IncarnationId, OwnershipCheck)>,
}

impl Cluster {
    fn start(ownership: Option<StoreOwnership>, runs: &[u8]) -> Cluster {
        let run = |it: &u8| {
            (
                IncarnationId::from_bytes([*it; 16]),
                OwnershipCheck::default(),
            )
        };
        Cluster {
            ownership,
            runs: runs.iter().map(run).collect(),
        }
    }

    fn view(&self, broker: usize, bucket: &Bucket) -> OwnershipView {
        let own_run = self.runs[broker].0;
        OwnershipView {
            markers: bucket.clone(),
            before: self.ownership,
            current: self.ownership,
            own_run,
            active: self.runs.iter().map(|it| it.0).collect(),
            interval: Duration::from_secs(5),
            random: own_run.as_bytes()[0].into(),
        }
    }

    /// Whether the broker may write.
    fn check(&mut self, second: u64, broker: usize, bucket: &mut Bucket) -> Result<bool, NotOwner> {
        let (now, view) = (
            Instant::ZERO + Duration::from_secs(second),
            self.view(broker, bucket),
        );
        let plan = self.runs[broker].1.step(now, &view)?;
        self.ownership = plan.issue.or(self.ownership);
        bucket.extend(
            plan.upload
                .iter()
                .map(|it| OwnerMarker::parse(&it.to_string()).unwrap()),
        );
        bucket.retain(|it| !plan.delete.contains(it));
        Ok(plan.is_admitted)
    }
}

fn running(runs: &[u8]) -> (Cluster, Bucket) {
    let (mut cluster, mut bucket) = (Cluster::start(None, runs), Bucket::new());
    for second in 0..100 {
        cluster.check(second, 0, &mut bucket).unwrap();
    }
    assert_eq!(bucket.len(), 3, "two tokens and a grant");
    (cluster, bucket)
}

#[test]
fn a_clone_of_any_moment_changes_nothing() {
    for cloned_at in 100..112 {
        let (mut original, mut bucket) = running(&[1]);
        for second in 100..cloned_at {
            original.check(second, 0, &mut bucket).unwrap();
        }
        let mut clone = Cluster::start(original.ownership, &[2]);
        for second in cloned_at..200 {
            let before = bucket.clone();
            assert_ne!(clone.check(second, 0, &mut bucket), Ok(true));
            assert_eq!(bucket, before);
            assert_eq!(original.check(second, 0, &mut bucket), Ok(true));
        }
        assert_eq!(
            clone.check(200, 0, &mut bucket),
            Err(NotOwner::OtherCluster)
        );
    }
}

#[test]
fn a_restarted_cluster_writes_after_two_heartbeats() {
    let (before, mut bucket) = running(&[1]);
    let mut cluster = Cluster::start(before.ownership, &[2]);
    assert_eq!(
        (0..99).find(|it| cluster.check(*it, 0, &mut bucket).unwrap()),
        Some(11)
    );
}

#[test]
fn a_broker_writes_to_neither_a_copy_nor_a_replica() {
    for (is_replicated, verdict) in [(true, Ok(false)), (false, Err(NotOwner::OutdatedCopy))] {
        let (mut cluster, mut bucket) = running(&[1, 2]);
        let mut copy = bucket.clone();
        for second in 100..400 {
            assert_eq!(cluster.check(second, 0, &mut bucket), Ok(true));
            copy.extend(bucket.iter().filter(|_| is_replicated));
            assert_ne!(cluster.check(second, 1, &mut copy), Ok(true));
        }
        assert_eq!(cluster.check(400, 1, &mut copy), verdict);
        assert_eq!(
            [1, 0, 1].map(|it| cluster.check(401, it, &mut bucket).unwrap()),
            [false, true, true]
        );
    }
}

#[test]
fn an_emptied_store_needs_a_claim() {
    let ((mut cluster, mut old), mut empty) = (running(&[1]), Bucket::new());
    assert_eq!(cluster.check(100, 0, &mut empty), Err(NotOwner::Empty));
    let claim = cluster.view(0, &empty).claim();
    empty.insert(OwnerMarker::Token(claim.issued));
    cluster.ownership = Some(claim);
    assert_eq!(cluster.check(101, 0, &mut empty), Ok(true));
    assert_eq!(cluster.check(101, 0, &mut old), Err(NotOwner::OutdatedCopy));
}
