//! Checks that the brokers have the same store. Each leaves a marker in it, and uploads only while
//! it finds those of most active brokers. Otherwise a wrong URL, or a directory that is not
//! mounted, would leave one copy of records where no other broker finds it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ottla_broker_core::tier::{Activity, Sharing};
use ottla_model::NodeId;
use ottla_model::error::ApiError;
use tokio::time::{Instant, sleep};

use super::{Tiering, storage_error};

const INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long other brokers may take to leave their markers, before that is reported.
const GRACE: Duration = Duration::from_secs(3);

impl Tiering {
    pub(super) async fn check_sharing(&self, local: NodeId) {
        let mut failing_since = None;
        loop {
            sleep(RETRY_INTERVAL).await;
            if self.image.current().tiers.is_empty() {
                continue;
            }
            let began = Instant::now();
            match self.compare_markers(local).await {
                Ok(()) => {
                    failing_since = None;
                    self.resolve(Activity::Check, None);
                    sleep(INTERVAL).await;
                }
                Err(error) if failing_since.get_or_insert(began).elapsed() > GRACE => {
                    self.report(Activity::Check, None, &error);
                    sleep(RETRY_INTERVAL).await;
                }
                Err(_) => {}
            }
        }
    }

    async fn compare_markers(&self, local: NodeId) -> Result<(), ApiError> {
        let (found, image) = (self.bucket.markers().await?, self.image.current());
        let active = image.brokers.values().filter(|it| !it.fenced);
        let others = active.map(|it| it.broker).filter(|it| *it != local);
        let Sharing { missing, is_shared } = Sharing::of(others, |it| found.contains(it));
        let missing = Vec::from_iter(missing.iter().map(|it| it.0));
        self.is_shared.store(is_shared, Relaxed);
        if !found.contains(&local) {
            self.bucket.put_marker(local).await?;
        }
        if missing.is_empty() {
            return Ok(());
        }
        let effect = if is_shared {
            ""
        } else {
            ", so nothing is uploaded"
        };
        Err(storage_error(format!(
            "the brokers {missing:?} have not written to this broker's object store{effect}; all \
             need the same tiered_storage.url"
        )))
    }
}
