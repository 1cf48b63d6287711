//! The object stores of tiered storage, on the crate `object_store`. Knows nothing of what the
//! objects hold.

mod clouds;
mod options;
mod reloading;

use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::{fmt, io};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, ObjectStore as _, ObjectStoreExt};
use ottla_shell::env::{self, ObjectStore, StoreFuture};

pub use clouds::Access;
pub use options::parse_options;
pub use reloading::ReloadingStore;

type AnyStore = Box<dyn object_store::ObjectStore>;

/// A bucket or a directory. Opening it sends no request and creates nothing.
pub struct Store {
    objects: PrefixStore<AnyStore>,
    directory: Option<PathBuf>,
}

impl Store {
    /// `url` is `s3://`, `gs://` or `az://`, a bucket, and optionally a prefix.
    pub fn in_cloud(url: &str, access: &Access) -> Result<Store, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        if bucket.is_empty() || !bucket.chars().all(is_allowed) || prefix.contains('?') {
            return Err(
                "the URL must be like s3://BUCKET/PREFIX, without a host or a query".into(),
            );
        }
        let prefix = Path::parse(prefix).map_err(|error| error.to_string())?;
        Ok(Store {
            objects: PrefixStore::new(clouds::open(scheme, bucket, access)?, prefix),
            directory: None,
        })
    }

    fn listing(&self, folder: &str) -> BoxStream<'static, io::Result<(String, u64)>> {
        let objects = self.objects.list(Some(&folder.into()));
        objects
            .map(|it| it.map(|it| (it.location.into(), it.size)).map_err(io_error))
            .boxed()
    }

    pub fn in_directory(dir: &std::path::Path) -> Result<Store, String> {
        let prefix = resolved(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let files = LocalFileSystem::new().with_fsync(true);
        Ok(Store {
            objects: PrefixStore::new(Box::new(files), prefix),
            directory: Some(dir.to_owned()),
        })
    }
}

/// Without `..` and links, although the end of the path may not exist yet.
fn resolved(dir: &std::path::Path) -> Result<Path, Box<dyn std::error::Error>> {
    let dir = std::path::absolute(dir)?;
    let existing = dir.ancestors().find(|it| it.exists()).unwrap_or(&dir);
    let whole = existing.canonicalize()?.join(dir.strip_prefix(existing)?);
    Ok(Path::from_absolute_path(whole)?)
}

/// Creates a missing directory durably, for this user only. Its parent must exist.
fn create_private(dir: &std::path::Path) -> io::Result<()> {
    let created = match std::fs::DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| std::fs::File::open(dir.join(".."))?.sync_all()),
    };
    created.map_err(|error| io::Error::other(format!("cannot create {}: {error}", dir.display())))
}

/// Without the credentials.
impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

/// One line with the store's message or the root cause. It has no query of a URL, which may hold a
/// SAS token.
fn io_error(error: Error) -> io::Error {
    let mut text = error.to_string();
    let causes = std::iter::successors(std::error::Error::source(&error), |it| it.source());
    if let Some(root) = causes
        .last()
        .map(ToString::to_string)
        .filter(|it| !text.contains(it))
    {
        text = format!("{text}: {root}");
    }
    let element = |name| Some(text.split_once(name)?.1.split_once('<')?.0);
    if let Some((code, message)) = element("<Code>").zip(element("<Message>")) {
        text = format!("{code}: {message}");
    }
    let words = text
        .split_whitespace()
        .map(|word| match word.split_once('?') {
            Some((url, _)) if url.contains("://") => url,
            _ => word,
        });
    let kind = match error {
        Error::NotFound { .. } => io::ErrorKind::NotFound,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, words.collect::<Vec<_>>().join(" "))
}

impl ObjectStore for Store {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            if let Some(dir) = self.directory.clone() {
                let created = env::spawn_blocking(move || create_private(&dir)).await;
                created.map_err(io::Error::other)??;
            }
            let put = self
                .objects
                .put(&key.into(), parts.into_iter().collect())
                .await;
            put.map(drop).map_err(io_error)
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        async move {
            self.objects
                .get_range(&key.into(), range)
                .await
                .map_err(io_error)
        }
        .boxed()
    }

    fn list(&self, folder: &str) -> BoxStream<'_, io::Result<(String, u64)>> {
        self.listing(folder)
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<'_, ()> {
        let paths = stream::iter(keys).map(|it| Ok(it.into()));
        let mut results = self.objects.delete_stream(paths.boxed());
        Box::pin(async move {
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(io_error(error)),
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn a_directory_lists_whole_folders_and_deletes_twice() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("node")).unwrap();
        let store = Store::in_directory(&dir.path().join("node/../my bücket")).unwrap();
        for key in ["t/1/a", "t/10/b"] {
            store
                .put(key, vec!["ab".into(), "cd".into()])
                .await
                .unwrap();
        }
        assert!(dir.path().join("my bücket/t/1/a").is_file());
        assert_eq!(store.get("t/1/a", 1..3).await.unwrap(), "bc");
        let listed: Vec<_> = store
            .list("t/1")
            .map_ok(|it| it.0)
            .try_collect()
            .await
            .unwrap();
        assert_eq!(listed, ["t/1/a"]);
        store.delete(listed.clone()).await.unwrap();
        store.delete(listed).await.unwrap();
        let missing = store.get("t/1/a", 0..1).await.unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn an_error_has_no_token() {
        let (store, source) = ("Azure", "GET https://host/a?sig=secret\nfailed".into());
        let text = io_error(Error::Generic { store, source }).to_string();
        assert!(text.ends_with("GET https://host/a failed"), "{text}");
    }
}
