//! A broker for the tests of the broker's crates.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::config::Runtimes;
use ottla_broker_base::identity::BrokerIdentity;
use ottla_broker_cluster::fixture::first_change;
use ottla_broker_core::partition::{Acks, Writer};
use ottla_log::{LogSettings, RealDisk};
use ottla_metadata::{AccessChanged, MetadataDelta, MetadataImage, MetadataRecord};
use ottla_model::batch::{BatchBuilder, BatchHeader, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{NodeId, Offset, PartitionIndex, TopicIdPartition};
use ottla_shell::metrics::Metrics;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::pending::PendingAppends;
use crate::recovery::{Recovered, Recovery};
use crate::replica::{ProduceInput, Replica};
pub use ottla_broker_cluster::fixture::{SUPER_USER, TOPIC, caller, config};
use ottla_broker_cluster::image::ImageChange;

/// A broker that leads the only partition of the topic `t`, and whose controller never answers.
/// `B` is the part of the broker that a test needs on top of the replicas.
pub struct LoneBroker<B = ()> {
    pub broker: B,
    pub recovered: Recovered,
    pub metrics: Metrics,
    /// The reasons for which the broker would have stopped.
    pub failures: Arc<Mutex<Vec<String>>>,
    tasks: JoinSet<()>,
    _dir: tempfile::TempDir,
    _controller: TcpListener,
}

impl LoneBroker {
    pub fn with_replicas_only() -> LoneBroker {
        LoneBroker::start(|_, _| ())
    }
}

impl<B> LoneBroker<B> {
    /// Starts the broker on the current runtime.
    pub fn start(assemble: fn(&Recovered, &mut JoinSet<()>) -> B) -> LoneBroker<B> {
        let dir = tempfile::tempdir().expect("a directory");
        let controller = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = controller.local_addr().expect("its address");
        let identity =
            BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).expect("an identity");
        let failures = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&failures);
        let recovery = Recovery {
            config: config(dir.path(), identity, address),
            runtimes: Runtimes {
                control: Handle::current(),
                background: Handle::current(),
                shards: vec![Handle::current()],
                tiering: None,
            },
            metrics: Metrics::new(),
            fatal: Arc::new(move |reason| noted.lock().push(reason)),
            dirs: Arc::default(),
        };
        let (recovered, mut tasks) = (recovery.run().expect("it recovers"), JoinSet::new());
        let broker = assemble(&recovered, &mut tasks);
        recovered.start(&mut tasks);
        let change = first_change();
        recovered.manager.apply(&change);
        recovered.image.publish(change);
        LoneBroker {
            broker,
            recovered,
            metrics: recovery.metrics,
            failures,
            tasks,
            _dir: dir,
            _controller: controller,
        }
    }

    /// Gives the broker these records, as if the controllers had committed them.
    pub fn apply(&self, records: impl IntoIterator<Item = MetadataRecord>) {
        let mut delta = MetadataDelta::new(self.recovered.image.current());
        for record in records {
            delta.replay(&record).expect("a valid record");
        }
        let change = ImageChange {
            image: Arc::new(delta.apply()),
            delta: Some(Arc::new(delta)),
        };
        self.recovered.manager.apply(&change);
        self.recovered.image.publish(change);
    }

    /// Replaces what the cluster stores about access.
    pub fn set_access(&self, changes: impl IntoIterator<Item = AccessChanged>) {
        let mut image = MetadataImage::clone(&self.recovered.image.current());
        image.access = Arc::default();
        let mut delta = MetadataDelta::new(Arc::new(image));
        for change in changes {
            delta.replay(&change.into()).expect("a change");
        }
        self.recovered.image.publish(ImageChange {
            image: Arc::new(delta.apply()),
            delta: Some(Arc::new(delta)),
        });
    }

    /// Ends the tasks, and closes the logs.
    pub async fn stop(mut self) {
        self.recovered.manager.stop_following();
        self.tasks.shutdown().await;
        for dir in self.recovered.manager.dirs().online() {
            dir.store.shutdown().expect("the logs close");
        }
    }

    pub fn replica(&self) -> Arc<Replica> {
        let id = TopicIdPartition::new(TOPIC, PartitionIndex(0));
        self.recovered.manager.get(id).expect("a replica")
    }

    /// Appends `count` records with values of so many bytes, each to a segment of its own. Then
    /// appends large records until the tail cache has none of the first `count`.
    pub async fn write_segments(&self, count: i64, bytes: usize) {
        let replica = self.replica();
        let log = replica.log();
        log.set_settings(LogSettings {
            segment_bytes: 1_024,
            ..log.settings()
        });
        for _ in 0..count {
            self.write(bytes).await;
        }
        let clock = self.recovered.replicas.clock;
        let deadline = clock.now() + Duration::from_secs(20);
        while !log.is_behind_cache(Offset(count - 1)) {
            assert!(clock.now() < deadline, "the tail cache keeps the records");
            self.write(500_000).await;
        }
    }

    /// Appends one record with a value of so many bytes, and waits until it is committed.
    pub async fn write(&self, bytes: usize) {
        self.write_record(None, Some(&vec![b'v'; bytes])).await;
    }

    /// Appends one record, and waits until it is committed.
    pub async fn write_record(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let clock = self.recovered.replicas.clock;
        let mut builder = BatchBuilder::new(Compression::None);
        let record = NewRecord {
            timestamp: clock.wall(),
            key,
            value,
            headers: &[],
        };
        builder.push(&record).expect("a record that fits");
        let batch = builder.build().expect("a batch");
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned();
        let (pending, appended) = PendingAppends::new(1, permit.expect("a permit"));
        let input = ProduceInput {
            acks: Acks::All,
            deadline: clock.now() + Duration::from_secs(20),
            expected_leader_epoch: None,
            writer: Writer::Producer { confirmed: None },
            header: BatchHeader::decode(&batch).expect("a header"),
            batch: batch.into(),
        };
        self.replica().produce(input, &pending, 0);
        let results = appended.await.expect("a result");
        assert!(results[0].is_ok(), "{results:?}");
    }
}
