//! Counts what clients use of their quotas. Whoever used more is served all the same, and then has
//! to pause. Changes of topics are refused, as in Kafka, and so are schema registry requests.
//!
//! The broker that a client is connected to counts. Calls that it forwards are not counted again.

use std::net::IpAddr;
use std::time::Duration;

use ottla_access::{Limit, LimitKey, Payer};
use ottla_broker_base::Caller;
use ottla_broker_base::work::Work;
use ottla_metadata::MetadataImage;
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant};

use crate::BrokerContext;

impl BrokerContext {
    /// The quota that holds for a caller; `None` for most callers of most clusters.
    fn quota(&self, caller: &Caller, key: LimitKey) -> Option<(Payer, Limit)> {
        let image = self.image.current();
        let quotas = &image.access.quotas;
        if quotas.is_empty() || caller.is_forwarded() {
            return None;
        }
        let user = caller.principal.as_ref()?;
        quotas.of_client(user.name(), &caller.client_id, key)
    }

    fn time(&self) -> Duration {
        self.clock.now().since(Instant::ZERO)
    }

    /// Whether anybody's use is limited.
    pub fn has_quotas(&self) -> bool {
        !self.image.current().access.quotas.is_empty()
    }

    /// Counts what a caller used, and returns how long it has to pause.
    pub fn count_use(&self, caller: &Caller, key: LimitKey, amount: f64) -> Duration {
        match self.quota(caller, key) {
            Some(quota) => self.meters.add(self.time(), key, quota, amount),
            None => Duration::ZERO,
        }
    }

    /// A stopwatch for a request, which runs if the caller's time is limited.
    pub fn work_for(&self, caller: &Caller) -> Work {
        Work::new(self.quota(caller, LimitKey::RequestPercentage).is_some())
    }

    /// Counts the time for which a thread has worked for a caller until now, and has read from and
    /// written to its connection.
    pub fn count_work(&self, caller: &Caller, work: &Work) -> Duration {
        if !work.is_counted() {
            return Duration::ZERO;
        }
        let connection = caller.connection.as_ref();
        let io = connection.map(|it| it.usage().take_io_time());
        let percent = (work.take() + io.unwrap_or_default()).as_secs_f64() * 100.0;
        self.count_use(caller, LimitKey::RequestPercentage, percent)
    }

    /// How long a caller still has to pause.
    pub fn pause_of(&self, caller: &Caller, key: LimitKey) -> Duration {
        match self.quota(caller, key) {
            Some(quota) => self.meters.pause(self.time(), key, quota),
            None => Duration::ZERO,
        }
    }

