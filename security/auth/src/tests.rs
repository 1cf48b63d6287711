//! Servers against clients, as a door uses them.

use ottla_access::{Credential, Mechanism};
use proptest::prelude::*;
use serde_json::json;

use crate::bearer::issuer;
use crate::*;

const SALT: &[u8] = b"1a2b3c";
const NOW_MS: i64 = 1_700_000_000_000;

/// A cluster with one user.
struct Cluster {
    user: String,
    mechanism: Mechanism,
    credential: Credential,
    tokens: TokenRules,
}

impl Cluster {
    fn with(user: &str, password: &str, mechanism: Mechanism) -> Cluster {
        Cluster {
            user: user.to_owned(),
            mechanism,
            credential: derive(mechanism, &Secret::new(password), SALT, 4_096).unwrap(),
            tokens: TokenRules::new("issuer", "ottla", issuer::key_set(&issuer::keys())),
        }
    }

    fn step(&self, server: &mut Server, message: &[u8]) -> Step {
        let credentials = |user: &str, mechanism| {
            let is_stored = user == self.user && mechanism == self.mechanism;
            is_stored.then(|| self.credential.clone())
        };
        let realm = Realm {
            credentials: &credentials,
            decoys: Decoys {
                secret: b"the cluster's secret",
                iterations: ITERATIONS_DEFAULT,
            },
            tokens: Some(&self.tokens),
            now_ms: NOW_MS,
        };
        server.step(message, &realm)
    }

    /// Lets a client authenticate. `change` may change each of its messages. The outer error is one
    /// that the client found.
    fn log_in(
        &self,
        login: Login,
        mut change: impl FnMut(usize, Vec<u8>) -> Vec<u8>,
    ) -> Result<Result<Identity, Reason>, LoginError> {
        let mut server = Server::begin(login.mechanism(), [1; NONCE_RANDOM_BYTES]);
        let (mut client, mut message) = Client::begin(login, [2; NONCE_RANDOM_BYTES]).unwrap();
        for count in 0.. {
            match self.step(&mut server, &change(count, message)) {
                Step::Continue(answer) => {
                    message = client.step(&answer)?.expect("an answer");
                }
                Step::Done(identity, answer) => {
                    assert_eq!(client.step(&answer), Ok(None));
                    return Ok(Ok(identity));
                }
                Step::Failed(failure) => return Ok(Err(failure.reason)),
            }
        }
        unreachable!("an exchange ends")
    }
}

fn scram(user: &str, password: &str, mechanism: Mechanism) -> Login {
    Login::Scram {
        mechanism,
        user: user.to_owned(),
        password: Secret::new(password),
    }
}

fn plain(user: &str, password: &str) -> Login {
    Login::Plain {
        user: user.to_owned(),
        password: Secret::new(password),
    }
}

fn unchanged(_: usize, message: Vec<u8>) -> Vec<u8> {
    message
}

