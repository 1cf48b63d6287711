//! Founding of the cluster, and registration of brokers and controllers.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::{
    BrokerRegistered, BrokerRegistration, Cause, ClusterCreated, ControllerActivated,
    ControllerRegistered, ControllerRegistration, Endpoint, LEVEL_BEST_COPY, MetadataImage,
    Predecessor,
};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, ClusterId, ErrorCode, Instant, NodeId};

use crate::cluster_config::{outvoted, register_static};
use crate::damage::forget_all_replicas;
use crate::draft::Draft;
use crate::fencing::fence;
use crate::release::{at_level, check_broker, raise_to_oldest};
use crate::request::{RegisterBroker, RegisterController, Reply};
use crate::session::{Liveness, Sessions};

/// Founds the cluster, once.
pub(crate) fn found(
    draft: &mut Draft,
    cluster_id: ClusterId,
    random: u128,
    config: &crate::ControllerConfig,
) -> Result<Reply, ApiError> {
    match draft.image().cluster_id {
        None => {
            draft.push(ClusterCreated {
                cluster_id,
                given_id: config.given_cluster_id.clone(),
            })?;
            draft.push(at_level(config.initial_level))?;
            if !config.initial_users.is_empty() {
                crate::access::alter(draft, random, config.initial_users.clone())?;
            }
        }
        Some(existing) if existing == cluster_id => {}
        Some(existing) => {
            let message = format!("the cluster was already bootstrapped as {existing}");
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
        }
    }
    Ok(Reply::Done)
}

/// Notes since when a controller decides. No other decision comes before this one.
pub(crate) fn activate(
    draft: &mut Draft,
    controller: NodeId,
    activation_id: u64,
    predecessor: Option<Predecessor>,
) -> Result<Reply, ApiError> {
    let last = draft.image().activations.iter().next_back();
    if last.is_none_or(|last| last.id != activation_id) {
        draft.push(ControllerActivated {
            controller,
            activation_id,
            predecessor,
        })?;
    }
    raise_to_oldest(draft)?;
    Ok(Reply::Done)
}

/// Notes where a controller can be reached.
pub(crate) fn register_controller(
    draft: &mut Draft,
    request: RegisterController,
) -> Result<Reply, ApiError> {
    let registration = ControllerRegistration {
        controller: request.controller,
        directory: request.directory,
        internal_endpoint: request.internal_endpoint.clone(),
        version: request.version.clone(),
    };
    let image = draft.image();
    if !image.is_removed_controller(request.controller)
        && image.controllers.get(&request.controller) != Some(&registration)
    {
        draft.push(ControllerRegistered {
            controller: request.controller,
            directory: request.directory,
            internal_endpoint: request.internal_endpoint,
            version: request.version,
        })?;
    }
    Ok(Reply::Done)
}

/// For how long the address of a broker that is down is kept for it. After that, a broker with
/// another node id may take its place there.
const ADDRESS_KEPT: Duration = Duration::from_secs(60);

/// What a registration comes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Admitted {
    pub epoch: BrokerEpoch,
    /// The epoch under which the broker served last, if its directory knows nothing of that.
    pub outdated: Option<BrokerEpoch>,
    /// Another broker with the same client address, which both had before.
    pub same_address_as: Option<NodeId>,
    pub outvoted: Vec<String>,
}

/// Registers a broker process, or amends the registration of the same process.
pub(crate) fn register_broker(
    draft: &mut Draft,
    sessions: &Sessions,
    now: Instant,
    gone: &BTreeSet<NodeId>,
    request: RegisterBroker,
) -> Result<Admitted, ApiError> {
    check_cluster(draft.image(), &request)?;
    check_broker(draft.image(), &request.version)?;
    check_directory(draft.image(), &request)?;
    register_static(draft, gone, request.broker, &request.static_configs)?;
    let same_address_as = check_client_address(draft.image(), sessions, now, &request)?;
    let outvoted = outvoted(draft.image(), &request.static_configs);
    let admitted = |epoch, outdated| Admitted {
        epoch,
        outdated,
        same_address_as,
        outvoted,
    };
    let broker = request.broker;
    let existing = draft.image().broker(broker).cloned();
    let same_process = existing
        .as_ref()
        .filter(|existing| existing.incarnation == request.incarnation);
    if let Some(existing) = same_process {
        return amend(draft, existing, request).map(|epoch| admitted(epoch, None));
    }
    if let Some(existing) = &existing {
        check_successor(sessions, now, existing, &request)?;
        fence(draft, gone, broker, existing.epoch, Cause::Registration)?;
    }
    let was_clean = |it: &BrokerRegistration| request.previous_broker_epoch == Some(it.epoch);
    let began_unclean =
        draft.image().level() >= LEVEL_BEST_COPY && !existing.as_ref().is_none_or(was_clean);
    let same_directory = existing.filter(|existing| existing.directory == request.directory);
    let outdated = match &same_directory {
        Some(existing) => existing.served_since(request.last_broker_epoch),
        None => None,
    };
    let lost = match same_directory {
        None => Some(Cause::DirectoryLost),
        Some(_) => outdated.map(|_| Cause::DirectoryOutdated),
    };
    if let Some(cause) = lost {
        forget_all_replicas(draft, gone, broker, cause)?;
    }
    let broker_epoch = BrokerEpoch(draft.image().offset.0);
    draft.push(record_of(request, began_unclean))?;
    Ok(admitted(broker_epoch, outdated))
}

