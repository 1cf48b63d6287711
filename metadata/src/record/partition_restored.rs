//! A partition was created from a restore point.

use ottla_model::LeaderEpoch;

use super::wire::{WireRecord, bad};
use super::{PartitionCreated, RecordError, TierChanged};

/// One record, so that no broker leads the partition without its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRestored {
    pub created: PartitionCreated,
    pub leader_epoch: LeaderEpoch,
    pub tier: Option<Box<TierChanged>>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(message, optional, tag = "1")]
    created: Option<super::partition_created::Wire>,
    #[prost(int32, tag = "2")]
    leader_epoch: i32,
    #[prost(message, optional, tag = "3")]
    tier: Option<super::tier_changed::Wire>,
}

impl WireRecord for PartitionRestored {
    const ID: u32 = 24;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        Wire {
            created: Some(self.created.to_wire()),
            leader_epoch: self.leader_epoch.0,
            tier: self.tier.as_ref().map(|it| it.to_wire()),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<PartitionRestored, RecordError> {
        let created =
            PartitionCreated::from_wire(0, wire.created.ok_or(bad(Self::ID, "created"))?)?;
        let tier = wire
            .tier
            .map(|it| TierChanged::from_wire(0, it))
            .transpose()?;
        Ok(PartitionRestored {
            created,
            leader_epoch: LeaderEpoch(wire.leader_epoch),
            tier: tier.map(Box::new),
        })
    }
}
