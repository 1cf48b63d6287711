//! Which tokens are accepted.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::issuer::{encode, key_set, keys, signed, token};
use super::jws::open;
use super::*;

const NOW_S: i64 = 1_700_000_000;
const ALGORITHMS: [&str; 8] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "EdDSA",
];

fn rules() -> TokenRules {
    TokenRules::new("https://issuer.example", "ottla", key_set(&keys()))
}

fn claims() -> Value {
    json!({
        "iss": "https://issuer.example", "aud": "ottla", "sub": "anna",
        "exp": NOW_S + 600, "iat": NOW_S, "nbf": NOW_S,
    })
}

/// The claims with one replaced, or removed if it is null.
fn with(claim: &str, value: Value) -> Value {
    let mut claims = claims();
    match value {
        Value::Null => claims.as_object_mut().unwrap().remove(claim),
        value => claims
            .as_object_mut()
            .unwrap()
            .insert(claim.to_owned(), value),
    };
    claims
}

fn verify(token: &str) -> Result<Identity, InvalidToken> {
    rules().verify(token, NOW_S * 1_000)
}

#[test]
fn the_examples_of_the_rfcs_are_verified() {
    let content = "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ";
    let rs256 = format!(
        "eyJhbGciOiJSUzI1NiJ9.{content}.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw"
    );
    let es256 = format!(
        "eyJhbGciOiJFUzI1NiJ9.{content}.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q"
    );
    for token in [rs256, es256] {
        let opened = open(&token, &key_set(&keys())).unwrap();
        assert!(opened.starts_with(br#"{"iss":"joe""#));
    }
    let ed25519 = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
    let opened = open(ed25519, &key_set(&keys())).unwrap();
    assert_eq!(opened, b"Example of Ed25519 signing");
}

#[test]
fn a_token_identifies_its_user_until_it_expires() {
    for algorithm in ALGORITHMS {
        let identity = verify(&token(algorithm, &claims())).unwrap();
        assert_eq!(identity.principal.name(), "anna");
        assert_eq!(identity.until_ms, Some((NOW_S + 630) * 1_000));
    }
    let mut rules = rules();
    rules.user_claim = "client_id".to_owned();
    let token = token("ES256", &with("client_id", json!("billing")));
    let identity = rules.verify(&token, NOW_S * 1_000).unwrap();
    assert_eq!(identity.principal.name(), "billing");
}

#[test]
fn a_token_needs_the_right_claims() {
    let refused = |claim: &str, value: Value| {
        let token = token("EdDSA", &with(claim, value));
        verify(&token).unwrap_err()
    };
    let missing = |claim: &str| InvalidToken::Claim(claim.to_owned());
    for claim in ["iss", "aud", "exp", "sub"] {
        assert_eq!(refused(claim, Value::Null), missing(claim));
        assert_eq!(refused(claim, json!({"a": 1})), missing(claim));
    }
    for claim in ["exp", "nbf", "iat"] {
        assert_eq!(refused(claim, json!("1")), missing(claim));
        assert_eq!(refused(claim, json!(-1)), missing(claim));
    }
    for name in ["", "a\nb", &"a".repeat(1_025)] {
        assert_eq!(refused("sub", json!(name)), missing("sub"));
    }
    let other = "https://issuer.example/".to_owned();
    assert_eq!(refused("iss", json!(other)), InvalidToken::Issuer(other));
    let audience = InvalidToken::Audience(vec!["a".to_owned(), "b".to_owned()]);
    assert_eq!(refused("aud", json!(["a", "b"])), audience);
    assert_eq!(refused("aud", json!(["ottla", 1])), missing("aud"));
    assert!(verify(&token("EdDSA", &with("aud", json!(["a", "ottla"])))).is_ok());
}

#[test]
fn without_audiences_a_token_needs_none() {
    let mut rules = rules();
    rules.audiences.clear();
    let token = token("EdDSA", &with("aud", Value::Null));
    assert!(rules.verify(&token, NOW_S * 1_000).is_ok());
}

#[test]
fn es384_is_verified() {
    use ring::signature::{ECDSA_P384_SHA384_FIXED_SIGNING as P384, EcdsaKeyPair, KeyPair as _};
    let random = ring::rand::SystemRandom::new();
    let key = EcdsaKeyPair::generate_pkcs8(&P384, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(&P384, key.as_ref(), &random).unwrap();
    let (x, y) = key.public_key().as_ref()[1..].split_at(48);
    let keys = key_set(&[json!({"kty": "EC", "crv": "P-384", "x": encode(x), "y": encode(y)})]);
    let message = format!("{}.{}", encode(r#"{"alg":"ES384"}"#), encode("abc"));
    let signature = encode(key.sign(&random, message.as_bytes()).unwrap());
    assert_eq!(
        open(&format!("{message}.{signature}"), &keys).unwrap(),
        b"abc"
    );
    let forged = open(&format!("{message}AAAA.{signature}"), &keys);
    assert_eq!(forged, Err(InvalidToken::Signature));
}

#[test]
fn times_have_a_leeway() {
    let at = |claim: &str, seconds: f64| {
        let token = token("EdDSA", &with(claim, json!(NOW_S as f64 + seconds)));
        verify(&token)
    };
    assert!(at("exp", -29.9).is_ok());
    assert_eq!(at("exp", -30.0), Err(InvalidToken::Expired { seconds: 30 }));
    for claim in ["nbf", "iat"] {
        assert!(at(claim, 30.0).is_ok());
        let early = Err(InvalidToken::TooEarly { seconds: 1 });
        assert_eq!(at(claim, 30.5), early);
    }
    let forever = verify(&token("EdDSA", &with("exp", json!(1e300)))).unwrap();
    assert_eq!(forever.until_ms, Some(i64::MAX));
}

#[test]
fn a_token_without_a_signature_by_a_known_key_is_refused() {
    let claims = claims();
    let valid = token("RS256", &claims);
    let (message, signature) = valid.rsplit_once('.').unwrap();

    for name in ["none", "None", "HS256", "rs256", "ES512", ""] {
        let header = encode(json!({"alg": name, "kid": "RSA"}).to_string());
        let content = encode(claims.to_string());
        for signature in ["", signature] {
            let token = format!("{header}.{content}.{signature}");
            assert_eq!(verify(&token), Err(InvalidToken::Algorithm), "{name}");
        }
    }
    assert_eq!(verify(&format!("{message}.")), Err(InvalidToken::Signature));

    let others = key_set(&keys()[1..]);
    let rules = TokenRules {
        keys: others,
        ..rules()
    };
    let result = rules.verify(&valid, NOW_S * 1_000);
    assert_eq!(result, Err(InvalidToken::UnknownKey));
}

#[test]
fn a_signature_with_another_algorithm_than_the_headers_is_refused() {
    for signer in ALGORITHMS {
        for named in ALGORITHMS.into_iter().filter(|named| *named != signer) {
            let token = signed(signer, &json!({"alg": named}), &claims());
            assert_eq!(
                verify(&token),
                Err(InvalidToken::Signature),
                "{signer} as {named}"
            );
        }
    }
    let mut only_ps256 = keys();
    only_ps256[0]["alg"] = json!("PS256");
    let rules = TokenRules {
        keys: key_set(&only_ps256),
        ..rules()
    };
    let verify = |algorithm| rules.verify(&token(algorithm, &claims()), NOW_S * 1_000);
    assert!(verify("PS256").is_ok());
    assert_eq!(verify("RS256"), Err(InvalidToken::UnknownKey));
}

#[test]
fn malformed_tokens_are_refused() {
    let valid = token("EdDSA", &claims());
    let critical = json!({"alg": "EdDSA", "crit": ["b64"], "b64": false});
    for malformed in [
        "".to_owned(),
        "a.b".to_owned(),
        format!("{valid}.a"),
        format!("{valid}="),
        format!(".{valid}"),
        signed("EdDSA", &critical, &claims()),
        signed("EdDSA", &json!({"kid": "OKP"}), &claims()),
        signed("EdDSA", &json!({"alg": "EdDSA"}), &json!(["anna"])),
    ] {
        let result = verify(&malformed);
        assert!(
            matches!(result, Err(InvalidToken::Malformed(_))),
            "{malformed:?}: {result:?}"
        );
    }
    let long = "a".repeat(65_537);
    assert_eq!(verify(&long), Err(InvalidToken::TooLong(65_537)));
}

#[test]
fn a_key_set_has_only_public_keys_for_signatures() {
    let mut encrypting = keys()[0].clone();
    encrypting["use"] = json!("enc");
    let mut short = keys()[0].clone();
    short["n"] = json!(encode([0xff; 128]));
    let secret = json!({"kty": "oct", "kid": "RSA", "alg": "HS256", "k": "c2VjcmV0"});
    let unusable = [encrypting, short, secret, json!({"kty": "RSA"}), json!(1)];
    let parse = |keys: &[Value]| KeySet::parse(&json!({ "keys": keys }).to_string());
    assert_eq!(parse(&unusable), Err(InvalidKeySet::NoKey));
    assert_eq!(
        parse(&[&unusable[..], &keys()].concat()),
        Ok(key_set(&keys()))
    );
    assert_eq!(
        parse(&vec![json!(1); 101]),
        Err(InvalidKeySet::TooManyKeys(101))
    );
    let malformed = KeySet::parse("{\"keys\":\n 1}");
    assert!(matches!(
        malformed,
        Err(InvalidKeySet::Malformed { line: 2, .. })
    ));
    let long = " ".repeat(1_048_577);
    assert_eq!(KeySet::parse(&long), Err(InvalidKeySet::TooLong(1_048_577)));
}

#[test]
fn a_modulus_may_begin_with_zeros() {
    let mut key = keys()[0].clone();
    let modulus = base64::Engine::decode(
        &base64::prelude::BASE64_URL_SAFE_NO_PAD,
        key["n"].as_str().unwrap(),
    );
    key["n"] = json!(encode([&[0], &modulus.unwrap()[..]].concat()));
    assert_eq!(key_set(&[key]), key_set(&keys()[..1]));
}

proptest! {
    #[test]
    fn a_changed_token_is_refused(at in any::<prop::sample::Index>(), to in any::<char>()) {
        let valid = token("EdDSA", &claims());
        let at = at.index(valid.len());
        let changed = format!("{}{to}{}", &valid[..at], &valid[at + 1..]);
        prop_assert!(changed == valid || verify(&changed).is_err());
        prop_assert!(verify(&valid[..at]).is_err());
    }

    #[test]
    fn no_text_breaks_a_parser(text in ".{0,80}", header in ".{0,40}") {
        let _ = KeySet::parse(&text);
        let _ = verify(&text);
        let _ = verify(&format!("{}.{}.", encode(&header), encode(&text)));
    }
}