fn check_cluster(image: &MetadataImage, request: &RegisterBroker) -> Result<(), ApiError> {
    let broker = request.broker;
    match image.cluster_id {
        Some(cluster) if cluster == request.cluster_id => Ok(()),
        Some(cluster) => {
            let message = format!(
                "the data directory of broker {broker} belongs to cluster {}, but this is cluster \
                 {cluster}; use an empty directory, or correct the list of controllers. If a \
                 wiped controller has founded that cluster, keep this directory and stop that \
                 controller",
                request.cluster_id
            );
            Err(ApiError::new(ErrorCode::InconsistentClusterId, message).in_field("cluster_id"))
        }
        None => {
            let message =
                format!("broker {broker} cannot register: the cluster is not bootstrapped yet");
            Err(ApiError::new(ErrorCode::NodeStarting, message))
        }
    }
}

/// A directory belongs to one broker. Two brokers must not serve copies of it.
fn check_directory(image: &MetadataImage, request: &RegisterBroker) -> Result<(), ApiError> {
    let mut others = image
        .brokers
        .values()
        .filter(|b| b.broker != request.broker);
    match others.find(|other| other.directory == request.directory) {
        None => Ok(()),
        Some(other) => {
            let message = format!(
                "the data directory of broker {} has id {}, which is registered for broker {}; a \
                 copied directory cannot be used by another broker",
                request.broker, request.directory, other.broker
            );
            let error = ApiError::new(ErrorCode::DuplicateBrokerRegistration, message);
            Err(error.in_field("directory"))
        }
    }
}

/// A client address leads to one broker: what another one leads would be out of reach behind it.
/// The address belongs to the broker that had it first, until that one has been down for
/// [`ADDRESS_KEPT`] or is unregistered.
///
/// Brokers that shared an address before this registration go on, because a restart must not take
/// a serving broker away. Returns the other one then.
fn check_client_address(
    image: &MetadataImage,
    sessions: &Sessions,
    now: Instant,
    request: &RegisterBroker,
) -> Result<Option<NodeId>, ApiError> {
    let (broker, address) = (request.broker, &request.client_endpoint);
    let is_same = |other: &Endpoint| {
        other.port == address.port && other.host.eq_ignore_ascii_case(&address.host)
    };
    let kept_until = |other: &BrokerRegistration| {
        let heard = sessions.last_contact(other.broker);
        heard.map_or(Instant::ZERO, |at| at + ADDRESS_KEPT)
    };
    let mut others = image.brokers.values().filter(|other| {
        let is_kept = !other.fenced || kept_until(other) > now;
        other.broker != broker && is_same(&other.client_endpoint) && is_kept
    });
    let Some(other) = others.next() else {
        return Ok(None);
    };
    let existing = image.broker(broker);
    if existing.is_some_and(|existing| is_same(&existing.client_endpoint)) {
        return Ok(Some(other.broker));
    }
    let mut message = format!(
        "broker {broker} advertises {address} to clients, which is the address of broker {}; set \
         advertise.client to an address of its own",
        other.broker
    );
    if other.fenced {
        let seconds = kept_until(other).since(now).as_millis().div_ceil(1_000);
        message.push_str(&format!(
            ", or, if it replaces broker {}, unregister that one or wait {seconds} s",
            other.broker
        ));
    }
    let error = ApiError::new(ErrorCode::DuplicateBrokerRegistration, message);
    Err(error.in_field("client_endpoint"))
}

