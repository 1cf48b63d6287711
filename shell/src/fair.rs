//! A semaphore of which no tenant, such as a user or a topic, can hold all permits.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Idle tenants are not forgotten while there are fewer than this.
const TENANTS_KEPT: usize = 256;

/// A tenant queues for the common permits with at most its share of requests, so a long queue of
/// one tenant does not delay the others.
#[derive(Debug)]
pub struct FairSemaphore {
    common: Arc<Semaphore>,
    share: usize,
    tenants: Mutex<Tenants>,
}

#[derive(Debug, Default)]
struct Tenants {
    shares: BTreeMap<String, Weak<Semaphore>>,
    /// The number of tenants at which the idle ones are forgotten next.
    prune_at: usize,
}

#[derive(Debug)]
pub struct FairPermit {
    _held: Vec<OwnedSemaphorePermit>,
}

impl FairSemaphore {
    pub fn new(permits: usize, share: usize) -> FairSemaphore {
        FairSemaphore {
            common: Arc::new(Semaphore::new(permits)),
            share,
            tenants: Mutex::default(),
        }
    }

    /// Waits for a permit that counts for each of these tenants. All callers must name the kinds of
    /// tenants in the same order. The caller limits the wait.
    pub async fn acquire(&self, tenants: &[&str]) -> FairPermit {
        let mut held = Vec::with_capacity(tenants.len() + 1);
        // No semaphore is ever closed.
        for tenant in tenants {
            held.extend(self.share_of(tenant).acquire_owned().await);
        }
        held.extend(Arc::clone(&self.common).acquire_owned().await);
        FairPermit { _held: held }
    }

    fn share_of(&self, tenant: &str) -> Arc<Semaphore> {
        let mut tenants = self.tenants.lock();
        if let Some(share) = tenants.shares.get(tenant).and_then(Weak::upgrade) {
            return share;
        }
        if tenants.shares.len() >= tenants.prune_at {
            tenants.shares.retain(|_, it| it.strong_count() > 0);
            tenants.prune_at = TENANTS_KEPT.max(2 * tenants.shares.len());
        }
        let share = Arc::new(Semaphore::new(self.share));
        tenants
            .shares
            .insert(tenant.to_owned(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_tenant_leaves_permits_to_the_others_and_is_forgotten_when_idle() {
        let semaphore = FairSemaphore::new(3, 2);
        let take = |tenants: &[&str]| semaphore.acquire(tenants).now_or_never();
        let held = [take(&["t", "ann"]), take(&["t", "bob"])];
        assert!(held.iter().all(Option::is_some) && take(&["t", "cy"]).is_none());
        let last = take(&["u", "ann"]);
        assert!(last.is_some() && take(&["v", "cy"]).is_none());
        drop(held);
        assert!((0..9_999).all(|it| take(&[&it.to_string()]).is_some()));
        assert!(semaphore.tenants.lock().shares.len() <= TENANTS_KEPT);
    }
}
