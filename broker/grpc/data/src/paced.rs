//! Holds single calls of gRPC clients to their quota of time. Streams are held to theirs request by
//! request, where these are served.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::{Request, Response};
use ottla_access::LimitKey;
use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tower::Service;

use super::call::{caller, time_left};
use super::log::DEFAULT_PATIENCE;

/// A service whose calls wait while their client is over its quota.
#[derive(Clone)]
pub struct Paced<S> {
    service: S,
    cell: BrokerCell,
}

impl<S> Paced<S> {
    pub fn new(service: S, cell: &BrokerCell) -> Paced<S> {
        let cell = cell.clone();
        Paced { service, cell }
    }
}

impl<S: NamedService> NamedService for Paced<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Paced<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let broker = self.cell.ready().filter(|broker| broker.has_quotas());
        let Some(broker) = broker.cloned() else {
            return Box::pin(self.service.call(request));
        };
        let headers = MetadataMap::from_headers(request.headers().clone());
        let extensions = request.extensions().clone();
        let head = tonic::Request::from_parts(headers, extensions, ());
        let answering = self.service.call(request);
        Box::pin(async move {
            let (key, patience) = (
                LimitKey::RequestPercentage,
                time_left(&head, DEFAULT_PATIENCE),
            );
            let caller = caller(&head, Listener::Client);
            broker.pause_before(&caller, key, patience).await;
            let work = broker.work_for(&caller);
            let answered = work.on(answering).await;
            broker.count_work(&caller, &work);
            answered
        })
    }
}