/// The example of RFC 7677, and the same exchange with SHA-512.
#[test]
fn the_exchange_of_rfc_7677_is_reproduced() {
    let salt = b"[m\x99h\x9d\x12\x35\x8e\xec\xa0K\x14\x126\xfa\x81";
    for (mechanism, proof, signature) in [
        (
            Mechanism::ScramSha256,
            "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ),
        (
            Mechanism::ScramSha512,
            "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
            "ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
        ),
    ] {
        let mut cluster = Cluster::with("user", "pencil", mechanism);
        cluster.credential = derive(mechanism, &Secret::new("pencil"), salt, 4_096).unwrap();
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned();
        let mut server = Server::with_nonce(SaslMechanism::Scram(mechanism), nonce);
        let login = scram("user", "pencil", mechanism);
        let (mut client, first) = Client::with_nonce(login, "rOprNGfwEbeRWgbNEkqO".into()).unwrap();
        assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let nonce = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").into_bytes();
        assert_eq!(
            cluster.step(&mut server, &first),
            Step::Continue(challenge.clone())
        );
        let last = client.step(&challenge).unwrap().unwrap();
        assert_eq!(last, format!("c=biws,{nonce},p={proof}").into_bytes());
        let Step::Done(identity, answer) = cluster.step(&mut server, &last) else {
            panic!("not authenticated")
        };
        assert_eq!(identity.principal.name(), "user");
        assert_eq!(answer, format!("v={signature}").into_bytes());
        assert_eq!(client.step(&answer), Ok(None));
    }
}

#[test]
fn a_wrong_password_is_refused() {
    for mechanism in Mechanism::ALL {
        let cluster = Cluster::with("anna", "right", *mechanism);
        for (user, password, reason) in [
            ("anna", "wrong", Reason::WrongPassword),
            ("anna", "righ", Reason::WrongPassword),
            ("bert", "right", Reason::UnknownUser),
        ] {
            let by_scram = cluster.log_in(scram(user, password, *mechanism), unchanged);
            assert_eq!(by_scram, Ok(Err(reason.clone())));
            let by_plain = cluster.log_in(plain(user, password), unchanged);
            assert_eq!(by_plain, Ok(Err(reason)));
        }
        let identity = cluster.log_in(plain("anna", "right"), unchanged).unwrap();
        assert!(identity.is_ok());
    }
}

#[test]
fn an_unknown_user_gets_the_same_challenge_each_time() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let challenge = |user: &str| {
        let mechanism = SaslMechanism::Scram(Mechanism::ScramSha256);
        let mut server = Server::begin(mechanism, [1; NONCE_RANDOM_BYTES]);
        match cluster.step(&mut server, format!("n,,n={user},r=x").as_bytes()) {
            Step::Continue(challenge) => String::from_utf8(challenge).unwrap(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(challenge("bert"), challenge("bert"));
    assert_ne!(challenge("bert"), challenge("carl"));
    assert!(challenge("bert").ends_with(",i=4096"));
}

#[test]
fn a_final_message_must_belong_to_the_exchange() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let login = || scram("anna", "p", Mechanism::ScramSha256);
    let replace = |from: &'static str, to: &'static str| {
        cluster
            .log_in(login(), move |count, message| match count {
                0 => message,
                _ => String::from_utf8(message)
                    .unwrap()
                    .replace(from, to)
                    .into_bytes(),
            })
            .unwrap()
    };
    assert_eq!(replace(",r=", ",r=x"), Err(Reason::OtherNonce));
    assert_eq!(replace(",p=", "x,p="), Err(Reason::OtherNonce));
    assert_eq!(replace("c=biws", "c=eSws"), Err(Reason::OtherHeader));
    assert_eq!(replace(",p=", ",a=b,p="), Err(Reason::WrongPassword));
    assert!(matches!(replace(",p=", ",q="), Err(Reason::Malformed(_))));

    // The messages of one exchange are worth nothing in the next, which has another nonce.
    let mut seen = Vec::new();
    let first = cluster.log_in(login(), |_, message| {
        seen.push(message.clone());
        message
    });
    assert!(first.unwrap().is_ok());
    let mechanism = SaslMechanism::Scram(Mechanism::ScramSha256);
    let mut server = Server::begin(mechanism, [3; NONCE_RANDOM_BYTES]);
    assert!(matches!(
        cluster.step(&mut server, &seen[0]),
        Step::Continue(_)
    ));
    let replayed = cluster.step(&mut server, &seen[1]);
    assert_eq!(replayed, Step::Failed(Reason::OtherNonce.of("anna")));
    let after = cluster.step(&mut server, &seen[1]);
    assert_eq!(after, Step::Failed(Reason::Over.into()));
}

#[test]
fn first_messages_that_cannot_be_fulfilled_are_refused() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let refused = |mechanism, message: &[u8]| {
        let mut server = Server::begin(mechanism, [1; NONCE_RANDOM_BYTES]);
        match cluster.step(&mut server, message) {
            Step::Failed(failure) => failure.reason,
            other => panic!("{other:?}"),
        }
    };
    let scram = SaslMechanism::Scram(Mechanism::ScramSha256);
    for (message, reason) in [
        ("n,,n=anna,r=x,tokenauth=true", Reason::DelegationToken),
        ("n,a=bert,n=anna,r=x", Reason::OtherUser),
        ("n,,m=a,n=anna,r=x", Reason::Extension),
        ("p=tls-exporter,,n=anna,r=x", Reason::ChannelBinding),
    ] {
        assert_eq!(refused(scram, message.as_bytes()), reason, "{message}");
    }
    for malformed in [
        "",
        "n,,",
        "n,,n=,r=x",
        "n,,n=a=b,r=x",
        "n,,n=a,r=",
        "n,,n=a,r=\n",
        "n,,r=x,n=a",
    ] {
        let reason = refused(scram, malformed.as_bytes());
        assert!(matches!(reason, Reason::Malformed(_)), "{malformed:?}");
    }
    assert_eq!(
        refused(SaslMechanism::Plain, b"bert\0anna\0p"),
        Reason::OtherUser
    );
    for malformed in [
        &b"anna\0p"[..],
        b"\0anna\0p\0",
        b"\0\0p",
        b"\0anna\0",
        b"\0anna\0\xff",
    ] {
        let reason = refused(SaslMechanism::Plain, malformed);
        assert!(matches!(reason, Reason::Malformed(_)), "{malformed:?}");
    }
    for mechanism in SaslMechanism::ALL {
        let max = mechanism.message_bytes_max();
        let long = Reason::TooLong {
            bytes: max + 1,
            max,
        };
        assert_eq!(refused(mechanism, &vec![b'a'; max + 1]), long);
    }
}

#[test]
fn a_client_may_name_itself_as_the_one_to_act_as() {
    let cluster = Cluster::with("a,b", "p", Mechanism::ScramSha256);
    let mut server = Server::begin(SaslMechanism::Plain, [1; NONCE_RANDOM_BYTES]);
    assert!(matches!(
        cluster.step(&mut server, b"a,b\0a,b\0p"),
        Step::Done(..)
    ));
    let scram = SaslMechanism::Scram(Mechanism::ScramSha256);
    let mut server = Server::begin(scram, [1; NONCE_RANDOM_BYTES]);
    let step = cluster.step(&mut server, b"n,a=a=2Cb,n=a=2Cb,r=x");
    assert!(matches!(step, Step::Continue(_)));
}

fn token(user: &str, expires_ms: i64) -> String {
    let expires = expires_ms / 1_000;
    let claims = json!({"iss": "issuer", "aud": "ottla", "sub": user, "exp": expires});
    issuer::token("ES256", &claims)
}

#[test]
fn a_token_authenticates_until_it_expires() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let login = Login::Bearer(Secret::new(token("bert", NOW_MS + 60_000)));
    let identity = cluster.log_in(login, unchanged).unwrap().unwrap();
    assert_eq!(identity.principal.name(), "bert");
    assert_eq!(identity.until_ms, Some(NOW_MS + 90_000));
}

