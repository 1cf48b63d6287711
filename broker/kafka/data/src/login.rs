//! `SaslHandshake` and `SaslAuthenticate`.

use std::sync::Arc;

use bytes::Bytes;
use ottla_auth::SaslMechanism;
use ottla_broker_admin::Broker;
use ottla_broker_admin::login::Login;
use ottla_broker_base::Caller;
use ottla_kafka::Text;
use ottla_kafka::messages::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_model::ErrorCode;

use super::call::{Answer, Call};
use super::errors::{self, message, number};

pub async fn handshake(call: Call, request: SaslHandshakeRequest) -> Answer {
    let is_encrypted = call.caller.is_encrypted();
    let offered = call
        .broker
        .config
        .login_of(&call.caller)
        .mechanisms(is_encrypted);
    let wanted = SaslMechanism::from_name(&request.mechanism);
    let wanted = wanted.filter(|mechanism| offered.contains(mechanism));
    if let Some(mechanism) = wanted {
        call.login.begin(&call.broker, mechanism);
    }
    let names = offered.iter().map(|it| Text::from_static(it.name()));
    call.answer(&SaslHandshakeResponse {
        error_code: match wanted {
            Some(_) => errors::NONE,
            // The listener has no SASL.
            None if offered.is_empty() => number(ErrorCode::IllegalSaslState),
            None => number(ErrorCode::UnsupportedSaslMechanism),
        },
        mechanisms: names.collect(),
    })
}

pub async fn authenticate(call: Call, request: SaslAuthenticateRequest) -> Answer {
    let sent = request.auth_bytes.to_vec();
    let answered = call.login.step(&call.broker, &call.caller, sent).await;
    call.answer(&match answered {
        Ok(answered) => SaslAuthenticateResponse {
            auth_bytes: Bytes::from(answered.message),
            session_lifetime_ms: answered.holds_ms.unwrap_or(0),
            ..SaslAuthenticateResponse::default()
        },
        Err(error) => SaslAuthenticateResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..SaslAuthenticateResponse::default()
        },
    })
}

/// After `SaslHandshake` version 0, SASL messages are frames without a header. They have no place
/// for an error, so a failure closes the connection.
pub async fn raw_token(
    login: &Login,
    broker: &Arc<Broker>,
    caller: &Caller,
    token: &[u8],
) -> Answer {
    match login.step(broker, caller, token.to_vec()).await {
        Ok(answered) => {
            let length = (answered.message.len() as u32).to_be_bytes();
            Answer::Send {
                pieces: vec![[&length, &answered.message[..]].concat().into()],
                unread: None,
                trace: None,
                files: Vec::new(),
            }
        }
        Err(error) => Answer::Close(error.message),
    }
}
