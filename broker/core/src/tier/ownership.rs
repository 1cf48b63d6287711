//! Whether a broker may write to its object store (`docs/adr/0048-the-bucket-is-checked.md`).
//!
//! The cluster regularly commits a new token to its metadata, and then uploads that token. So a
//! clone of the cluster finds a token that it does not know, and a copy of the bucket lacks the
//! current token. A replica of the bucket does get the tokens. Therefore a broker that has started
//! also leaves a request, which an admitted broker must find and grant.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use ottla_model::backup::{OwnerToken, StoreOwnership};
use ottla_model::{IncarnationId, Instant};

/// A claim overtakes the tokens that another owner issues meanwhile.
const CLAIM_MARGIN: u64 = 1_000;

/// An object in `CLUSTER/owner/`. Its name says everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerMarker {
    Token(OwnerToken),
    Request(IncarnationId),
    Grant(IncarnationId),
}

impl OwnerMarker {
    pub fn parse(key: &str) -> Option<OwnerMarker> {
        match key.rsplit('/').next()?.split_once('.')? {
            (token, "token") => OwnerToken::parse(token).map(OwnerMarker::Token),
            (run, "request") => run.parse().ok().map(OwnerMarker::Request),
            (run, "grant") => run.parse().ok().map(OwnerMarker::Grant),
            _ => None,
        }
    }
}

impl fmt::Display for OwnerMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OwnerMarker::Token(token) => write!(f, "{token}.token"),
            OwnerMarker::Request(run) => write!(f, "{run}.request"),
            OwnerMarker::Grant(run) => write!(f, "{run}.grant"),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotOwner {
    #[error(
        "another cluster with this cluster's id owns the object store, so nothing is uploaded or \
         deleted; this cluster is a clone, or this broker's metadata is behind"
    )]
    OtherCluster,
    #[error(
        "the object store is an outdated copy of the cluster's bucket, so nothing is uploaded or \
         deleted; correct tiered_storage.url, or complete the copy"
    )]
    OutdatedCopy,
    #[error(
        "the object store lacks the cluster's owner token, so nothing is uploaded or deleted; \
         check tiered_storage.url and its mount, or run `ottla cluster claim-store` if the bucket \
         was emptied"
    )]
    Empty,
    #[error(
        "no other broker has found this broker's marker in the object store, so nothing is \
         uploaded or deleted; all brokers need the same bucket, not a copy or a replica"
    )]
    NotGranted,
}

/// One listing of the markers, and the metadata around it.
#[derive(Debug, Clone)]
pub struct OwnershipView {
    pub markers: BTreeSet<OwnerMarker>,
    /// In the metadata before the listing.
    pub before: Option<StoreOwnership>,
    /// In the metadata after the listing.
    pub current: Option<StoreOwnership>,
    pub own_run: IncarnationId,
    /// The runs of the active brokers, the oldest first.
    pub active: Vec<IncarnationId>,
    pub interval: Duration,
    pub random: u64,
}

impl OwnershipView {
    fn newest_token(&self) -> Option<OwnerToken> {
        self.markers.iter().rev().find_map(|marker| match marker {
            OwnerMarker::Token(token) => Some(*token),
            _ => None,
        })
    }

    /// The newer of the two tokens that the store has.
    fn found(&self, ownership: Option<StoreOwnership>) -> Option<OwnerToken> {
        let mut tokens = [ownership?.issued].into_iter().chain(ownership?.seen);
        tokens.find(|token| self.markers.contains(&OwnerMarker::Token(*token)))
    }

    fn has_grant(&self, run: IncarnationId) -> bool {
        self.markers.contains(&OwnerMarker::Grant(run))
    }

    fn is_new_store(&self) -> bool {
        self.current.is_none_or(|it| it.seen.is_none())
    }

    /// Whether the store is the cluster's, or a current replica.
    fn check_tokens(&self) -> Result<(), NotOwner> {
        match self.newest_token() {
            newest if newest > self.current.map(|it| it.issued) => Err(NotOwner::OtherCluster),
            _ if self.is_new_store()
                || self
                    .found(self.current)
                    .or(self.found(self.before))
                    .is_some() =>
            {
                Ok(())
            }
            Some(_) => Err(NotOwner::OutdatedCopy),
            None => Err(NotOwner::Empty),
        }
    }

