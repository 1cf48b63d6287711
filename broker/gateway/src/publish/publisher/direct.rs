//! Opens the calls that need no write of the coordinator, because they have a lease.

use ottla_broker_core::gateway::{Layout, Lease, LeaseRequest};
use ottla_metadata::LEVEL_WHOLE_GRPC;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, ProducerId};

use super::Publisher;
use crate::coordinator::{CoordinatorCall, user_of};
use crate::retry::are_leaders_confirmed;

impl Publisher {
    /// Opens a round of the first calls, unless the first needs the ledger.
    pub(super) async fn open_directly(&mut self) -> Result<(), ApiError> {
        let level = self.broker.image.current().level();
        if level < LEVEL_WHOLE_GRPC || self.contents[0].id.transactional_id.is_some() {
            return Ok(());
        }
        if self.contents[0].layouts.is_empty() {
            return self.refuse_first().await;
        }
        for index in 0..self.contents.len() {
            let (producer, layout) = match self.lease(index).await {
                Ok(Some(leased)) => leased,
                Err(error) if index == 0 => return Err(error),
                // The lease is requested again when this call is the first in the queue.
                _ => break,
            };
            let call = self.contents[index].plan_by(layout, level);
            if !self.pipeline.open_directly(index, call, producer) {
                break;
            }
        }
        Ok(())
    }

    /// The first call has no records, or names a topic or a partition that this broker does not
    /// know. A broker with newer metadata may have stored it.
    async fn refuse_first(&mut self) -> Result<(), ApiError> {
        let (broker, first) = (&self.broker, &self.contents[0]);
        let is_unknown = |it: &ApiError| it.code == ErrorCode::UnknownTopicOrPartition;
        if first.refusal.as_ref().is_some_and(is_unknown)
            && (!are_leaders_confirmed(broker, &broker.image.current(), &[]).await
                || first.current_layouts(&broker.image.current()).is_ok())
        {
            let message = "this broker's metadata may have been out of date; repeat the call";
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message).in_field("topic"));
        }
        self.pipeline
            .open_directly(0, first.propose(), ProducerId(0));
        Ok(())
    }

    /// `None` if the call has no layout, or needs the ledger.
    async fn lease(&self, index: usize) -> Result<Option<(ProducerId, Layout)>, ApiError> {
        let Publisher { broker, caller, .. } = self;
        let content = &self.contents[index];
        let Some(&layout) = content.layouts.first() else {
            return Ok(None);
        };
        let request = LeaseRequest {
            id: content.id.clone(),
            sequence: content.sequence,
            layout,
            is_streamed: self.contents.len() > 1,
        };
        let (user, now) = (user_of(caller), broker.clock.now());
        let mut lease = broker.leases.lock().get(now, user, &request);
        if lease.is_none() {
            let call = CoordinatorCall::Lease(request.clone());
            lease = call.send::<Option<Lease>>(broker, caller).await?;
            if let Some(lease) = &lease {
                (broker.leases.lock()).insert(now, user, &request, lease.clone());
            }
        }
        Ok(lease.and_then(|it| Some((it.producer, it.layout_of(request.sequence)?))))
    }
}
