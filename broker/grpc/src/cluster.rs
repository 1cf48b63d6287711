//! `ClusterService`: describes the cluster, once or on every change.

mod founding;

use std::sync::Arc;

use ottla_broker_admin::shown::Shown;
use ottla_broker_admin::{Broker, BrokerCell, advertised};
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::held_body::{Encoded, Held};
use ottla_proto::handlers::ClusterService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tokio_stream::Empty;
use tonic::{Request, Response, Status};

use super::view;
use super::watch::{Watches, watch};
pub use founding::Founding;

/// The service over one broker.
#[derive(Clone)]
pub struct ClusterRpc {
    pub cell: BrokerCell,
    pub watches: Arc<Watches>,
}

impl ClusterRpc {
    /// The broker, or why it cannot describe the cluster yet.
    async fn broker(&self) -> Result<&Arc<Broker>, Status> {
        match (self.cell.get(), self.cell.ready()) {
            (Err(_), Some(broker)) => {
                let refusal = self.watches.founding.refusal(broker).await;
                Err(to_status(&refusal))
            }
            (broker, _) => broker.map_err(|error| to_status(&error)),
        }
    }
}

impl ClusterService for ClusterRpc {
    /// Stays empty. The body of the response is replaced by messages that are encoded once for all
    /// watches.
    type WatchClusterStream = Empty<Result<v1::WatchClusterResponse, Status>>;

    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        let broker = self.broker().await?;
        let caller = caller(&request, Listener::Client);
        let request = request.into_inner();
        let image = broker.image.current();
        let mut cluster = view::cluster(broker, &image, caller.listener_name());
        if !request.without_topics {
            let shown = Shown::new(broker, &caller, request.topics);
            let topics = shown.topics(broker, &image);
            cluster.topics = topics.map(|topic| view::topic(&image, topic)).collect();
        }
        Ok(Response::new(v1::DescribeClusterResponse {
            cluster: Some(cluster),
        }))
    }

    async fn watch_cluster(
        &self,
        request: Request<v1::WatchClusterRequest>,
    ) -> Result<Response<Self::WatchClusterStream>, Status> {
        let broker = self.broker().await?.clone();
        let caller = caller(&request, Listener::Client);
        advertised::check(&broker, &caller);
        let seat = self.watches.enter(caller.connection.as_ref());
        let seat = seat.map_err(|error| to_status(&error))?;
        let wanted = request.into_inner().topics;
        let held = Held::default();
        let mut response = Response::new(tokio_stream::empty());
        let messages = watch(broker, caller, seat, held.clone(), wanted);
        Encoded::instead_of(&mut response, messages);
        held.until_sent(&mut response);
        Ok(response)
    }
}