    /// Waits until a caller may go on, at most for half of its patience. For calls whose client
    /// does not learn how long to pause.
    pub async fn pause_before(&self, caller: &Caller, key: LimitKey, patience: Duration) {
        let pause = self.pause_of(caller, key).min(patience / 2);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits until a caller may go on, and refuses the call if that takes longer than `wait_max`.
    pub async fn pause_or_refuse(
        &self,
        caller: &Caller,
        key: LimitKey,
        wait_max: Duration,
    ) -> Result<(), ApiError> {
        let pause = self.pause_of(caller, key);
        if !pause.is_zero() {
            tokio::time::sleep(pause.min(wait_max)).await;
        }
        match pause > wait_max {
            true => Err(used_up(key, pause - wait_max)),
            false => Ok(()),
        }
    }

    /// The most bytes of one response to a consumer, so that the pause after it is short.
    pub fn fetch_bytes_max(&self, caller: &Caller) -> usize {
        let key = LimitKey::ConsumerByteRate;
        let quota = self.quota(caller, key);
        quota.map_or(usize::MAX, |(_, limit)| key.burst(limit) as usize)
    }

    /// How long a new connection from an address has to wait until it is served.
    pub fn pause_of_connection(&self, address: IpAddr) -> Duration {
        let image = self.image.current();
        match image.access.quotas.of_address(address) {
            Some(quota) => {
                let key = LimitKey::ConnectionCreationRate;
                self.meters.add(self.time(), key, quota, 1.0)
            }
            None => Duration::ZERO,
        }
    }

    /// Counts the partitions that a request is about to create or delete. Refuses it if earlier
    /// ones have used up the quota.
    pub fn admit_change(
        &self,
        caller: &Caller,
        request: &AdminRequest,
    ) -> Result<Admitted, ApiError> {
        let key = LimitKey::ControllerMutationRate;
        let partitions = match self.quota(caller, key).is_some() {
            true => partitions_changed(&self.image.current(), request),
            false => 0,
        };
        if partitions == 0 {
            return Ok(Admitted(0.0));
        }
        let pause = self.pause_of(caller, key);
        if !pause.is_zero() {
            return Err(used_up(key, pause));
        }
        let amount = partitions as f64;
        self.count_use(caller, key, amount);
        Ok(Admitted(amount))
    }

    /// Gives back what an admitted request did not change after all.
    pub fn not_changed(&self, caller: &Caller, Admitted(amount): Admitted) {
        if amount > 0.0 {
            self.count_use(caller, LimitKey::ControllerMutationRate, -amount);
        }
    }
}

fn used_up(key: LimitKey, pause: Duration) -> ApiError {
    let seconds = pause.as_secs_f64().max(0.1);
    let message = format!("the quota {key} is used up; retry in {seconds:.1} seconds");
    ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
}

/// A pause as responses tell it, in milliseconds. One that is shorter is told as one.
pub fn throttle_time_ms(pause: Duration) -> u32 {
    u32::try_from(pause.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX)
}

/// The partitions that were counted for a request.
#[must_use]
pub struct Admitted(f64);

/// How many partitions a request creates or deletes.
fn partitions_changed(image: &MetadataImage, request: &AdminRequest) -> usize {
    let count = |name: &str| {
        image
            .topic_by_name(name)
            .map_or(0, |it| it.partition_count())
    };
    let number = |count: i32| usize::try_from(count).unwrap_or(0);
    match request {
        AdminRequest::CreateTopic(create) if !create.validate_only => {
            match create.assignments.len() {
                0 => number(
                    create
                        .partitions
                        .unwrap_or(image.cluster_config().partitions),
                ),
                assigned => assigned,
            }
        }
        AdminRequest::CreatePartitions(create) if !create.validate_only => {
            number(create.total).saturating_sub(count(create.name.as_str()))
        }
        AdminRequest::DeleteTopic(delete) => count(delete.name.as_str()),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use ottla_access::{AccessChange, Entity, EntityName};
    use ottla_broker_base::memory::CallBudget;
    use ottla_broker_base::{Isolation, Listener};
    use ottla_broker_replicas::fixture::{LoneBroker, caller};
    use ottla_metadata::AccessChanged;
    use ottla_model::admin::{CreatePartitions, DeleteTopic};
    use ottla_model::{Offset, PartitionIndex, TopicName};

    use super::*;
    use crate::DataPlane;
    use crate::fetch::{Fetch, FetchPart, fetch};
    use crate::lookup::{PartitionRef, TopicRef};

    fn quota(key: LimitKey, limit: f64) -> AccessChanged {
        AccessChanged(AccessChange::SetLimit {
            entity: Entity::User(EntityName::Default),
            key,
            limit: Limit::new(limit),
        })
    }

    #[tokio::test]
    async fn use_counts_once_and_only_where_there_is_a_quota() {
        let lone = LoneBroker::start(DataPlane::start);
        let key = LimitKey::ProducerByteRate;
        let write = |caller: &Caller| lone.broker.count_use(caller, key, 30_000.0);
        assert_eq!(write(&caller()), Duration::ZERO);
        lone.set_access([quota(key, 10_000.0)]);
        let forwarded = Caller {
            listener: Listener::Internal,
            ..caller()
        };
        let itself = Caller {
            principal: None,
            ..caller()
        };
        assert_eq!(
            [forwarded, itself].map(|it| write(&it)),
            [Duration::ZERO; 2]
        );
        assert_eq!(write(&caller()), Duration::from_secs(2));
        lone.set_access([]);
        assert_eq!(lone.broker.pause_of(&caller(), key), Duration::ZERO);
    }

    #[tokio::test]
    async fn a_consumer_over_its_quota_gets_less_and_never_nothing() {
        let lone = LoneBroker::start(DataPlane::start);
        for _ in 0..4 {
            lone.write(10_000).await;
        }
        let budget = CallBudget::of_stream(&lone.broker.unread, None);
        let read = async || {
            let request = Fetch {
                max_wait: Duration::ZERO,
                min_bytes: 1,
                max_bytes: 1_000_000,
                isolation: Isolation::Uncommitted,
                rack: None,
                parts: vec![FetchPart {
                    is_strict: false,
                    at: PartitionRef {
                        topic: TopicRef::Name("t"),
                        partition: PartitionIndex(0),
                    },
                    offset: Offset(0),
                    max_bytes: 1_000_000,
                    leader_epoch: None,
                }],
                trace: None,
            };
            let fetched = fetch(&lone.broker, &caller(), &request, &budget).await;
            let fetched = fetched.expect("records");
            let batches = &fetched.parts[0].batches;
            let bytes: usize = batches.iter().map(bytes::Bytes::len).sum();
            (bytes / 10_000, !fetched.pause.is_zero())
        };
        assert_eq!(read().await, (4, false));
        lone.set_access([quota(LimitKey::ConsumerByteRate, 25_000.0)]);
        assert_eq!(read().await, (2, false));
        lone.set_access([quota(LimitKey::ConsumerByteRate, 5_000.0)]);
        assert_eq!(read().await, (1, true));
    }

    #[tokio::test]
    async fn partitions_are_created_and_deleted_until_the_quota_is_used_up() {
        let lone = LoneBroker::start(DataPlane::start);
        let broker = &lone.broker;
        let name = || TopicName::new("t").unwrap();
        let grow = |total, validate_only| {
            AdminRequest::CreatePartitions(CreatePartitions {
                name: name(),
                total,
                assignments: Vec::new(),
                validate_only,
                repeated_from: None,
            })
        };
        let delete = AdminRequest::DeleteTopic(DeleteTopic {
            name: name(),
            topic: None,
            repeated_for: None,
        });
        lone.set_access([quota(LimitKey::ControllerMutationRate, 0.1)]);
        let admit = |request: &AdminRequest| broker.admit_change(&caller(), request);
        let admitted = admit(&grow(101, false)).map_err(|it| it.code).unwrap();
        let refused = admit(&delete).err().map(|error| error.code);
        assert_eq!(refused, Some(ErrorCode::ThrottlingQuotaExceeded));
        assert!(admit(&grow(101, true)).is_ok(), "nothing changes");
        broker.not_changed(&caller(), admitted);
        assert!(admit(&delete).is_ok());
    }

    #[tokio::test]
    async fn connections_of_one_address_wait_and_those_of_others_do_not() {
        let lone = LoneBroker::start(DataPlane::start);
        let [one, other] = [1, 2].map(|last| IpAddr::from([192, 0, 2, last]));
        let named = |limit| {
            AccessChanged(AccessChange::SetLimit {
                entity: Entity::Address(EntityName::Named(one.to_string())),
                key: LimitKey::ConnectionCreationRate,
                limit: Limit::new(limit),
            })
        };
        lone.set_access([named(1.0)]);
        let pauses =
            [one, one, one, other].map(|it| lone.broker.pause_of_connection(it).as_secs_f64());
        let rounded = pauses.map(f64::round);
        assert_eq!(rounded, [0.0, 1.0, 2.0, 0.0]);
    }
}
