//! Serves the pipelined requests of a connection at the same time, and answers them in order.

use std::collections::VecDeque;
use std::pin::pin;

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::mpsc;

/// The most requests of one connection that are served at once. Further requests wait.
pub const IN_FLIGHT_MAX: usize = 16;

/// Requests that have begun go on while `send` waits for the client. They may hold a permit or a
/// lock that other connections need.
pub async fn answer_in_order<F: Future, S: Future<Output = Result<(), E>>, E>(
    mut waiting: mpsc::Receiver<F>,
    send: impl Fn(F::Output) -> S,
) -> Result<(), E> {
    let (mut begun, mut unsent) = (FuturesOrdered::new(), VecDeque::new());
    let mut has_more = true;
    while has_more || !begun.is_empty() {
        tokio::select! {
            next = waiting.recv(), if has_more && begun.len() < IN_FLIGHT_MAX => match next {
                Some(request) => begun.push_back(request),
                None => has_more = false,
            },
            Some(answer) = begun.next(), if !begun.is_empty() => unsent.push_back(answer),
        }
        while let Some(answer) = unsent.pop_front() {
            let mut sending = pin!(send(answer));
            loop {
                tokio::select! {
                    biased;
                    sent = &mut sending => break sent?,
                    Some(answer) = begun.next() => unsent.push_back(answer),
                }
            }
        }
    }
    Ok(())
}
