//! A store that takes over rotated credentials without a restart.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::Bytes;
use futures::StreamExt;
use futures::lock::Mutex;
use futures::stream::{self, BoxStream};
use ottla_shell::env::{self, ObjectStore, StoreFuture};

use crate::{Access, Store};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Reads the options anew. Blocks.
type ReadAccess = Arc<dyn Fn() -> Result<Access, String> + Send + Sync>;

pub struct ReloadingStore {
    url: String,
    read_access: ReadAccess,
    current: Mutex<OpenStore>,
}

struct OpenStore {
    store: Arc<Store>,
    fingerprint: u64,
    checked_at: Instant,
    /// Why the changed options cannot be used. The earlier options stay in use meanwhile.
    error: Option<String>,
}

impl ReloadingStore {
    pub fn in_cloud(url: &str, read_access: ReadAccess) -> Result<ReloadingStore, String> {
        let access = read_access()?;
        let current = Mutex::new(OpenStore {
            fingerprint: access.fingerprint(),
            store: Arc::new(Store::in_cloud(url, &access)?),
            checked_at: Instant::now(),
            error: None,
        });
        Ok(ReloadingStore {
            url: url.to_owned(),
            read_access,
            current,
        })
    }

    async fn store(&self) -> Arc<Store> {
        let mut current = self.current.lock().await;
        if current.checked_at.elapsed() >= CHECK_INTERVAL {
            let (url, read_access, known) = (
                self.url.clone(),
                Arc::clone(&self.read_access),
                current.fingerprint,
            );
            let reopened = env::spawn_blocking(move || {
                let access = read_access()?;
                let changed = Some(access.fingerprint()).filter(|it| *it != known);
                changed
                    .map(|it| Ok((it, Arc::new(Store::in_cloud(&url, &access)?))))
                    .transpose()
            });
            let reopened = reopened
                .await
                .unwrap_or_else(|error| Err(error.to_string()));
            if let Err(error) = &reopened
                && current.error.as_ref() != Some(error)
            {
                tracing::warn!(error, "cannot reload the options of the object store");
            }
            current.error = reopened.as_ref().err().cloned();
            current.checked_at = Instant::now();
            if let Ok(Some((fingerprint, store))) = reopened {
                tracing::info!("reloaded the options of the object store");
                current.fingerprint = fingerprint;
                current.store = store;
            }
        }
        Arc::clone(&current.store)
    }
}

/// Without the credentials.
impl fmt::Debug for ReloadingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReloadingStore").finish_non_exhaustive()
    }
}

impl ObjectStore for ReloadingStore {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> StoreFuture<'a, ()> {
        Box::pin(async move { self.store().await.put(key, parts).await })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move { self.store().await.get(key, range).await })
    }

    fn list(&self, folder: &str) -> BoxStream<'_, io::Result<(String, u64)>> {
        let folder = folder.to_owned();
        stream::once(self.store())
            .flat_map(move |store| store.listing(&folder))
            .boxed()
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<'_, ()> {
        Box::pin(async move { self.store().await.delete(keys).await })
    }
}
