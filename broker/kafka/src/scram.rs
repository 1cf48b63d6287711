//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_access::{Access, AccessChange, Mechanism};
use ottla_auth::from_salted_password;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_service::access::{self, Part};
use ottla_kafka::Text;
use ottla_kafka::messages::scram::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlteredScramUser,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, DescribedScramUser,
    ScramCredentialInfo, ScramDeletion, ScramUpsertion, ScramUserName,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::altered::{Entry, alter, checked};

pub async fn describe(call: Call, request: DescribeUserScramCredentialsRequest) -> Answer {
    let access = access::describe(&call.broker, &call.caller, &[Part::Credentials]);
    call.answer(&match access {
        Ok(access) => DescribeUserScramCredentialsResponse {
            results: described(&access, request.users.unwrap_or_default()),
            ..DescribeUserScramCredentialsResponse::default()
        },
        Err(error) => DescribeUserScramCredentialsResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..DescribeUserScramCredentialsResponse::default()
        },
    })
}

fn described(access: &Access, wanted: Vec<ScramUserName>) -> Vec<DescribedScramUser> {
    let infos = |name: &str| {
        let infos = Mechanism::ALL.iter().filter_map(|mechanism| {
            let known = access.credential(name, *mechanism)?;
            Some(ScramCredentialInfo {
                mechanism: i8::try_from(mechanism.number()).unwrap_or_default(),
                iterations: i32::try_from(known.iterations).unwrap_or(i32::MAX),
            })
        });
        infos.collect::<Vec<_>>()
    };
    if wanted.is_empty() {
        let users = access.users().map(|(name, _)| DescribedScramUser {
            user: Text::from(name),
            credential_infos: infos(name),
            ..DescribedScramUser::default()
        });
        return users.collect();
    }
    let mut counts: BTreeMap<Text, usize> = BTreeMap::new();
    for user in wanted {
        *counts.entry(user.name).or_default() += 1;
    }
    let users = counts.into_iter().map(|(user, count)| {
        let credential_infos = infos(&user);
        let (code, words) = match (count, credential_infos.is_empty()) {
            (2.., _) => (ErrorCode::DuplicateResource, "is named twice"),
            (_, true) => (ErrorCode::ResourceNotFound, "has no credential"),
            _ => {
                return DescribedScramUser {
                    user,
                    credential_infos,
                    ..DescribedScramUser::default()
                };
            }
        };
        DescribedScramUser {
            error_code: number(code),
            error_message: Some(Text::from(format!("user {user} {words}"))),
            user,
            ..DescribedScramUser::default()
        }
    });
    users.collect()
}

pub async fn alter_credentials(call: Call, request: AlterUserScramCredentialsRequest) -> Answer {
    let access = access_before(&call);
    let (users, entries) = by_user(&access, &request)
        .into_iter()
        .unzip::<_, _, Vec<_>, _>();
    let errors = alter(&call, Part::Credentials, entries).await;
    let results = users.into_iter().zip(errors);
    let results = results.map(|(user, error)| AlteredScramUser {
        user,
        error_code: error
            .as_ref()
            .map_or(errors::NONE, |error| number(error.code)),
        error_message: error.as_ref().and_then(message),
    });
    call.answer(&AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..AlterUserScramCredentialsResponse::default()
    })
}

fn access_before(call: &Call) -> std::sync::Arc<Access> {
    std::sync::Arc::clone(&call.broker.image.current().access)
}

/// The changes of each user, or why none of them is made.
fn by_user(access: &Access, request: &AlterUserScramCredentialsRequest) -> BTreeMap<Text, Entry> {
    let deletions = request.deletions.iter();
    let deletions = deletions.map(|it| (&it.name, it.mechanism, deletion(access, it)));
    let upsertions = request.upsertions.iter();
    let upsertions = upsertions.map(|it| (&it.name, it.mechanism, upsertion(it)));
    let mut entries: BTreeMap<Text, Entry> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (user, mechanism, change) in deletions.chain(upsertions) {
        let entry = entries
            .entry(user.clone())
            .or_insert_with(|| Ok(Vec::new()));
        let change = match seen.insert((user, mechanism)) {
            true => change,
            false => Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "a credential cannot be changed twice in one request",
            )),
        };
        match (&mut *entry, change) {
            (Ok(changes), Ok(change)) => changes.push(change),
            (Ok(_), Err(error)) => *entry = Err(error),
            (Err(_), _) => {}
        }
    }
    entries
}

