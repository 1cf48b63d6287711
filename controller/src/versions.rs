//! Keeps the registered versions of the controllers true. The active controller asks the others,
//! because a controller registers itself only when it becomes active.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::{RegisterController, Request};
use ottla_metadata::{LEVELS, release};
use ottla_model::{DirectoryId, NodeId};
use ottla_proto::v1::GreetResponse;
use tokio::time::sleep;

use crate::active::Decisions;
use crate::feed::Feed;
use crate::quorum::Quorum;

/// How often the others are asked.
const PAUSE: Duration = Duration::from_secs(1);
/// How often they are asked while the version of one is not known.
const PAUSE_AT_FIRST: Duration = Duration::from_millis(200);
const GREET_TIMEOUT: Duration = Duration::from_millis(500);
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// The task that asks.
pub struct Versions {
    decisions: Decisions,
    quorum: Arc<Quorum>,
    feed: Arc<Feed>,
    me: NodeId,
    /// The level whose upgrade was already suggested.
    suggested: u16,
}

impl Versions {
    pub fn new(
        decisions: Decisions,
        quorum: &Arc<Quorum>,
        feed: &Arc<Feed>,
        me: NodeId,
    ) -> Versions {
        Versions {
            decisions,
            quorum: Arc::clone(quorum),
            feed: Arc::clone(feed),
            me,
            suggested: 0,
        }
    }

    /// Runs until the consensus is gone.
    pub async fn run(mut self) {
        let mut status = self.decisions.status();
        while status.wait_for(|now| now.is_leader).await.is_ok() {
            let all_known = self.look().await;
            if all_known {
                self.suggest_upgrade();
            }
            sleep(if all_known { PAUSE } else { PAUSE_AT_FIRST }).await;
        }
    }

    /// Says once that the feature level can be raised.
    fn suggest_upgrade(&mut self) {
        let image = self.feed.current().image;
        let newest = LEVELS.iter().rfind(|level| level.number > image.level());
        let Some(newest) = newest.filter(|it| it.number != self.suggested) else {
            return;
        };
        let controllers = image.controllers.values();
        let is_older = |version: &str| release(version) < newest.since;
        if image.older_broker(newest.since).is_none()
            && !controllers.into_iter().any(|it| is_older(&it.version))
        {
            self.suggested = newest.number;
            tracing::info!(
                "every node knows feature level {}; finish the upgrade with `ottla cluster upgrade`",
                newest.number
            );
        }
    }

    /// Asks each other controller, and registers what is new. Returns whether all versions are
    /// known.
    async fn look(&self) -> bool {
        let image = self.feed.current().image;
        let mut all_known = !image.controllers.is_empty();
        for known in image
            .controllers
            .values()
            .filter(|it| it.controller != self.me)
        {
            let answer = self.quorum.greet(known.controller, GREET_TIMEOUT).await;
            let version = answer.ok().and_then(|it| version_of(known.directory, it));
            let version = version.unwrap_or_default();
            all_known &= !(known.version.is_empty() && version.is_empty());
            if version.is_empty() || version == known.version {
                continue;
            }
            let register = Request::RegisterController(RegisterController {
                controller: known.controller,
                directory: known.directory,
                internal_endpoint: known.internal_endpoint.clone(),
                version,
            });
            // If this controller is not active any more, the next one asks.
            if let Err(error) = self.decisions.ask(register, REGISTER_TIMEOUT).await {
                tracing::debug!(controller = %known.controller, %error, "cannot register a version");
            }
        }
        all_known
    }
}

/// The version that runs on a directory. A response from another directory means that it was
/// replaced since the image was read, and registering it again would undo the new registration.
fn version_of(directory: DirectoryId, response: GreetResponse) -> Option<String> {
    (DirectoryId::from_slice(&response.directory_id) == Some(directory)).then_some(response.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_a_new_directory_is_not_registered_for_the_lost_one() {
        let response = GreetResponse {
            directory_id: vec![2; 16].into(),
            version: "0.4.0".to_owned(),
            ..GreetResponse::default()
        };
        let of = |byte| {
            version_of(
                DirectoryId::from_slice(&[byte; 16]).unwrap(),
                response.clone(),
            )
        };
        assert_eq!((of(1), of(2)), (None, Some("0.4.0".to_owned())));
    }
}
