//! Users that log in with a password.

use ottla_access::{AccessChange, Mechanism};
pub use ottla_auth::{ITERATIONS_DEFAULT, Secret};
use ottla_auth::{InvalidCredential, SALT_RANDOM_BYTES, derive, salt};
use ottla_client::{Client, ClientError};
use serde::Serialize;

/// The longest password, in bytes.
pub const PASSWORD_BYTES_MAX: usize = 1_024;

/// A user, and how it can log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct User {
    pub name: String,
    pub mechanisms: Vec<Stored>,
}

/// What is told of a stored password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stored {
    pub mechanism: String,
    pub iterations: u32,
}

/// The users with a password, ordered by name.
pub async fn all(client: &Client) -> Result<Vec<User>, ClientError> {
    let users = client.access().users().await?.into_iter();
    let users = users.map(|user| User {
        name: user.name,
        mechanisms: user
            .mechanisms
            .into_iter()
            .map(|it| Stored {
                mechanism: it.mechanism,
                iterations: it.iterations,
            })
            .collect(),
    });
    Ok(users.collect())
}

/// Stores a password. What the cluster learns of it is not enough to log in.
pub fn set_password(
    user: &str,
    mechanism: Mechanism,
    password: &Secret,
    iterations: u32,
) -> Result<AccessChange, InvalidCredential> {
    let random: [u8; SALT_RANDOM_BYTES] = rand::random();
    let credential = derive(mechanism, password, &salt(random), iterations)?;
    Ok(AccessChange::SetCredential {
        user: user.to_owned(),
        mechanism,
        credential: Some(credential),
    })
}

/// Removes a password.
pub fn remove_password(user: &str, mechanism: Mechanism) -> AccessChange {
    AccessChange::SetCredential {
        user: user.to_owned(),
        mechanism,
        credential: None,
    }
}

/// For which of these mechanisms a user has a password. `None` if for none of them.
pub fn known_mechanisms(
    users: &[User],
    name: &str,
    wanted: &[Mechanism],
) -> Option<Vec<Mechanism>> {
    let user = users.iter().find(|user| user.name == name)?;
    let has = |mechanism: &&Mechanism| {
        let mut stored = user.mechanisms.iter();
        stored.any(|it| it.mechanism == mechanism.name())
    };
    let known: Vec<Mechanism> = wanted.iter().filter(has).copied().collect();
    (!known.is_empty()).then_some(known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passwords_that_are_there_can_be_removed() {
        let users = [User {
            name: "bob".to_owned(),
            mechanisms: vec![Stored {
                mechanism: "SCRAM-SHA-512".to_owned(),
                iterations: 4_096,
            }],
        }];
        let known = |name, wanted: &[Mechanism]| known_mechanisms(&users, name, wanted);
        let all = Mechanism::ALL;
        assert_eq!(known("bob", all), Some(vec![Mechanism::ScramSha512]));
        assert_eq!(known("bob", &[Mechanism::ScramSha256]), None);
        assert_eq!(known("ann", all), None);
    }

    #[test]
    fn no_password_is_in_what_the_cluster_gets() {
        let password = Secret::new("correct horse");
        let change = set_password("bob", Mechanism::ScramSha256, &password, ITERATIONS_DEFAULT);
        let change = change.unwrap();
        assert_eq!(change.check(), Ok(()));
        let AccessChange::SetCredential {
            credential: Some(stored),
            ..
        } = change
        else {
            panic!("it stores a credential");
        };
        for part in [&stored.salt, &stored.stored_key, &stored.server_key] {
            let mut places = part.windows(5);
            assert!(!places.any(|it| it == b"horse"));
        }
        assert!(set_password("bob", Mechanism::ScramSha256, &Secret::new(""), 4_096).is_err());
    }
}
