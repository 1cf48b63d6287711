//! A queue between units that counts its bytes. It never waits: it signals its consumer when it
//! ceases to be empty, and a producer that respects a bound checks [`Queue::bytes`].

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::unit::Signal;

/// The outcome of taking from the queue.
#[derive(Debug)]
pub(crate) enum Taken<T> {
    Items(Vec<T>),
    Nothing,
    /// Closed, and empty.
    Closed,
}

#[derive(Debug)]
struct Inner<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
    closed: bool,
}

/// First in, first out.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    inner: Mutex<Inner<T>>,
    /// The signal of the unit that takes the items.
    pub consumer: Arc<Signal>,
}

impl<T> Queue<T> {
    pub fn new() -> Queue<T> {
        Queue {
            inner: Mutex::new(Inner {
                items: VecDeque::new(),
                bytes: 0,
                closed: false,
            }),
            consumer: Arc::default(),
        }
    }

    /// Adds an item. Returns it if the queue is closed.
    pub fn push(&self, item: T, bytes: usize) -> Result<(), T> {
        if self.push_quietly(item, bytes)? {
            self.consumer.set();
        }
        Ok(())
    }

    /// Like [`Queue::push`], but returns whether the consumer has to be signalled.
    pub fn push_quietly(&self, item: T, bytes: usize) -> Result<bool, T> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(item);
        }
        inner.items.push_back((item, bytes));
        inner.bytes += bytes;
        Ok(inner.items.len() == 1)
    }

    /// Takes the queued items: at least one, and about `bytes_max` at most.
    pub fn take(&self, bytes_max: usize) -> Taken<T> {
        let mut inner = self.inner.lock();
        if inner.items.is_empty() {
            return if inner.closed {
                Taken::Closed
            } else {
                Taken::Nothing
            };
        }
        let (mut items, mut taken) = (Vec::new(), 0);
        while let Some((_, bytes)) = inner.items.front() {
            if taken > 0 && taken + bytes > bytes_max {
                break;
            }
            taken += bytes;
            items.extend(inner.items.pop_front().map(|(item, _)| item));
        }
        inner.bytes -= taken;
        Taken::Items(items)
    }

    /// Closes the queue. Items in it can still be taken.
    pub fn close(&self) {
        self.inner.lock().closed = true;
        self.consumer.set();
    }

    /// Closes the queue and returns the items in it.
    pub fn abort(&self) -> Vec<T> {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.bytes = 0;
        let items = inner.items.drain(..).map(|(item, _)| item).collect();
        drop(inner);
        self.consumer.set();
        items
    }

    /// Whether the queue is closed.
    pub fn is_closed(&self) -> bool {
        self.inner.lock().closed
    }

    pub fn is_empty(&self) -> bool {
        self.inner.lock().items.is_empty()
    }

    /// The bytes that are queued now.
    pub fn bytes(&self) -> usize {
        self.inner.lock().bytes
    }
}
