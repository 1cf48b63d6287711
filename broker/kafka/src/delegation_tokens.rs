//! Delegation tokens are disabled, as in Kafka without `delegation.token.secret.key`. Their APIs
//! are served, because tools take a broker without them for Kafka 1.0.

use ottla_access::Principal;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_kafka::messages::delegation_tokens::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

use super::metadata::text;

const DELEGATION_TOKEN_AUTH_DISABLED: i16 = 61;
const DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: i16 = 64;

fn requester(call: &Call) -> Principal {
    call.caller
        .principal
        .clone()
        .unwrap_or_else(Principal::anonymous)
}

fn error_code(call: &Call) -> i16 {
    match requester(call).is_anonymous() {
        true => DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
        false => DELEGATION_TOKEN_AUTH_DISABLED,
    }
}

pub async fn create(call: Call, request: CreateDelegationTokenRequest) -> Answer {
    let (kind, name) = (text("User"), text(requester(&call).name()));
    let owner = request.owner_principal_name.filter(|it| !it.is_empty());
    call.answer(&CreateDelegationTokenResponse {
        error_code: error_code(&call),
        principal_type: kind.clone(),
        principal_name: owner.unwrap_or_else(|| name.clone()),
        token_requester_principal_type: kind,
        token_requester_principal_name: name,
        ..Default::default()
    })
}

pub async fn renew(call: Call, _request: RenewDelegationTokenRequest) -> Answer {
    call.answer(&RenewDelegationTokenResponse {
        error_code: error_code(&call),
        ..Default::default()
    })
}

pub async fn expire(call: Call, _request: ExpireDelegationTokenRequest) -> Answer {
    call.answer(&ExpireDelegationTokenResponse {
        error_code: error_code(&call),
        ..Default::default()
    })
}

pub async fn describe(call: Call, _request: DescribeDelegationTokenRequest) -> Answer {
    call.answer(&DescribeDelegationTokenResponse {
        error_code: error_code(&call),
        ..Default::default()
    })
}
