//! A restore point or a restore began or ended, or the object store got a new owner token.

use ottla_model::ProducerId;
use ottla_model::backup::{Backup, KeptPoints, OwnerToken, PointId, Restore, StoreOwnership};

use super::RecordError;
use super::wire::{WireRecord, bad};

/// A restore point or a restore began or ended, or the object store got a new owner token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupChanged(pub Box<Backup>);

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(string, optional, tag = "1")]
    last_begun: Option<String>,
    #[prost(string, optional, tag = "2")]
    oldest: Option<String>,
    #[prost(string, optional, tag = "3")]
    newest: Option<String>,
    #[prost(string, optional, tag = "4")]
    source: Option<String>,
    #[prost(int64, tag = "5")]
    first_producer_id: i64,
    #[prost(bool, tag = "6")]
    is_restoring: bool,
    #[prost(string, optional, tag = "7")]
    issued_token: Option<String>,
    #[prost(string, optional, tag = "8")]
    seen_token: Option<String>,
}

impl WireRecord for BackupChanged {
    const ID: u32 = 23;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let Backup {
            last_begun,
            kept,
            restore,
            ownership,
        } = *self.0;
        Wire {
            last_begun: last_begun.map(|it| it.to_string()),
            oldest: kept.map(|it| it.oldest.to_string()),
            newest: kept.map(|it| it.newest.to_string()),
            source: restore.map(|it| it.source.to_string()),
            first_producer_id: restore.map_or(0, |it| it.first_producer_id.0),
            is_restoring: self.0.is_restoring(),
            issued_token: ownership.map(|it| it.issued.to_string()),
            seen_token: ownership.and_then(|it| it.seen).map(|it| it.to_string()),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<BackupChanged, RecordError> {
        let parse = |text: String| PointId::parse(&text).ok_or(bad(Self::ID, "point"));
        let point = |text: Option<String>| text.map(parse).transpose();
        let kept = point(wire.oldest)?.zip(point(wire.newest)?);
        let token = |text: String| OwnerToken::parse(&text).ok_or(bad(Self::ID, "token"));
        let (issued, seen) = (
            wire.issued_token.map(token).transpose()?,
            wire.seen_token.map(token).transpose()?,
        );
        Ok(BackupChanged(Box::new(Backup {
            ownership: issued.map(|issued| StoreOwnership { issued, seen }),
            last_begun: point(wire.last_begun)?,
            kept: kept.map(|(oldest, newest)| KeptPoints { oldest, newest }),
            restore: point(wire.source)?.map(|source| Restore {
                source,
                first_producer_id: ProducerId(wire.first_producer_id),
                is_complete: !wire.is_restoring,
            }),
        })))
    }
}
