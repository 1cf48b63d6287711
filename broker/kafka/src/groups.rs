//! `FindCoordinator`, and the classic protocol of groups.

use std::time::Duration;

use ottla_broker_core::groups::{
    ClientName, Join, JoinRefused, Joined, Leaving, MemberRef, Name, Sync, Synced,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_kafka_data::retriable::Expects;
use ottla_broker_service::groups::{self, coordinator};
use ottla_broker_service::transactions;
use ottla_kafka::Text;
use ottla_kafka::messages::groups::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, JoinedMember, LeaveGroupRequest,
    LeaveGroupResponse, LeavingMember, LeftMember, SyncGroupRequest, SyncGroupResponse,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::metadata::text;

/// Kafka's number for the coordinator of a group.
const OF_GROUP: i8 = 0;
/// Kafka's number for the coordinator of a transactional id.
const OF_TRANSACTION: i8 = 1;
/// The first version of `JoinGroup` in which a new member joins with an id that it was given.
const IDS_FIRST_FROM: i16 = 4;
/// The first version in which a leader may have no assignment to make.
const SKIPS_FROM: i16 = 9;

pub fn name(text: &Text) -> Name {
    Name::from(&**text)
}

pub fn names(text: Option<&Text>) -> Option<Name> {
    text.map(name)
}

/// The client of a call, as other people see it.
pub fn client(call: &Call) -> ClientName {
    groups::client_name(&call.caller)
}

/// The number of a result.
pub fn outcome(result: Result<(), ErrorCode>) -> i16 {
    result.err().map_or(errors::NONE, number)
}

pub async fn find_coordinator(call: Call, request: FindCoordinatorRequest) -> Answer {
    let batched = call.version >= 4;
    let keys = match batched {
        true => request.coordinator_keys,
        false => vec![request.key],
    };
    let mut coordinators = Vec::with_capacity(keys.len());
    for key in keys {
        coordinators.push(find_one(&call, request.key_type, key).await);
    }
    let first = coordinators.first().cloned().unwrap_or_default();
    call.answer(&FindCoordinatorResponse {
        error_code: first.error_code,
        error_message: first.error_message,
        node_id: first.node_id,
        host: first.host,
        port: first.port,
        coordinators,
        ..FindCoordinatorResponse::default()
    })
}

async fn find_one(call: &Call, key_type: i8, key: Text) -> Coordinator {
    let failed = |key, error: &ApiError| Coordinator {
        key,
        error_code: number(error.code),
        error_message: message(error),
        ..Coordinator::default()
    };
    let (broker, caller) = (&call.broker, &call.caller);
    let found = match key_type {
        OF_GROUP => coordinator(broker, caller, &key).await,
        OF_TRANSACTION => transactions::coordinator(broker, caller, &key).await,
        other => {
            let message = format!("there are no coordinators of type {other}");
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        }
    };
    match found {
        Ok(found) => Coordinator {
            key,
            node_id: found.id.0,
            host: text(&found.endpoint.host),
            port: i32::from(found.endpoint.port),
            ..Coordinator::default()
        },
        Err(error) => {
            tracing::debug!(caller = %call.caller, key = &*key, %error, "no coordinator");
            let error = match error.code {
                ErrorCode::GroupAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
                | ErrorCode::InvalidRequest => error,
                // Clients ask again after this error only.
                _ => ApiError::new(ErrorCode::CoordinatorNotAvailable, error.message),
            };
            failed(key, &error)
        }
    }
}

fn duration(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

pub async fn join(call: Call, request: JoinGroupRequest) -> Answer {
    let session_timeout = duration(request.session_timeout_ms);
    let protocols = request.protocols.into_iter();
    let joined = groups::join(
        &call.broker.groups,
        &call.caller,
        Join {
            group: name(&request.group_id),
            member: name(&request.member_id),
            instance: names(request.group_instance_id.as_ref()),
            client: client(&call),
            session_timeout,
            rebalance_timeout: match request.rebalance_timeout_ms {
                ..0 => session_timeout,
                millis => duration(millis),
            },
            protocol_type: name(&request.protocol_type),
            protocols: protocols.map(|it| (name(&it.name), it.metadata)).collect(),
            needs_id: call.version >= IDS_FIRST_FROM,
            can_skip: call.version >= SKIPS_FROM,
            reason: names(request.reason.as_ref()),
        },
    );
    let response = match joined.await {
        Ok(joined) => joined_response(joined),
        Err(JoinRefused { code, member }) => JoinGroupResponse {
            error_code: number(code),
            member_id: text(&member),
            // Null from the version on that allows it.
            protocol_name_or_none: (call.version < 7).then(|| text("")),
            ..JoinGroupResponse::default()
        },
    };
    call.answer(&response)
}

fn joined_response(joined: Joined) -> JoinGroupResponse {
    let protocol = joined.protocol.as_deref().unwrap_or_default();
    let members = joined.members.into_iter().map(|member| JoinedMember {
        member_id: text(&member.id),
        group_instance_id: member.instance.as_deref().map(text),
        metadata: member.subscription,
    });
    JoinGroupResponse {
        generation_id: joined.generation,
        protocol_type: Some(text(&joined.protocol_type)),
        protocol_name: text(protocol),
        protocol_name_or_none: Some(text(protocol)),
        leader: text(&joined.leader),
        skip_assignment: joined.skip_assignment,
        member_id: text(&joined.member),
        members: members.collect(),
        ..JoinGroupResponse::default()
    }
}

fn member(group: &Text, member: &Text, instance: Option<&Text>, generation: i32) -> MemberRef {
    MemberRef {
        group: name(group),
        member: name(member),
        instance: names(instance),
        generation,
    }
}

pub async fn sync(call: Call, request: SyncGroupRequest) -> Answer {
    let instance = request.group_instance_id.as_ref();
    let (group, id) = (&request.group_id, &request.member_id);
    let assignments = request.assignments.into_iter();
    let sync = Sync {
        at: member(group, id, instance, request.generation_id),
        protocol_type: names(request.protocol_type.as_ref()),
        protocol: names(request.protocol_name.as_ref()),
        assignments: assignments
            .map(|it| (name(&it.member_id), it.assignment))
            .collect(),
    };
    let response = match groups::sync(&call.broker.groups, &call.caller, sync).await {
        Ok(Synced {
            protocol_type,
            protocol,
            assignment,
        }) => SyncGroupResponse {
            protocol_type: Some(text(&protocol_type)),
            protocol_name: protocol.as_deref().map(text),
            assignment,
            ..SyncGroupResponse::default()
        },
        Err(code) => SyncGroupResponse {
            error_code: Expects::ClassicMember.number(code),
            ..SyncGroupResponse::default()
        },
    };
    call.answer(&response)
}

pub async fn heartbeat(call: Call, request: HeartbeatRequest) -> Answer {
    let instance = request.group_instance_id.as_ref();
    let (group, id) = (&request.group_id, &request.member_id);
    let at = member(group, id, instance, request.generation_id);
    let beaten = groups::heartbeat(&call.broker.groups, &call.caller, at).await;
    call.answer(&HeartbeatResponse {
        error_code: outcome(beaten.map_err(|it| Expects::ClassicMember.code(it))),
        ..HeartbeatResponse::default()
    })
}

pub async fn leave(call: Call, request: LeaveGroupRequest) -> Answer {
    let members = match call.version {
        ..3 => vec![LeavingMember {
            member_id: request.member_id,
            ..LeavingMember::default()
        }],
        _ => request.members,
    };
    let leaving = members.iter().map(|member| Leaving {
        member: name(&member.member_id),
        instance: names(member.group_instance_id.as_ref()),
        reason: names(member.reason.as_ref()),
    });
    let leaving: Vec<_> = leaving.collect();
    let left = groups::leave(
        &call.broker.groups,
        &call.caller,
        &name(&request.group_id),
        &leaving,
    )
    .await;
    let (results, error_code) = match left {
        // Before version 3, the error of the only member is that of the response.
        Ok(results) if call.version < 3 => {
            let only = results.first().copied().unwrap_or(Ok(()));
            (results, outcome(only))
        }
        Ok(results) => (results, errors::NONE),
        Err(code) => (Vec::new(), number(code)),
    };
    let members = members
        .into_iter()
        .zip(results)
        .map(|(member, result)| LeftMember {
            member_id: member.member_id,
            group_instance_id: member.group_instance_id,
            error_code: outcome(result),
        });
    call.answer(&LeaveGroupResponse {
        error_code,
        members: members.collect(),
        ..LeaveGroupResponse::default()
    })
}