#[test]
fn the_client_of_an_invalid_token_is_told_so_and_confirms_it() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let login = Login::Bearer(Secret::new(token("bert", NOW_MS - 60_000)));
    let (mut client, message) = Client::begin(login, [2; NONCE_RANDOM_BYTES]).unwrap();
    let failure = Failure::from(Reason::Token(InvalidToken::Expired { seconds: 60 }));
    let begin = || Server::begin(SaslMechanism::OauthBearer, [1; NONCE_RANDOM_BYTES]);

    let mut server = begin();
    let told = br#"{"status":"invalid_token"}"#.to_vec();
    assert_eq!(
        cluster.step(&mut server, &message),
        Step::Continue(told.clone())
    );
    assert!(matches!(client.step(&told), Err(LoginError::Refused(_))));
    assert_eq!(
        cluster.step(&mut server, b"\x01"),
        Step::Failed(failure.clone())
    );

    let mut server = begin();
    cluster.step(&mut server, &message);
    assert_eq!(server.unconfirmed(), Some(failure));
}

#[test]
fn a_token_does_not_let_its_user_act_as_another() {
    let cluster = Cluster::with("anna", "p", Mechanism::ScramSha256);
    let login = Login::Bearer(Secret::new(token("bert", NOW_MS + 60_000)));
    let as_anna = |_, message: Vec<u8>| [b"n,a=anna", &message[2..]].concat();
    assert_eq!(cluster.log_in(login, as_anna), Ok(Err(Reason::OtherUser)));
}

