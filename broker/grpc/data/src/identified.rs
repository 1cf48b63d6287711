//! Finds out who calls before a service does: by the header `authorization`, or else by the
//! certificate of the connection.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, header};
use ottla_access::Principal;
use ottla_broker_admin::BrokerCell;
use ottla_broker_admin::identify::{Proof, malformed};
use ottla_broker_base::Caller;
use ottla_broker_base::certified;
use ottla_broker_base::config::BrokerConfig;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::status::to_status;
use ottla_shell::Connection;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::call::{PasswordVersion, client_of, proxied_address};
use super::revocable;

/// This call outlives a change of the caller's own password. Access is confirmed before the change.
const ALTER_ACCESS: &str = "/ottla.v1.AccessService/AlterAccess";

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
        let has_proof =
            policy.checks_credentials && request.headers().contains_key(header::AUTHORIZATION);
        if !has_proof {
            // The console's certificate vouches for an address. It lends no permissions.
            let is_own = proxied_address(connection, request.headers()).is_none();
            let principal = certified(connection).filter(|_| is_own);
            let principal = principal.unwrap_or_else(Principal::anonymous);
            if principal.is_anonymous() && policy.is_required {
                let message = "this cluster serves only clients that authenticate";
                return refused(ApiError::new(ErrorCode::SaslAuthenticationFailed, message));
            }
            request.extensions_mut().insert(principal);
            if !self.config.is_secured() {
                return Box::pin(self.service.call(request));
            }
        }
        // The clone has not been polled. The services behind are always ready.
        let clone = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, clone);
        let (cell, mut caller) = (self.cell.clone(), caller_of(&request));
        let proof = has_proof.then(|| proof(request.headers()));
        Box::pin(async move {
            let revoked = match admit(&cell, &mut caller, proof).await {
                Ok(revoked) => revoked.filter(|_| request.uri().path() != ALTER_ACCESS),
                Err(error) => return Ok(to_status(&error).into_http()),
            };
            let extensions = request.extensions_mut();
            caller.principal.and_then(|it| extensions.insert(it));
            caller
                .password_version
                .and_then(|it| extensions.insert(PasswordVersion(it)));
            match revoked {
                Some(revoked) => {
                    Ok(revocable::serve(revoked, request, |it| service.call(it)).await)
                }
                None => service.call(request).await,
            }
        })
    }
}

type Answer = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

fn refused(error: ApiError) -> Answer {
    Box::pin(std::future::ready(Ok(to_status(&error).into_http())))
}

fn caller_of(request: &Request<Body>) -> Caller {
    let connection = request.extensions().get::<Connection>().cloned();
    let agent = request.headers().get(header::USER_AGENT);
    let agent = agent.and_then(|agent| str::from_utf8(agent.as_bytes()).ok());
    let proxied = proxied_address(connection.as_ref(), request.headers());
    let mut caller = client_of(connection, agent.unwrap_or_default());
    caller.address = proxied.or(caller.address);
    caller.principal = request.extensions().get().cloned().or(caller.principal);
    caller
}

/// Checks a caller. Returns the future that ends with the caller's access, if that can end.
async fn admit(
    cell: &BrokerCell,
    caller: &mut Caller,
    proof: Option<Result<Proof, ApiError>>,
) -> Result<Option<BoxFuture<'static, Status>>, ApiError> {
    // A super user may ask a broker without metadata why it has none.
    let broker = Arc::clone(cell.ready().map_or_else(|| cell.get(), Ok)?);
    let until_ms = match proof {
        Some(proof) => cell.get()?.identify(caller, proof?).await?,
        None => None,
    };
    broker.check_not_revoked(caller)?;
    if until_ms.is_none() && !broker.is_revocable(caller) {
        return Ok(None);
    }
    let left_ms =
        until_ms.map(|it| u64::try_from(it.saturating_sub(broker.clock.wall().0)).unwrap_or(0));
    let (left, caller) = (
        left_ms.map_or(Duration::MAX, Duration::from_millis),
        caller.clone(),
    );
    Ok(Some(Box::pin(async move {
        let revoked = timeout(
            left,
            broker.wait_until_revoked(|| broker.check_not_revoked(&caller)),
        )
        .await;
        let reason = revoked.map_or("the token or the session has expired".to_owned(), |it| {
            it.message
        });
        // The call may have had an effect. Its client calls again, with its current credentials.
        to_status(&ApiError::new(ErrorCode::NetworkException, reason))
    })))
}

fn proof(headers: &HeaderMap) -> Result<Proof, ApiError> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    match (all.next().map(HeaderValue::to_str), all.next()) {
        (Some(Ok(text)), None) => Proof::parse(text),
        _ => Err(malformed()),
    }
}
