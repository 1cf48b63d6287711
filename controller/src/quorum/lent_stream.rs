//! A stream that is lent to a connection's task, and taken back when its call ends.
//!
//! openraft's request streams to one peer share their state. One that outlived its call would
//! take requests from the next call's stream, and that peer would stay behind.

use std::sync::Arc;
use std::task::{Poll, Waker};

use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;

/// Drops the stream when it is dropped. The borrower then sees the stream's end.
pub struct Lender<S>(Arc<Mutex<Lent<S>>>);

struct Lent<S> {
    stream: Option<S>,
    borrower: Option<Waker>,
}

pub fn lend<S: Stream + Unpin>(stream: S) -> (Lender<S>, impl Stream<Item = S::Item>) {
    let lent = Arc::new(Mutex::new(Lent {
        stream: Some(stream),
        borrower: None,
    }));
    let lender = Lender(Arc::clone(&lent));
    let borrowed = futures::stream::poll_fn(move |context| {
        let Lent { stream, borrower } = &mut *lent.lock();
        let Some(stream) = stream else {
            return Poll::Ready(None);
        };
        *borrower = Some(context.waker().clone());
        stream.poll_next_unpin(context)
    });
    (lender, borrowed)
}

impl<S> Drop for Lender<S> {
    fn drop(&mut self) {
        let Lent { stream, borrower } = &mut *self.0.lock();
        *stream = None;
        if let Some(borrower) = borrower.take() {
            borrower.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_waiting_borrower_sees_the_end_and_the_stream_is_dropped_at_once() {
        let (sender, receiver) = mpsc::unbounded();
        let (lender, mut borrowed) = lend(receiver);
        sender.unbounded_send(1).unwrap();
        assert_eq!(borrowed.next().await, Some(1));
        let waiting = tokio::spawn(async move { borrowed.next().await });
        tokio::task::yield_now().await;
        drop(lender);
        assert!(sender.is_closed());
        assert_eq!(waiting.await.unwrap(), None);
    }
}
