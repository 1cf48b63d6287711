use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use ottla_broker_base::identity::BrokerIdentity;
use ottla_log::RealDisk;
use ottla_metadata::{Endpoint, MetadataImage, encode_snapshot};
use ottla_model::NodeId;
use ottla_proto::status::to_status;
use ottla_proto::v1::controller_service_server::{ControllerService, ControllerServiceServer};
use ottla_shell::Dialer;
use tonic::service::Routes;
use tonic::{Request, Streaming};

use super::*;
use crate::image::ImageStore;

/// A controller whose history misses so many records.
struct FakeController {
    id: i32,
    missing: i64,
}

macro_rules! fake {
    ($($name:ident: $request:ident -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl ControllerService for FakeController {
            type ControlStream = BoxStream<'static, Result<v1::ControlResponse, Status>>;
            type WatchMetadataStream =
                BoxStream<'static, Result<v1::WatchMetadataResponse, Status>>;

            async fn control(
                &self,
                _: Request<Streaming<v1::ControlRequest>>,
            ) -> Result<Response<Self::ControlStream>, Status> {
                Err(Status::unimplemented("not part of the fake"))
            }

            async fn watch_metadata(
                &self,
                _: Request<v1::WatchMetadataRequest>,
            ) -> Result<Response<Self::WatchMetadataStream>, Status> {
                Err(Status::unimplemented("not part of the fake"))
            }

            async fn read_history(
                &self,
                _: Request<v1::ReadHistoryRequest>,
            ) -> Result<Response<v1::ReadHistoryResponse>, Status> {
                Ok(Response::new(self.history()))
            }

            async fn read_metadata_at(
                &self,
                _: Request<v1::ReadMetadataAtRequest>,
            ) -> Result<Response<v1::ReadMetadataAtResponse>, Status> {
                self.metadata().map(Response::new)
            }

            $(async fn $name(
                &self,
                _: Request<v1::$request>,
            ) -> Result<Response<v1::$response>, Status> {
                Err(Status::unimplemented("not part of the fake"))
            })*
        }
    };
}

fake! {
    alter_partitions: AlterPartitionsRequest -> AlterPartitionsResponse;
    check_stop: CheckStopRequest -> CheckStopResponse;
    plan_reassignment: PlanReassignmentRequest -> PlanReassignmentResponse;
    report_damage: ReportDamageRequest -> ReportDamageResponse;
    allocate_producer_ids: AllocateProducerIdsRequest -> AllocateProducerIdsResponse;
    decide: DecideRequest -> DecideResponse;
    change_quorum: ChangeQuorumRequest -> ChangeQuorumResponse;
    inspect_quorum: InspectQuorumRequest -> InspectQuorumResponse;
    report_contact: ReportContactRequest -> ReportContactResponse;
    report_latency: ReportLatencyRequest -> ReportLatencyResponse;
    list_contacts: ListContactsRequest -> ListContactsResponse;
}

impl FakeController {
    fn history(&self) -> v1::ReadHistoryResponse {
        let gap = v1::HistoryGap {
            end_offset: self.missing,
            ..v1::HistoryGap::default()
        };
        v1::ReadHistoryResponse {
            response: Some(v1::DescribeHistoryResponse {
                gaps: (self.missing > 0).then_some(gap).into_iter().collect(),
                answered_by: self.id,
                ..v1::DescribeHistoryResponse::default()
            }),
        }
    }

    fn metadata(&self) -> Result<v1::ReadMetadataAtResponse, Status> {
        if self.missing > 0 {
            let error = ApiError::new(ErrorCode::InvalidRequest, "it does not reach back");
            return Err(to_status(&error));
        }
        Ok(v1::ReadMetadataAtResponse {
            records: encode_snapshot(&MetadataImage::default()),
            ..v1::ReadMetadataAtResponse::default()
        })
    }
}

async fn listen(routes: Routes) -> Endpoint {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let server = tonic::transport::Server::builder().add_routes(routes);
    tokio::spawn(server.serve_with_incoming(incoming));
    Endpoint::new("127.0.0.1", port)
}

/// Controllers whose histories miss so many records. The server of `None` fails every call.
async fn controllers(missing: &[Option<i64>]) -> (tempfile::TempDir, Controllers) {
    let mut endpoints = Vec::new();
    for (id, missing) in (1..).zip(missing) {
        let routes = match *missing {
            Some(missing) => {
                Routes::new(ControllerServiceServer::new(FakeController { id, missing }))
            }
            None => Routes::default(),
        };
        endpoints.push((NodeId(id), listen(routes).await));
    }
    let dir = tempfile::tempdir().expect("a directory");
    let identity = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).expect("an identity");
    let image = Arc::new(ImageStore::open(Arc::new(RealDisk), dir.path(), identity));
    let (dialer, runtime) = (Dialer::default(), tokio::runtime::Handle::current());
    (
        dir,
        Controllers::new(
            tokio::sync::watch::Sender::new(endpoints.into_iter().collect()),
            image,
            dialer,
            runtime,
        ),
    )
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

/// Which controller's history is believed.
async fn believed(missing: &[Option<i64>]) -> Result<i32, ApiError> {
    let (_dir, controllers) = controllers(missing).await;
    let asked = controllers.history(soon(), v1::DescribeHistoryRequest::default());
    asked.await.map(|response| response.answered_by)
}

#[tokio::test]
async fn the_controller_that_misses_the_fewest_records_is_believed() {
    assert_eq!(believed(&[Some(0), Some(0)]).await, Ok(1));
    assert_eq!(believed(&[Some(9), Some(4), Some(7)]).await, Ok(2));
    assert_eq!(believed(&[Some(9), None, Some(9)]).await, Ok(1));
}

#[tokio::test]
async fn the_metadata_of_a_time_comes_from_a_controller_that_has_it() {
    let (_dir, some) = controllers(&[Some(9), None, Some(0)]).await;
    let past = some.metadata_at(soon(), 1).await.expect("the metadata");
    assert_eq!(past.image, MetadataImage::default());
    let (_dir, none) = controllers(&[Some(9), Some(9)]).await;
    let refused = none.metadata_at(soon(), 1).await.expect_err("a refusal");
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
}
