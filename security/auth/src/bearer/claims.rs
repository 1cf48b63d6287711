//! What a token must claim to be accepted, and whom it identifies until when (RFC 7519 §4).

use ottla_access::Principal;
use serde_json::{Map, Value};

use super::jws::{InvalidToken, open};
use super::keys::KeySet;

/// The longest name of a user that a token may claim, in bytes.
const NAME_BYTES_MAX: usize = 1_024;

/// The texts of a token that an error shows are cut to this many characters.
const SHOWN_CHARS_MAX: usize = 200;

/// Who authenticated, and until when that holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    /// In milliseconds since 1970. Then the client must authenticate again. `None` is forever.
    pub until_ms: Option<i64>,
}

/// Which tokens are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRules {
    /// The only issuer that is believed, exactly as tokens name it. If it is empty, the keys alone
    /// decide.
    pub issuer: String,
    /// A token must be for one of these. If there is none, its audience is not checked.
    pub audiences: Vec<String>,
    /// The claim that has the user's name.
    pub user_claim: String,
    /// How far the clocks of issuer and server may differ.
    pub leeway_ms: i64,
    pub keys: KeySet,
}

impl TokenRules {
    /// Rules with Kafka's defaults: the user is in the claim `sub`, clocks may differ by 30 s.
    pub fn new(issuer: &str, audience: &str, keys: KeySet) -> TokenRules {
        TokenRules {
            issuer: issuer.to_owned(),
            audiences: vec![audience.to_owned()],
            user_claim: "sub".to_owned(),
            leeway_ms: 30_000,
            keys,
        }
    }

    /// Whom a token identifies at this time.
    pub fn verify(&self, token: &str, now_ms: i64) -> Result<Identity, InvalidToken> {
        let content = open(token, &self.keys)?;
        let claims: Map<String, Value> = serde_json::from_slice(&content)
            .map_err(|_| InvalidToken::Malformed("its content is no JSON object"))?;
        if !self.issuer.is_empty() {
            let issuer = text(&claims, "iss")?;
            if issuer != self.issuer {
                return Err(InvalidToken::Issuer(shown(issuer)));
            }
        }
        if !self.audiences.is_empty() {
            let audiences = audiences(&claims)?;
            if !audiences
                .iter()
                .any(|it| self.audiences.iter().any(|ours| ours == it))
            {
                let shown = audiences.into_iter().take(10).map(shown).collect();
                return Err(InvalidToken::Audience(shown));
            }
        }
        for claim in ["nbf", "iat"] {
            let since_ms = time_ms(&claims, claim)?.unwrap_or(i64::MIN);
            let early_ms = since_ms
                .saturating_sub(self.leeway_ms)
                .saturating_sub(now_ms);
            if early_ms > 0 {
                let seconds = early_ms / 1_000 + 1;
                return Err(InvalidToken::TooEarly { seconds });
            }
        }
        let expires_ms = time_ms(&claims, "exp")?.ok_or(InvalidToken::Claim("exp".to_owned()))?;
        let until_ms = expires_ms.saturating_add(self.leeway_ms);
        if until_ms <= now_ms {
            let seconds = now_ms.saturating_sub(expires_ms) / 1_000;
            return Err(InvalidToken::Expired { seconds });
        }
        let user = text(&claims, &self.user_claim)?;
        if user.is_empty() || user.len() > NAME_BYTES_MAX || user.contains(char::is_control) {
            return Err(InvalidToken::Claim(self.user_claim.clone()));
        }
        Ok(Identity {
            principal: Principal::user(user),
            until_ms: Some(until_ms),
        })
    }
}

fn text<'a>(claims: &'a Map<String, Value>, claim: &str) -> Result<&'a str, InvalidToken> {
    let value = claims.get(claim).and_then(Value::as_str);
    value.ok_or_else(|| InvalidToken::Claim(claim.to_owned()))
}

/// A token is for one audience or for a list of them.
fn audiences(claims: &Map<String, Value>) -> Result<Vec<&str>, InvalidToken> {
    let audiences = match claims.get("aud") {
        Some(Value::String(one)) => Some(vec![one.as_str()]),
        Some(Value::Array(several)) => several.iter().map(Value::as_str).collect(),
        _ => None,
    };
    audiences.ok_or_else(|| InvalidToken::Claim("aud".to_owned()))
}

/// A time in seconds since 1970, which may have a fraction. A time of another type is no time that
/// may be left out.
fn time_ms(claims: &Map<String, Value>, claim: &str) -> Result<Option<i64>, InvalidToken> {
    let Some(value) = claims.get(claim) else {
        return Ok(None);
    };
    match value.as_f64() {
        // The conversion keeps to the bounds of i64.
        Some(seconds) if seconds >= 0.0 => Ok(Some((seconds * 1_000.0) as i64)),
        _ => Err(InvalidToken::Claim(claim.to_owned())),
    }
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).collect()
}
