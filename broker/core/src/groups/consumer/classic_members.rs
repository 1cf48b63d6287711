//! Members of the classic protocol in a group whose partitions the coordinator assigns. Their
//! requests are taken as heartbeats: joining says what a member wants and has, the generation is
//! its epoch, and a heartbeat is refused when the member has to join again.

use std::time::Duration;

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Instant};

use super::{ConsumerGroup, Member};
use crate::groups::Context;
use crate::groups::classic::{CONSUMERS, MovedMember};
use crate::groups::effects::Effects;
use crate::groups::limits::RECORD_BYTES_MAX;
use crate::groups::record::{ClassicSession, Name};
use crate::groups::request::{
    Beat, ClientName, Join, JoinRefused, Joined, Leaving, MemberRef, Reply, ReplyId, Sync, Synced,
};

impl Member {
    pub(super) fn session_timeout(&self, config: &GroupConfig) -> Duration {
        let classic = self.value.classic.as_ref();
        classic.map_or(config.session_timeout, |session| {
            millis(session.session_timeout_ms)
        })
    }
}

pub(super) fn millis(time: i32) -> Duration {
    Duration::from_millis(u64::try_from(time).unwrap_or(0))
}

fn whole_millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

impl ConsumerGroup {
    /// Lets a classic member in, or takes over what it says when it joins again.
    pub fn join(
        &mut self,
        context: &Context<'_>,
        id: ReplyId,
        join: Join,
        new_id: Name,
        effects: &mut Effects,
    ) {
        let refuse = |code, member: &Name| {
            let member = member.clone();
            Reply::Joined(Err(JoinRefused { code, member }))
        };
        let protocol = join.protocols.first();
        let subscription = protocol.and_then(|(_, bytes)| context.format.subscription(bytes));
        let subscription = subscription.filter(|_| &*join.protocol_type == CONSUMERS);
        let (Some(subscription), Some((protocol, _))) = (subscription, protocol) else {
            let code = ErrorCode::InconsistentGroupProtocol;
            effects.reply(id, refuse(code, &join.member));
            return;
        };
        let is_static = join.instance.is_some();
        if join.member.is_empty() && join.needs_id && !is_static {
            effects.reply(id, refuse(ErrorCode::MemberIdRequired, &new_id));
            return;
        }
        let protocol = protocol.clone();
        let member = match join.member.is_empty() {
            true => new_id,
            false => join.member.clone(),
        };
        let epoch = match self.members.get(&member) {
            Some(known) => known.current.epoch,
            None if join.member.is_empty() || !is_static => 0,
            None => {
                let code = self.check_instance(join.instance.as_ref(), &member);
                let code = code.err().unwrap_or(ErrorCode::UnknownMemberId);
                effects.reply(id, refuse(code, &member));
                return;
            }
        };
        if let Some(known) = self.members.get_mut(&member) {
            known.revoke_until = None;
        }
        let beat = Beat {
            removal: None,
            group: join.group,
            member,
            epoch,
            instance: join.instance,
            rack: subscription.rack,
            client: join.client,
            rebalance_timeout_ms: Some(whole_millis(join.rebalance_timeout)),
            topics: Some(subscription.topics),
            // An empty pattern ends the one that a static member had under the other protocol.
            regex: Some("".into()),
            assignor: None,
            owned: Some(subscription.owned),
            classic: Some(ClassicSession {
                session_timeout_ms: whole_millis(join.session_timeout),
                protocols: join.protocols,
            }),
        };
        let reply = match self.beat(context, &beat, effects) {
            Ok(beaten) => Reply::Joined(Ok(Joined {
                generation: beaten.epoch,
                protocol_type: Name::from(CONSUMERS),
                protocol: Some(protocol),
                // No member leads: the coordinator assigns.
                leader: Name::from(""),
                member: beaten.member,
                members: Vec::new(),
                skip_assignment: false,
            })),
            Err((code, _)) => refuse(code, &beat.member),
        };
        effects.reply(id, reply);
    }

