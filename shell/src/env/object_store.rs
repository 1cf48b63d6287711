//! The store in which brokers keep the records of tiered topics.

use std::fmt::Debug;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

pub type StoreFuture<'a, T> = BoxFuture<'a, io::Result<T>>;

/// Keys are paths with `/`, and never get another content. A call that fails may still take effect,
/// even later.
pub trait ObjectStore: Debug + Send + Sync + 'static {
    /// Stores the parts as one object, durably.
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> StoreFuture<'a, ()>;

    /// Fails with [`io::ErrorKind::NotFound`] if there is no such object. The range may reach
    /// beyond its end.
    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes>;

    /// The keys that begin with this path and a `/`, in any order, with their sizes.
    fn list(&self, folder: &str) -> BoxStream<'_, io::Result<(String, u64)>>;

    /// An object that does not exist is no error.
    fn delete(&self, keys: Vec<String>) -> StoreFuture<'_, ()>;
}