fn mechanism(number: i8) -> Result<Mechanism, ApiError> {
    let known = u8::try_from(number).ok().and_then(Mechanism::from_number);
    known.ok_or_else(|| {
        let message = format!("there is no SCRAM mechanism with the number {number}");
        ApiError::new(ErrorCode::UnsupportedSaslMechanism, message)
    })
}

fn deletion(access: &Access, wire: &ScramDeletion) -> Result<AccessChange, ApiError> {
    let mechanism = mechanism(wire.mechanism)?;
    if access.credential(&wire.name, mechanism).is_none() {
        let message = format!("user {} has no {mechanism} credential", wire.name);
        return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(AccessChange::SetCredential {
        user: wire.name.to_string(),
        mechanism,
        credential: None,
    })
}

fn upsertion(wire: &ScramUpsertion) -> Result<AccessChange, ApiError> {
    let unacceptable = ErrorCode::UnacceptableCredential;
    let mechanism = mechanism(wire.mechanism)?;
    let iterations = u32::try_from(wire.iterations).unwrap_or_default();
    let credential = from_salted_password(mechanism, &wire.salted_password, &wire.salt, iterations);
    let credential = credential.map_err(|error| ApiError::new(unacceptable, error.to_string()))?;
    let change = AccessChange::SetCredential {
        user: wire.name.to_string(),
        mechanism,
        credential: Some(credential),
    };
    checked(change, unacceptable)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn set(name: &'static str, mechanism: i8, iterations: i32) -> ScramUpsertion {
        ScramUpsertion {
            name: Text::from_static(name),
            mechanism,
            iterations,
            salt: Bytes::from_static(b"0123456789abcdef"),
            salted_password: Bytes::from(vec![1; if mechanism == 1 { 32 } else { 64 }]),
        }
    }

    fn delete(name: &'static str, mechanism: i8) -> ScramDeletion {
        ScramDeletion {
            name: Text::from_static(name),
            mechanism,
        }
    }

    #[test]
    fn one_bad_change_refuses_all_of_its_user_and_none_of_another() {
        let mut access = Access::default();
        access.apply(&upsertion(&set("old", 1, 4_096)).unwrap());
        let request = AlterUserScramCredentialsRequest {
            deletions: vec![delete("old", 1), delete("none", 1), delete("twice", 9)],
            upsertions: vec![
                set("both", 1, 4_096),
                set("both", 2, 8_192),
                set("weak", 1, 4_096),
                set("weak", 2, 1),
                set("again", 1, 4_096),
                set("again", 1, 4_096),
                set("none", 2, 4_096),
            ],
        };
        let entries = by_user(&access, &request);
        let outcome = |user: &'static str| {
            let entry = &entries[&Text::from_static(user)];
            entry.as_ref().map(Vec::len).map_err(|error| error.code)
        };
        assert_eq!(outcome("old"), Ok(1));
        assert_eq!(outcome("both"), Ok(2));
        assert_eq!(outcome("weak"), Err(ErrorCode::UnacceptableCredential));
        assert_eq!(outcome("again"), Err(ErrorCode::DuplicateResource));
        assert_eq!(outcome("none"), Err(ErrorCode::ResourceNotFound));
        assert_eq!(outcome("twice"), Err(ErrorCode::UnsupportedSaslMechanism));
    }

    #[test]
    fn users_are_described_with_their_mechanisms_and_strangers_with_an_error() {
        let mut access = Access::default();
        access.apply(&upsertion(&set("u", 2, 4_096)).unwrap());
        let all = described(&access, Vec::new());
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].credential_infos[0].mechanism, 2);
        let name = |name| ScramUserName {
            name: Text::from_static(name),
        };
        let asked = described(&access, vec![name("u"), name("x"), name("y"), name("y")]);
        let codes: Vec<i16> = asked.iter().map(|user| user.error_code).collect();
        assert_eq!(codes, [0, 91, 92]);
    }
}
