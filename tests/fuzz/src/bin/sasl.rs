//! SASL exchanges of every mechanism, key sets, and JWTs with any header and claims. Nobody
//! authenticates without a valid signature.

#![no_main]

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ottla_access::{Credential, Mechanism};
use ottla_auth::{
    Decoys, KeySet, NONCE_RANDOM_BYTES, Realm, SaslMechanism, Server, Step, TokenRules,
};
use ring::signature::{Ed25519KeyPair, KeyPair as _};

const NOW_MS: i64 = 1_700_000_000_000;
/// Separates the messages of an exchange, and the header of a token from its claims.
const SEPARATOR: u8 = 0xff;

static KEY: LazyLock<Ed25519KeyPair> =
    LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key"));
static TOKENS: LazyLock<TokenRules> = LazyLock::new(|| {
    let x = BASE64.encode(KEY.public_key());
    let keys = format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}]}}"#);
    TokenRules::new("issuer", "ottla", KeySet::parse(&keys).expect("a key set"))
});

/// Whether the messages authenticate somebody.
fn authenticates<'a>(mechanism: SaslMechanism, messages: impl Iterator<Item = &'a [u8]>) -> bool {
    // No password has these keys. One iteration keeps the target fast.
    let credential = |user: &str, mechanism| {
        let key = vec![
            0;
            if mechanism == Mechanism::ScramSha256 {
                32
            } else {
                64
            }
        ];
        (user == "user").then(|| Credential {
            salt: vec![1; 16],
            iterations: 1,
            stored_key: key.clone(),
            server_key: key,
        })
    };
    let realm = Realm {
        credentials: &credential,
        decoys: Decoys {
            secret: b"secret",
            iterations: 1,
        },
        tokens: Some(&TOKENS),
        now_ms: NOW_MS,
    };
    let mut server = Server::begin(mechanism, [1; NONCE_RANDOM_BYTES]);
    messages
        .take(4)
        .any(|message| matches!(server.step(message, &realm), Step::Done(..)))
}

fn bearer(header: &[u8], claims: &[u8], is_signed: bool) -> bool {
    let content = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    let signature = KEY.sign(if is_signed { content.as_bytes() } else { b"" });
    let message = format!(
        "n,,\x01auth=Bearer {content}.{}\x01\x01",
        BASE64.encode(signature)
    );
    authenticates(SaslMechanism::OauthBearer, [message.as_bytes()].into_iter())
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [choice, rest @ ..] = input else { return };
    let mut parts = rest.split(|byte| *byte == SEPARATOR);
    let mechanism = match choice % 7 {
        0 => SaslMechanism::Plain,
        1 => SaslMechanism::Scram(Mechanism::ScramSha256),
        2 => SaslMechanism::Scram(Mechanism::ScramSha512),
        3 => SaslMechanism::OauthBearer,
        4 => {
            let mut part = || parts.next().unwrap_or_default();
            return assert!(!bearer(part(), part(), false));
        }
        5 => {
            bearer(br#"{"alg":"EdDSA"}"#, rest, true);
            return;
        }
        _ => return drop(KeySet::parse(&String::from_utf8_lossy(rest))),
    };
    assert!(!authenticates(mechanism, parts));
});