    /// The state after an operator has claimed this store. Its token is uploaded first.
    pub fn claim(&self) -> StoreOwnership {
        let newest = self.newest_token().max(self.current.map(|it| it.issued));
        let sequence = newest
            .map_or(0, |it| it.sequence)
            .saturating_add(CLAIM_MARGIN);
        let issued = OwnerToken {
            sequence,
            nonce: self.random,
        };
        StoreOwnership {
            issued,
            seen: Some(issued),
        }
    }
}

/// What a broker does after a listing, in this order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OwnershipPlan {
    /// Whether the broker may write and delete objects.
    pub is_admitted: bool,
    /// Whether the broker waits for a grant. Otherwise it waits to see if another cluster runs.
    pub awaits_grant: bool,
    /// Whether all active brokers are admitted, so that the next listing can wait.
    pub is_settled: bool,
    pub issue: Option<StoreOwnership>,
    pub upload: Vec<OwnerMarker>,
    pub delete: Vec<OwnerMarker>,
}

/// What one run of a broker remembers between its listings.
#[derive(Debug, Default)]
pub struct OwnershipCheck {
    is_admitted: bool,
    /// The newest token, and since when this broker knows that token.
    known: Option<(OwnerToken, Instant)>,
}

impl OwnershipCheck {
    pub fn step(&mut self, now: Instant, view: &OwnershipView) -> Result<OwnershipPlan, NotOwner> {
        view.check_tokens()?;
        let own = view.own_run;
        self.is_admitted |= view.has_grant(own);
        let mut plan = OwnershipPlan {
            is_admitted: self.is_admitted,
            awaits_grant: !self.is_admitted && view.active.iter().any(|run| view.has_grant(*run)),
            is_settled: self.is_admitted && view.active.iter().all(|run| view.has_grant(*run)),
            ..OwnershipPlan::default()
        };
        plan.issue = self.next_token(now, view, plan.awaits_grant);
        plan.upload
            .extend(plan.issue.map(|it| OwnerMarker::Token(it.issued)));
        if self.is_admitted || plan.issue.is_some() {
            let asking = view
                .active
                .iter()
                .filter(|run| **run == own || view.markers.contains(&OwnerMarker::Request(**run)));
            plan.upload.extend(asking.copied().map(OwnerMarker::Grant));
        } else if plan.awaits_grant {
            plan.upload.push(OwnerMarker::Request(own));
        }
        plan.upload.retain(|marker| !view.markers.contains(marker));
        if let Some(new) = plan.issue.filter(|_| self.is_admitted) {
            plan.delete
                .extend(view.markers.iter().filter(|marker| match marker {
                    OwnerMarker::Token(token) => Some(*token) < new.seen,
                    OwnerMarker::Request(run) | OwnerMarker::Grant(run) => {
                        !view.active.contains(run)
                    }
                }));
        }
        Ok(plan)
    }

    /// The token's age counts from its commit.
    pub fn on_issued(&mut self, now: Instant, token: OwnerToken) {
        self.known = Some((token, now));
    }

    /// The oldest admitted broker issues the tokens, and the others follow if that broker fails. A
    /// broker that is not admitted may be a clone, and gives the original time to show itself.
    fn next_token(
        &mut self,
        now: Instant,
        view: &OwnershipView,
        awaits_grant: bool,
    ) -> Option<StoreOwnership> {
        let token = |sequence| OwnerToken {
            sequence,
            nonce: view.random,
        };
        let mut rivals = view
            .active
            .iter()
            .filter(|run| **run == view.own_run || view.has_grant(**run) == self.is_admitted);
        let rank = rivals.position(|run| *run == view.own_run)? as u32;
        let Some(current) = view.current else {
            return Some(StoreOwnership {
                issued: token(1),
                seen: None,
            });
        };
        self.known.take_if(|(known, _)| *known != current.issued);
        let (_, since) = *self.known.get_or_insert((current.issued, now));
        let intervals = match (self.is_admitted, awaits_grant) {
            (true, _) => 1,
            (false, false) => 2,
            (false, true) => 12,
        };
        let is_due = now.since(since) >= view.interval * (2 * intervals + rank) / 2;
        let seen = view.found(view.current);
        let issued = token(current.issued.sequence.saturating_add(1));
        (is_due && (seen.is_some() || view.is_new_store()))
            .then_some(StoreOwnership { issued, seen })
    }
}
