//! Finds out who calls before a service does: by the header `authorization`, or else by the
//! certificate of the connection.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderMap, HeaderValue, Request, Response, header};
use ottla_access::Principal;
use ottla_broker_admin::BrokerCell;
use ottla_broker_admin::identify::{Proof, malformed};
use ottla_broker_base::certified;
use ottla_broker_base::config::BrokerConfig;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::status::to_status;
use ottla_shell::Connection;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::call::{client_of, proxied_address};

/// Calls that may last longer than the identity of their client.
const STREAMS: [&str; 5] = [
    "/Produce",
    "/Fetch",
    "/Subscribe",
    "/JoinGroup",
    "/WatchCluster",
];

/// A service whose callers are known.
#[derive(Clone)]
pub struct Identified<S> {
    service: S,
    cell: BrokerCell,
    /// Known before the broker has started.
    config: Arc<BrokerConfig>,
}

impl<S> Identified<S> {
    pub fn new(service: S, cell: BrokerCell, config: Arc<BrokerConfig>) -> Identified<S> {
        Identified {
            service,
            cell,
            config,
        }
    }
}

impl<S: NamedService> NamedService for Identified<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Identified<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let connection = request.extensions().get::<Connection>();
        let policy = self.config.login_at(connection);
        if !policy.checks_credentials || !request.headers().contains_key(header::AUTHORIZATION) {
            // The console's certificate vouches for an address. It lends no permissions.
            let is_own = proxied_address(connection, request.headers()).is_none();
            let principal = certified(connection).filter(|_| is_own);
            let principal = principal.unwrap_or_else(Principal::anonymous);
            if principal.is_anonymous() && policy.is_required {
                let message = "this cluster serves only clients that authenticate";
                return refused(ApiError::new(ErrorCode::SaslAuthenticationFailed, message));
            }
            request.extensions_mut().insert(principal);
            return Box::pin(self.service.call(request));
        }
        // The clone has not been polled. The services behind are always ready.
        let clone = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, clone);
        let identifying = identify(self.cell.clone(), &request);
        Box::pin(async move {
            match identifying.await {
                Ok(principal) => {
                    request.extensions_mut().insert(principal);
                    service.call(request).await
                }
                Err(error) => Ok(to_status(&error).into_http()),
            }
        })
    }
}

type Answer = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

fn refused(error: ApiError) -> Answer {
    Box::pin(std::future::ready(Ok(to_status(&error).into_http())))
}

fn identify(
    cell: BrokerCell,
    request: &Request<Body>,
) -> impl Future<Output = Result<Principal, ApiError>> + Send + use<> {
    let proof = proof(request.headers());
    let connection = request.extensions().get::<Connection>().cloned();
    let agent = request.headers().get(header::USER_AGENT);
    let agent = agent.and_then(|agent| agent.to_str().ok());
    let proxied = proxied_address(connection.as_ref(), request.headers());
    let mut caller = client_of(connection, agent.unwrap_or_default());
    caller.address = proxied.or(caller.address);
    let path = request.uri().path();
    let is_stream = STREAMS.iter().any(|method| path.ends_with(method));
    async move {
        let broker = cell.get()?;
        let proof = proof?;
        let is_by_password = !matches!(proof, Proof::Token(_));
        let access = Arc::clone(&broker.image.current().access);
        let identity = broker.identify(&caller, proof).await?;
        if let (true, true, Some(connection)) = (is_by_password, is_stream, &caller.connection) {
            let (now, user) = (&broker.image.current().access, identity.principal.name());
            broker.logins.add(&access, now, connection, user);
        }
        if let (Some(until), Some(connection), true) =
            (identity.until_ms, &caller.connection, is_stream)
        {
            let left = until.saturating_sub(broker.clock.wall().0);
            connection.close_after(Duration::from_millis(u64::try_from(left).unwrap_or(0)));
        }
        Ok(identity.principal)
    }
}

fn proof(headers: &HeaderMap) -> Result<Proof, ApiError> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    match (all.next().map(HeaderValue::to_str), all.next()) {
        (Some(Ok(text)), None) => Proof::parse(text),
        _ => Err(malformed()),
    }
}