/// A new process of a broker can register only when the old one is no longer alive. If this
/// controller never heard the old one, a process on the same directory may replace it, because the
/// directory is locked by one process at a time.
fn check_successor(
    sessions: &Sessions,
    now: Instant,
    existing: &BrokerRegistration,
    request: &RegisterBroker,
) -> Result<(), ApiError> {
    let until = match sessions.liveness(now, existing.broker, existing.epoch) {
        Liveness::Gone => return Ok(()),
        Liveness::Unseen { .. } if existing.directory == request.directory => return Ok(()),
        Liveness::Unseen { until } | Liveness::Alive { until } => until,
    };
    let message = format!(
        "broker {} is already running at {}, and its session lasts for another {} ms; \
         stop that process, or give this broker another node id",
        existing.broker,
        existing.internal_endpoint,
        until.since(now).as_millis(),
    );
    let error = ApiError::new(ErrorCode::DuplicateBrokerRegistration, message);
    Err(error.in_field("broker"))
}

fn amend(
    draft: &mut Draft,
    existing: &BrokerRegistration,
    request: RegisterBroker,
) -> Result<BrokerEpoch, ApiError> {
    if existing.directory != request.directory {
        let message = format!(
            "incarnation {} of broker {} registered with directory {} and cannot change to \
             directory {}",
            existing.incarnation, existing.broker, existing.directory, request.directory
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("directory"));
    }
    let unchanged = existing.client_endpoint == request.client_endpoint
        && existing.internal_endpoint == request.internal_endpoint
        && *existing.listeners == request.listeners
        && *existing.static_configs == request.static_configs
        && existing.rack == request.rack
        && existing.version == request.version;
    if !unchanged {
        draft.push(record_of(request, existing.began_unclean))?;
    }
    Ok(existing.epoch)
}

