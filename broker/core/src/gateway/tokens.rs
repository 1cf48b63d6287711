//! The texts that clients hold for the broker. None grants a permission.

use std::fmt;

use ottla_model::{BrokerEpoch, NodeId, Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

/// No token has a longer text: a group id has at most 32,767 bytes.
const TEXT_BYTES_MAX: usize = 34_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublisherId {
    /// 32 random hexadecimal digits.
    pub nonce: String,
    pub transactional_id: Option<String>,
}

impl PublisherId {
    pub fn new(random: u128, transactional_id: Option<String>) -> PublisherId {
        PublisherId {
            nonce: format!("{random:032x}"),
            transactional_id,
        }
    }

    pub fn parse(text: &str) -> Option<PublisherId> {
        let (nonce, rest) = text
            .split_at_checked(32)
            .filter(|_| text.len() <= TEXT_BYTES_MAX)?;
        let transactional_id = match rest {
            "" => None,
            _ => Some(rest.strip_prefix(':')?.to_owned()),
        };
        Some(PublisherId::new(
            u128::from_str_radix(nonce, 16).ok()?,
            transactional_id,
        ))
    }

    /// Selects the coordinator, and is the key in its ledger.
    pub fn name(&self) -> &str {
        self.transactional_id.as_ref().unwrap_or(&self.nonce)
    }
}

impl fmt::Display for PublisherId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.transactional_id {
            Some(id) => write!(f, "{}:{id}", self.nonce),
            None => f.write_str(&self.nonce),
        }
    }
}

/// The member id of a subscription. It names the broker, so that any coordinator can remove the
/// member when that broker is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriberId {
    pub broker: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub random: u64,
}

impl SubscriberId {
    pub fn parse(member: &str) -> Option<SubscriberId> {
        let mut parts = member.strip_prefix("ottla-subscriber.")?.splitn(3, '.');
        Some(SubscriberId {
            broker: NodeId(parts.next()?.parse().ok()?),
            broker_epoch: BrokerEpoch(parts.next()?.parse().ok()?),
            random: u64::from_str_radix(parts.next()?, 16).ok()?,
        })
    }

    /// Whether this registration of the broker has ended the subscription.
    pub fn is_ended_by(&self, epoch: BrokerEpoch, is_fenced: bool) -> bool {
        epoch > self.broker_epoch || (epoch == self.broker_epoch && is_fenced)
    }
}

impl fmt::Display for SubscriberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ottla-subscriber.{}.{}.{:016x}",
            self.broker.0, self.broker_epoch.0, self.random
        )
    }
}

/// All that a commit needs, so that any broker can take an acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckToken {
    pub member: SubscriberId,
    /// The member's epoch when it got the partition.
    pub epoch: i32,
    pub topic: String,
    /// Absent at feature level 4.
    pub topic_id: Option<TopicId>,
    pub partition: PartitionIndex,
    pub next: Offset,
    pub group: String,
}

impl AckToken {
    pub fn parse(text: &str) -> Option<AckToken> {
        let mut parts = (text.len() <= TEXT_BYTES_MAX).then(|| text.splitn(6, '/'))?;
        let (member, epoch, topic) = (parts.next()?, parts.next()?, parts.next()?);
        let (topic, topic_id) = match topic.split_once(':') {
            Some((name, id)) => (name, Some(id.parse().ok()?)),
            None => (topic, None),
        };
        Some(AckToken {
            member: SubscriberId::parse(member)?,
            epoch: epoch.parse().ok().filter(|it| *it > 0)?,
            topic: topic.to_owned(),
            topic_id,
            partition: PartitionIndex(parts.next()?.parse().ok()?),
            next: Offset(parts.next()?.parse().ok().filter(|it| *it >= 0)?),
            group: parts.next()?.to_owned(),
        })
    }
}

impl fmt::Display for AckToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AckToken {
            member,
            epoch,
            topic,
            topic_id,
            partition,
            next,
            group,
        } = self;
        write!(f, "{member}/{epoch}/{topic}")?;
        if let Some(id) = topic_id {
            write!(f, ":{id}")?;
        }
        write!(f, "/{partition}/{next}/{group}")
    }
}
