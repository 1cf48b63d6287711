//! The messages that carry a token (RFC 7628 §3).

use crate::failure::Reason;
use crate::gs2::{Header, PLAIN_HEADER};

/// The answer to an invalid token, as Kafka sends it. The client confirms it with a byte 1.
pub(crate) const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

const SEPARATOR: char = '\x01';

/// A client's first message.
#[derive(Debug, PartialEq)]
pub(crate) struct First<'a> {
    pub header: Header<'a>,
    pub token: &'a str,
}

/// Writes a client's first message.
pub(crate) fn write(token: &str) -> Vec<u8> {
    format!("{PLAIN_HEADER}{SEPARATOR}auth=Bearer {token}{SEPARATOR}{SEPARATOR}").into_bytes()
}

/// Reads a client's first message. Other fields than the token are ignored.
pub(crate) fn read(message: &str) -> Result<First<'_>, Reason> {
    let (header, rest) = Header::split(message)?;
    let fields = rest
        .strip_prefix(SEPARATOR)
        .and_then(|it| it.strip_suffix("\x01\x01"))
        .ok_or(Reason::Malformed("its fields are not delimited"))?;
    let mut tokens = Vec::new();
    for field in fields.split(SEPARATOR) {
        match field.split_once('=') {
            Some(("auth", value)) => tokens.push(value),
            Some(_) => {}
            None => return Err(Reason::Malformed("a field has no value")),
        }
    }
    let [credentials] = tokens[..] else {
        return Err(Reason::Malformed("it has no field 'auth', or several"));
    };
    let token = match credentials.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim_matches(' '),
        _ => return Err(Reason::Malformed("its field 'auth' has no bearer token")),
    };
    Ok(First { header, token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7628_is_read() {
        let message = "n,a=user@example.com,\x01host=server.example.com\x01port=143\x01\
                       auth=Bearer vF9dft4qmTc2Nvb3RlckBhbHRhdmlzdGEuY29tCg==\x01\x01";
        let first = read(message).unwrap();
        assert_eq!(first.header.act_as.as_deref(), Some("user@example.com"));
        assert_eq!(first.token, "vF9dft4qmTc2Nvb3RlckBhbHRhdmlzdGEuY29tCg==");
    }

    #[test]
    fn a_written_message_is_read() {
        let message = String::from_utf8(write("a.b.c")).unwrap();
        assert_eq!(read(&message).unwrap().token, "a.b.c");
    }

    #[test]
    fn malformed_messages_are_refused() {
        for message in [
            "",
            "n,,",
            "n,,\x01\x01",
            "n,,\x01auth=Bearer a\x01",
            "n,,auth=Bearer a\x01\x01",
            "n,,\x01auth=Basic a\x01\x01",
            "n,,\x01auth=Bearer\x01\x01",
            "n,,\x01host\x01auth=Bearer a\x01\x01",
            "n,,\x01auth=Bearer a\x01auth=Bearer b\x01\x01",
        ] {
            let result = read(message);
            assert!(matches!(result, Err(Reason::Malformed(_))), "{message:?}");
        }
    }
}