    fn check_instance(&self, instance: Option<&Name>, member: &Name) -> Result<(), ErrorCode> {
        let Some(instance) = instance else {
            return Ok(());
        };
        match self.static_member(instance) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(current) if current != *member => Err(ErrorCode::FencedInstanceId),
            Some(_) => Ok(()),
        }
    }

    /// The classic member that asks, whose session goes on.
    fn classic(&mut self, now: Instant, at: &MemberRef) -> Result<&mut Member, ErrorCode> {
        self.check_instance(at.instance.as_ref(), &at.member)?;
        let member = self.members.get_mut(&at.member);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        let session = member.value.classic.as_ref();
        let session = session.ok_or(ErrorCode::UnknownMemberId)?;
        if member.current.epoch != at.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.session_end = now + millis(session.session_timeout_ms);
        Ok(member)
    }

    /// The assignment of a classic member.
    pub fn sync(&mut self, context: &Context<'_>, sync: &Sync) -> Result<Synced, ErrorCode> {
        let epoch = self.epoch;
        let member = self.classic(context.now, &sync.at)?;
        let current = &member.current;
        // A member that still has partitions to give up learns of the rest when it has done so.
        if current.epoch < epoch && current.revoking.is_empty() {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(Synced {
            protocol_type: Name::from(CONSUMERS),
            protocol: sync.protocol.clone(),
            assignment: context.format.assignment(&current.assigned),
        })
    }

    /// Takes the heartbeat of a classic member, which is refused when it has to join again.
    pub fn heartbeat(&mut self, context: &Context<'_>, at: &MemberRef) -> Result<(), ErrorCode> {
        let (now, epoch) = (context.now, self.epoch);
        let current = &self.classic(now, at)?.current;
        let is_behind = current.epoch < epoch || !current.revoking.is_empty();
        if !is_behind
            && !self.has_news(&at.member)
            && !self.is_target_outdated(context.topics, &at.member)
        {
            return Ok(());
        }
        if let Some(member) = self.members.get_mut(&at.member) {
            let until = now + millis(member.value.rebalance_timeout_ms);
            member.revoke_until.get_or_insert(until);
        }
        Err(ErrorCode::RebalanceInProgress)
    }

    /// Takes classic members out of the group. One result for each.
    pub fn leave_classic(
        &mut self,
        leaving: &[Leaving],
        effects: &mut Effects,
    ) -> Vec<Result<(), ErrorCode>> {
        let mut left = Vec::new();
        let results = leaving.iter().map(|leaving| {
            let member = match &leaving.instance {
                Some(instance) if leaving.member.is_empty() => self.static_member(instance),
                instance => {
                    self.check_instance(instance.as_ref(), &leaving.member)?;
                    Some(leaving.member.clone())
                }
            };
            let member = member.filter(|member| self.members.contains_key(member));
            let member = member.ok_or(ErrorCode::UnknownMemberId)?;
            self.remove(&member, effects);
            left.push(format!("member {member} left"));
            Ok(())
        });
        let results = results.collect();
        if !left.is_empty() {
            self.raise_epoch(left.join(", "), effects);
        }
        results
    }

    /// Whether there are members, all of them use the classic protocol, and one record holds them.
    pub fn can_become_classic(&self) -> bool {
        let bytes = self.members.iter().map(|(id, it)| it.value.bytes(id));
        let mut members = self.members.values();
        !self.members.is_empty()
            && members.all(|member| member.value.classic.is_some())
            && bytes.sum::<usize>() <= RECORD_BYTES_MAX
    }

    /// Removes all members, and returns them for a group of the classic protocol.
    pub fn dissolve(&mut self, effects: &mut Effects) -> Vec<MovedMember> {
        let members = self.members.iter().map(|(id, member)| MovedMember {
            id: id.clone(),
            instance: member.value.instance.clone(),
            client: ClientName {
                id: member.value.client.clone(),
                host: member.value.host.clone(),
            },
            rebalance_timeout_ms: member.value.rebalance_timeout_ms,
            session: member.value.classic.clone().unwrap_or_default(),
            assignment: bytes::Bytes::new(),
        });
        let members: Vec<_> = members.collect();
        for member in &members {
            self.remove(&member.id, effects);
        }
        members
    }
}
