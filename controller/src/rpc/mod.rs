//! The controllers' service for brokers. Each file implements one call.

mod control;
mod convert;
mod decide;
mod history;
mod inspect;
mod operations;
mod quorum;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use ottla_controller_core::Request as Ask;
use ottla_model::error::ApiError;
use ottla_model::{IncarnationId, NodeId};
use ottla_proto::handlers::ControllerService;
use ottla_proto::status::to_status;
use ottla_proto::{latency, v1};
use ottla_shell::Peer;
use parking_lot::Mutex;
use tonic::{Request, Response, Status, Streaming};

use crate::active::{Decided, Decisions};
use crate::contacts::ContactBook;
use crate::feed::Feed;
use crate::history::History;
use crate::liveness::Prober;
use crate::quorum::Quorum;
use crate::sizes::Sizes;

/// How long decisions may take whose callers do not say.
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// Timings of the calls.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    pub beat_interval: Duration,
    pub session_timeout: Duration,
    pub watch_stall: Duration,
}

/// The service.
#[derive(Clone)]
pub struct ControllerHandler {
    pub decisions: Decisions,
    pub quorum: Arc<Quorum>,
    pub feed: Arc<Feed>,
    pub timings: Timings,
    pub prober: Prober,
    /// The brokers that reached this controller while another was active.
    pub contacts: ContactBook,
    pub history: History,
    pub sizes: Sizes,
    /// The certificates that each controller has reported last.
    pub certificates: Arc<Mutex<BTreeMap<NodeId, Vec<v1::CertificateView>>>>,
}

impl ControllerHandler {
    async fn decide_by(&self, request: Ask, timeout: Duration) -> Result<Decided, ApiError> {
        self.decisions.ask(request, timeout).await
    }

    /// Notes that a broker can reach this controller.
    fn note_contact(&self, broker: i32, incarnation: &[u8]) {
        if let Some(incarnation) = IncarnationId::from_slice(incarnation) {
            let image = self.feed.current().image;
            self.contacts.note(&image, NodeId(broker), incarnation);
        }
    }
}

fn refuse(error: ApiError) -> Status {
    to_status(&error)
}

impl ControllerService for ControllerHandler {
    type ControlStream = BoxStream<'static, Result<v1::ControlResponse, Status>>;
    type WatchMetadataStream = BoxStream<'static, Result<v1::WatchMetadataResponse, Status>>;