#[test]
fn a_client_checks_the_server() {
    let begin = || {
        let login = scram("anna", "p", Mechanism::ScramSha256);
        Client::with_nonce(login, "abc".to_owned()).unwrap().0
    };
    for (challenge, error) in [
        ("r=abc,s=YQ==,i=4096", LoginError::OtherNonce),
        ("r=abx1,s=YQ==,i=4096", LoginError::OtherNonce),
        ("r=abc1,s=YQ==,i=4095", LoginError::Iterations(4_095)),
        (
            "r=abc1,s=YQ==,i=4000000000",
            LoginError::Iterations(4_000_000_000),
        ),
        (
            "e=unknown-user",
            LoginError::Refused("unknown-user".to_owned()),
        ),
    ] {
        assert_eq!(begin().step(challenge.as_bytes()), Err(error));
    }
    for signature in ["v=YQ==", "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="] {
        let mut client = begin();
        assert!(client.step(b"r=abc1,s=YQ==,i=4096").unwrap().is_some());
        assert_eq!(
            client.step(signature.as_bytes()),
            Err(LoginError::FalseServer)
        );
        assert_eq!(client.step(b""), Err(LoginError::Over));
    }
}

#[test]
fn a_login_must_fit_into_its_message() {
    let refused = |login| Client::begin(login, [0; NONCE_RANDOM_BYTES]).err();
    let bearer = |token: &str| Login::Bearer(Secret::new(token));
    for login in [
        plain("", "p"),
        plain("anna", ""),
        plain("an\0na", "p"),
        scram("anna", "p\0", Mechanism::ScramSha512),
        bearer(""),
        bearer("a\x01b"),
    ] {
        assert_eq!(refused(login), Some(LoginError::Login));
    }
}

#[test]
fn no_text_of_ours_shows_a_secret() {
    let login = plain("anna", "hunter2");
    assert!(!format!("{login:?}").contains("hunter2"));
    let failure = Reason::WrongPassword.of("anna");
    assert_eq!(failure.to_string(), "authentication failed");
    assert_eq!(failure.reason.to_string(), "wrong password");
}

fn mechanism() -> impl Strategy<Value = Mechanism> {
    prop::sample::select(Mechanism::ALL)
}

proptest! {
    // Each case computes several salted passwords.
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn who_knows_the_password_is_authenticated(
        user in "[^\0]{1,20}",
        password in "[^\0]{1,20}",
        mechanism in mechanism(),
    ) {
        let cluster = Cluster::with(&user, &password, mechanism);
        for login in [scram(&user, &password, mechanism), plain(&user, &password)] {
            let identity = cluster.log_in(login, unchanged).unwrap().unwrap();
            prop_assert_eq!(identity.principal.name(), user.as_str());
            prop_assert_eq!(identity.until_ms, None);
        }
    }

    #[test]
    fn a_changed_or_truncated_message_authenticates_nobody(
        mechanism in mechanism(),
        which in 0..2_usize,
        at in any::<prop::sample::Index>(),
        to in any::<Option<u8>>(),
    ) {
        let cluster = Cluster::with("anna", "password", mechanism);
        let mut is_changed = false;
        let result = cluster.log_in(scram("anna", "password", mechanism), |count, mut message| {
            if count == which {
                let at = at.index(message.len());
                is_changed = to != Some(message[at]);
                match to {
                    Some(byte) => message[at] = byte,
                    None => message.truncate(at),
                }
            }
            message
        });
        prop_assert!(!is_changed || !matches!(result, Ok(Ok(_))));
    }
}

proptest! {
    #[test]
    fn no_bytes_break_a_server_or_a_client(
        first in prop::collection::vec(any::<u8>(), 0..60),
        text in "([nyp]|,|=|a=|n=|r=|m=|s=|i=|v=|e=|c=|x|\\x01|auth=Bearer |\\.){0,20}",
    ) {
        let cluster = Cluster {
            user: "anna".to_owned(),
            mechanism: Mechanism::ScramSha256,
            credential: Credential {
                salt: Vec::new(),
                iterations: 1,
                stored_key: Vec::new(),
                server_key: Vec::new(),
            },
            tokens: TokenRules::new("issuer", "ottla", issuer::key_set(&issuer::keys())),
        };
        for messages in [[&first, text.as_bytes()], [text.as_bytes(), &first]] {
            for mechanism in &SaslMechanism::ALL[1..] {
                let mut server = Server::begin(*mechanism, [1; NONCE_RANDOM_BYTES]);
                for message in messages {
                    let step = cluster.step(&mut server, message);
                    prop_assert!(!matches!(step, Step::Done(..)));
                }
            }
            let login = scram("anna", "p", Mechanism::ScramSha256);
            let (mut client, _) = Client::begin(login, [2; NONCE_RANDOM_BYTES]).unwrap();
            prop_assert!(client.step(messages[0]).is_err());
        }
    }
}
