//! A row of the table of APIs, and the orders in which requests are served.

use std::ops::RangeInclusive;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_kafka::{DecodeError, Message, Reader};

use super::call::{Answer, Answering, Call};
use super::{fetch, produce, share_fetch};

/// A request whose successor on the connection is read when this future is done.
pub type Beginning = BoxFuture<'static, Result<Answering, DecodeError>>;

/// Begins to serve a request.
pub type Begin = fn(Call, Reader) -> Beginning;

/// An API that clients may call.
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    /// The versions that `ApiVersions` names. Some clients infer features from the first one, even
    /// if they never use it.
    pub advertised: RangeInclusive<i16>,
    /// The first version that is served.
    pub served_from: i16,
    pub flexible_from: i16,
    pub begin: Begin,
}

/// The APIs that a connection serves.
#[derive(Clone, Copy)]
pub struct ApiTable {
    pub apis: &'static [Api],
    /// Answers an `ApiVersions` request of an unknown version, given its correlation id.
    pub unknown_api_versions: fn(i32) -> Answer,
}

impl ApiTable {
    /// The API with this key.
    pub fn get(&self, key: i16) -> Option<&'static Api> {
        self.apis.iter().find(|api| api.key == key)
    }
}

/// Serves a request beside those that follow it.
pub fn beside<M, F>(call: Call, reader: Reader, answer: impl FnOnce(Call, M) -> F) -> Beginning
where
    M: Message,
    F: Future<Output = Answer> + Send + 'static,
{
    let request = M::decode(reader, call.version);
    let answering = request.map(|request| answer(call, request).boxed());
    std::future::ready(answering).boxed()
}

/// Serves a request before the next one is read, because that one may depend on its effect.
pub fn in_turn<M, F>(call: Call, reader: Reader, answer: impl FnOnce(Call, M) -> F) -> Beginning
where
    M: Message,
    F: Future<Output = Answer> + Send + 'static,
{
    match M::decode(reader, call.version) {
        Ok(request) => {
            let answer = answer(call, request);
            async { Ok(std::future::ready(answer.await).boxed()) }.boxed()
        }
        Err(error) => std::future::ready(Err(error)).boxed(),
    }
}

/// Hands records or acknowledgements to the partitions before the next request is read. The
/// response follows when they are stored.
fn in_order<M, F>(call: Call, reader: Reader, begin: impl FnOnce(Call, M) -> F) -> Beginning
where
    M: Message,
    F: Future<Output = Answering> + Send + 'static,
{
    match M::decode(reader, call.version) {
        Ok(request) => begin(call, request).map(Ok).boxed(),
        Err(error) => std::future::ready(Err(error)).boxed(),
    }
}

// A future is compiled in the crate that boxes it. These functions keep the APIs that carry records
// in this crate, which is fully optimised.

pub fn produce(call: Call, reader: Reader) -> Beginning {
    let frame = reader.unread();
    in_order(call, reader, |call, request| {
        produce::begin(call, request, frame)
    })
}

pub fn fetch(call: Call, reader: Reader) -> Beginning {
    beside(call, reader, fetch::answer)
}

pub fn share_fetch(call: Call, reader: Reader) -> Beginning {
    in_order(call, reader, share_fetch::fetch)
}

pub fn share_acknowledge(call: Call, reader: Reader) -> Beginning {
    in_order(call, reader, share_fetch::acknowledge)
}