    async fn control(
        &self,
        request: Request<Streaming<v1::ControlRequest>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        Ok(Response::new(control::serve(
            self.clone(),
            Peer::of(&request),
            request.into_inner(),
        )))
    }

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let stream = watch::serve(self, request.into_inner()).map_err(refuse)?;
        Ok(Response::new(stream))
    }

    async fn alter_partitions(
        &self,
        request: Request<v1::AlterPartitionsRequest>,
    ) -> Result<Response<v1::AlterPartitionsResponse>, Status> {
        Peer::of(&request).check(NodeId(request.get_ref().broker_id))?;
        let request = convert::alter_partitions(request.into_inner()).map_err(refuse)?;
        let decided = self.decide_by(request, DECISION_TIMEOUT).await;
        let decided = decided.map_err(refuse)?;
        let response = convert::partitions_altered(decided.reply).map_err(refuse)?;
        Ok(Response::new(response))
    }

    async fn report_damage(
        &self,
        request: Request<v1::ReportDamageRequest>,
    ) -> Result<Response<v1::ReportDamageResponse>, Status> {
        Peer::of(&request).check(NodeId(request.get_ref().broker_id))?;
        let request = convert::report_damage(request.into_inner()).map_err(refuse)?;
        let decided = self.decide_by(request, DECISION_TIMEOUT).await;
        let decided = decided.map_err(refuse)?;
        convert::done(decided.reply).map_err(refuse)?;
        Ok(Response::new(v1::ReportDamageResponse {
            metadata_offset: decided.offset.0,
        }))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<v1::AllocateProducerIdsRequest>,
    ) -> Result<Response<v1::AllocateProducerIdsResponse>, Status> {
        Peer::of(&request).check(NodeId(request.get_ref().broker_id))?;
        let request = convert::allocate_producer_ids(request.into_inner());
        let decided = self.decide_by(request, DECISION_TIMEOUT).await;
        let decided = decided.map_err(refuse)?;
        let response = convert::producer_ids(decided.reply).map_err(refuse)?;
        Ok(Response::new(response))
    }

    async fn decide(
        &self,
        request: Request<v1::DecideRequest>,
    ) -> Result<Response<v1::DecideResponse>, Status> {
        let response = decide::serve(self, request.into_inner()).await;
        response.map(Response::new).map_err(refuse)
    }

    async fn inspect_quorum(
        &self,
        _request: Request<v1::InspectQuorumRequest>,
    ) -> Result<Response<v1::InspectQuorumResponse>, Status> {
        inspect::serve(self).map(Response::new).map_err(refuse)
    }

    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let checked = operations::check_stop(self, request.get_ref()).await;
        checked.map(Response::new).map_err(refuse)
    }

    async fn plan_reassignment(
        &self,
        request: Request<v1::PlanReassignmentRequest>,
    ) -> Result<Response<v1::PlanReassignmentResponse>, Status> {
        let planned = operations::plan(self, request.into_inner()).await;
        planned.map(Response::new).map_err(refuse)
    }

    async fn change_quorum(
        &self,
        request: Request<v1::ChangeQuorumRequest>,
    ) -> Result<Response<v1::ChangeQuorumResponse>, Status> {
        let response = quorum::serve(self, request.into_inner()).await;
        response.map(Response::new).map_err(refuse)
    }

    async fn report_contact(
        &self,
        request: Request<v1::ReportContactRequest>,
    ) -> Result<Response<v1::ReportContactResponse>, Status> {
        Peer::of(&request).check(NodeId(request.get_ref().broker_id))?;
        let request = request.into_inner();
        self.note_contact(request.broker_id, &request.incarnation_id);
        Ok(Response::new(v1::ReportContactResponse {}))
    }

    async fn report_latency(
        &self,
        request: Request<v1::ReportLatencyRequest>,
    ) -> Result<Response<v1::ReportLatencyResponse>, Status> {
        let node = NodeId(request.get_ref().node_id);
        Peer::of(&request).check(node)?;
        let (request, image) = (request.into_inner(), self.feed.current().image);
        if image.has_node(node)
            && image.cluster_id.map(|it| it.to_string()) == Some(request.cluster_id)
        {
            let report = request.measurements.into_iter().map(latency::decode);
            let report = report.collect::<Result<_, _>>().map_err(refuse)?;
            self.decisions.on_latency(node, report);
            let mut certificates = self.certificates.lock();
            certificates.insert(node, request.certificates);
            certificates.retain(|node, _| image.controllers.contains_key(node));
        }
        Ok(Response::new(v1::ReportLatencyResponse {}))
    }

    async fn list_contacts(
        &self,
        _request: Request<v1::ListContactsRequest>,
    ) -> Result<Response<v1::ListContactsResponse>, Status> {
        let contacts = self.contacts.list();
        Ok(Response::new(v1::ListContactsResponse { contacts }))
    }

    async fn read_history(
        &self,
        request: Request<v1::ReadHistoryRequest>,
    ) -> Result<Response<v1::ReadHistoryResponse>, Status> {
        let request = request.into_inner().request.unwrap_or_default();
        let response = history::read(self, request).await;
        response.map(Response::new).map_err(refuse)
    }

    async fn read_metadata_at(
        &self,
        request: Request<v1::ReadMetadataAtRequest>,
    ) -> Result<Response<v1::ReadMetadataAtResponse>, Status> {
        let response = history::metadata_at(self, request.into_inner()).await;
        response.map(Response::new).map_err(refuse)
    }
}
