//! Erases removed records from the files of a broker, and deletes the folders that were set aside
//! when their records are removed, too.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_log::{Eraser, LogError, LogStore, SetAside};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicId};
use ottla_shell::{error_chain, tasks};
use parking_lot::Mutex;

use crate::dirs::{LogDir, LogDirs};

/// What to erase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The records that were removed before the previous erasure.
    Older,
    All,
    /// All removed records, and every folder that was set aside.
    AllAndSetAside,
}

/// The state of erasure in one log directory.
pub struct DirErasure {
    eraser: Arc<tokio::sync::Mutex<Eraser>>,
    /// As last listed.
    folders: Mutex<Vec<SetAside>>,
    /// The deleted topics whose folders have not been looked for yet.
    deleted_topics: Mutex<BTreeSet<TopicId>>,
}

impl DirErasure {
    pub fn of(store: &LogStore) -> DirErasure {
        let erasure = DirErasure {
            eraser: Arc::new(store.eraser().into()),
            folders: Mutex::default(),
            deleted_topics: Mutex::default(),
        };
        erasure.list_folders(store);
        erasure
    }

    /// The folders that were set aside, as of a few seconds ago.
    pub fn folders(&self) -> Vec<SetAside> {
        self.folders.lock().clone()
    }

    /// Blocks.
    pub fn list_folders(&self, store: &LogStore) {
        if let Ok(folders) = store.folders_set_aside() {
            *self.folders.lock() = folders;
        }
    }

    pub fn note_deleted(&self, topic: TopicId) {
        self.deleted_topics.lock().insert(topic);
    }
}

impl LogDirs {
    /// Deletes the folders of deleted topics, and those whose lost records lie below the start of
    /// their log. With `all`, deletes every folder. Blocks.
    pub fn give_up_folders(&self, dir: &LogDir, all: bool) -> Result<(), LogError> {
        let deleted = dir.erasure.deleted_topics.lock().clone();
        for folder in dir.store.folders_set_aside()? {
            let start = folder
                .id
                .and_then(|id| self.get(id))
                .map(|it| it.log_start());
            let has_expired = folder
                .loss
                .as_ref()
                .zip(start)
                .is_some_and(|(loss, start)| {
                    let mut ranges = loss.offsets.iter();
                    ranges.all(|(from, to)| to.unwrap_or(from.next()) <= start)
                });
            if all || has_expired || folder.id.is_some_and(|id| deleted.contains(&id.topic)) {
                tracing::info!(folder = %folder.path.display(), "deleting a folder that was set aside");
                dir.store.give_up(&folder)?;
            }
        }
        (dir.erasure.deleted_topics.lock()).retain(|topic| !deleted.contains(topic));
        dir.erasure.list_folders(&dir.store);
        Ok(())
    }

    /// Erases removed records in all directories.
    ///
    /// # Errors
    /// Some remain. The other directories are erased all the same.
    pub async fn erase(self: &Arc<Self>, scope: Scope) -> Result<(), ApiError> {
        let offline = self.offline().into_iter();
        let mut failures = Vec::from_iter(offline.map(|(path, _)| (path, "it is offline".into())));
        for dir in self.online() {
            let mut eraser = Arc::clone(&dir.erasure.eraser).lock_owned().await;
            let (dirs, erased_dir) = (Arc::clone(self), Arc::clone(dir));
            let erased = tasks::blocking(move || {
                dirs.give_up_folders(&erased_dir, scope == Scope::AllAndSetAside)?;
                match scope {
                    Scope::Older => eraser.erase_older(),
                    Scope::All | Scope::AllAndSetAside => eraser.erase_all(),
                }
            });
            let why = match erased.await {
                Some(Ok(true)) => continue,
                Some(Err(error)) => error_chain(&error),
                _ => "a log is being compacted or waits for its repair; try again".to_owned(),
            };
            failures.push((dir.path.clone(), why));
        }
        failures.first().map_or(Ok(()), |(path, why)| {
            let message = format!("removed records remain in {}: {why}", path.display());
            Err(ApiError::new(ErrorCode::StorageError, message))
        })
    }
}