fn record_of(request: RegisterBroker, began_unclean: bool) -> BrokerRegistered {
    BrokerRegistered {
        broker: request.broker,
        incarnation: request.incarnation,
        directory: request.directory,
        client_endpoint: request.client_endpoint,
        internal_endpoint: request.internal_endpoint,
        rack: request.rack,
        listeners: request.listeners,
        static_configs: request.static_configs,
        began_unclean,
        version: request.version,
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{MetadataRecord, decode_snapshot, encode_snapshot};

    use super::*;
    use crate::fixture::{Fixture, registration};
    use crate::request::Request;

    /// Stops the broker and has it register again on the same directory, which states this epoch.
    fn restart(
        fixture: &mut Fixture,
        broker: i32,
        incarnation: u8,
        last: Option<BrokerEpoch>,
    ) -> (Option<BrokerEpoch>, Vec<MetadataRecord>) {
        fixture.disconnect(broker);
        let request = RegisterBroker {
            last_broker_epoch: last,
            previous_broker_epoch: last,
            ..registration(broker, incarnation)
        };
        match fixture.decide(Request::RegisterBroker(request)) {
            Ok((Reply::BrokerRegistered { outdated, .. }, records)) => (outdated, records),
            other => panic!("{other:?}"),
        }
    }

    /// Connects and unfences a broker that has registered.
    fn unfence(fixture: &mut Fixture, broker: i32) {
        let epoch = fixture.epoch(broker);
        fixture
            .core
            .on_connected(fixture.now, NodeId(broker), epoch);
        let outcome = fixture.beat(broker);
        fixture.must(outcome.needs_decision.expect("a ready broker is unfenced"));
    }

    /// Broker `broker` with the client address of broker `like`.
    fn at_the_address_of(like: i32, broker: i32, incarnation: u8) -> RegisterBroker {
        RegisterBroker {
            client_endpoint: registration(like, 1).client_endpoint,
            ..registration(broker, incarnation)
        }
    }

    #[test]
    fn a_broker_with_the_client_address_of_another_is_refused_and_told_which_and_what_to_set() {
        let mut fixture = Fixture::with_brokers(2);
        let taken = || Request::RegisterBroker(at_the_address_of(2, 3, 3));
        let refused = fixture.refused(taken());
        assert_eq!(refused.code, ErrorCode::DuplicateBrokerRegistration);
        assert_eq!(refused.field.as_deref(), Some("client_endpoint"));
        for part in ["broker 3", "address of broker 2", "advertise.client"] {
            assert!(refused.message.contains(part), "{refused}");
        }
        // A broker that changes its own address to that of another is refused alike.
        fixture.disconnect(1);
        fixture.refused(Request::RegisterBroker(at_the_address_of(2, 1, 11)));
        // While broker 2 is restarted, nobody takes its place.
        fixture.disconnect(2);
        fixture.fence(2);
        let refused = fixture.refused(taken());
        assert!(refused.message.contains("wait 60 s"), "{refused}");
        fixture.start(2, 22);
    }

    #[test]
    fn a_broker_may_take_the_address_of_one_that_is_gone_for_good() {
        let mut fixture = Fixture::with_brokers(2);
        fixture.disconnect(2);
        fixture.fence(2);
        fixture.advance(ADDRESS_KEPT);
        fixture.must(Request::RegisterBroker(at_the_address_of(2, 3, 3)));
    }

    #[test]
    fn brokers_that_shared_an_address_before_go_on_with_a_warning() {
        let mut fixture = Fixture::with_brokers(1);
        // As a version that did not check addresses left them.
        let mut delta = ottla_metadata::MetadataDelta::new(fixture.image().clone().into());
        let record = record_of(at_the_address_of(1, 2, 2), false);
        delta.replay(&record.into()).unwrap();
        let image = std::sync::Arc::new(delta.apply());
        fixture.core.activate(fixture.now, image);
        let again = Request::RegisterBroker(at_the_address_of(1, 2, 22));
        match fixture.decide(again).unwrap().0 {
            Reply::BrokerRegistered {
                same_address_as, ..
            } => assert_eq!(same_address_as, Some(NodeId(1))),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_directory_restored_from_an_older_copy_counts_as_lost_even_if_all_brokers_restart() {
        let mut fixture = Fixture::with_brokers(3);
        let old = fixture.epoch(1);
        restart(&mut fixture, 1, 11, Some(old));
        unfence(&mut fixture, 1);
        let served = fixture.epoch(1);
        let topic = fixture.topic("t", &[1, 2, 3], &[]);
        // Nobody is left who could fence the others: all stop, the restored one registers first.
        for broker in [3, 2] {
            fixture.disconnect(broker);
            fixture.fence(broker);
        }
        fixture.disconnect(1);
        fixture.fence(1);
        assert_eq!(fixture.state(topic), "isr [1] elr [2] leader 0");
        let (outdated, _) = restart(&mut fixture, 1, 12, Some(old));
        assert_eq!(outdated, Some(served));
        unfence(&mut fixture, 1);
        assert!(!fixture.partition(topic).isr.contains(&NodeId(1)));
        assert_eq!(fixture.partition(topic).leader, None);
        let last = fixture.epoch(2);
        let (outdated, _) = restart(&mut fixture, 2, 22, Some(last));
        assert_eq!(outdated, None);
        unfence(&mut fixture, 2);
        assert_eq!(fixture.partition(topic).leader, Some(NodeId(2)));
    }

    #[test]
    fn a_directory_that_knows_the_epoch_its_broker_served_under_is_believed() {
        let mut fixture = Fixture::with_brokers(2);
        let topic = fixture.topic("t", &[1], &[]);
        let served = fixture.epoch(1);
        let (outdated, records) = restart(&mut fixture, 1, 11, Some(served));
        assert_eq!(outdated, None);
        let kinds: Vec<_> = records.iter().map(MetadataRecord::kind).collect();
        assert!(
            !kinds.is_empty() && fixture.partition(topic).isr == [NodeId(1)],
            "{kinds:?}"
        );
        // It crashed before it had noted its last epoch, under which it never served.
        assert!(fixture.epoch(1) > served);
        let (outdated, _) = restart(&mut fixture, 1, 12, Some(served));
        assert_eq!(outdated, None);
        // A build that does not note epochs.
        unfence(&mut fixture, 1);
        assert_eq!(restart(&mut fixture, 1, 13, None).0, None);
        assert_eq!(fixture.partition(topic).isr, [NodeId(1)]);
    }

    #[test]
    fn the_epoch_that_a_broker_served_under_outlives_snapshots_and_ends_with_its_directory() {
        let mut fixture = Fixture::with_brokers(1);
        let served = fixture.epoch(1);
        let of = |image: &MetadataImage| image.broker(NodeId(1)).and_then(|it| it.served_epoch);
        assert_eq!(of(fixture.image()), Some(served));
        restart(&mut fixture, 1, 11, Some(served));
        assert_eq!(of(fixture.image()), Some(served));
        let restored = decode_snapshot(encode_snapshot(fixture.image())).unwrap();
        assert_eq!(of(&restored), Some(served));
        fixture.disconnect(1);
        fixture.must(Request::RegisterBroker(RegisterBroker {
            directory: ottla_model::DirectoryId::from_bytes([99; 16]),
            ..registration(1, 12)
        }));
        assert_eq!(of(fixture.image()), None);
    }
}
