//! Ends a call when its user's access ends. The other calls of the connection go on: behind a
//! proxy, those belong to other users.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;

/// Serves a call until `revoked` yields the status that ends it.
pub async fn serve<F>(
    revoked: BoxFuture<'static, Status>,
    request: Request<Body>,
    call: impl FnOnce(Request<Body>) -> F,
) -> Response<Body>
where
    F: Future<Output = Result<Response<Body>, Infallible>>,
{
    let revoked = revoked.shared();
    let wrap = |body, is_response| {
        Body::new(RevocableBody {
            body: Some(body),
            revoked: revoked.clone(),
            is_response,
        })
    };
    let answering = call(request.map(|it| wrap(it, false)));
    tokio::select! {
        biased;
        status = revoked.clone() => status.into_http(),
        Ok(response) = answering => response.map(|it| wrap(it, true)),
    }
}

struct RevocableBody {
    /// `None` after the revocation.
    body: Option<Body>,
    revoked: Shared<BoxFuture<'static, Status>>,
    is_response: bool,
}

impl http_body::Body for RevocableBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        let Poll::Ready(status) = this.revoked.poll_unpin(context) else {
            return Pin::new(body).poll_frame(context);
        };
        this.body = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(match this.is_response {
            true => status
                .add_header(&mut trailers)
                .map(|()| Frame::trailers(trailers)),
            false => Err(status),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
