//! What the first messages of SCRAM and OAUTHBEARER have in common: a header with flag and
//! authorization identity (RFC 5801 §4), and the escapes in names (RFC 5802 §5.1).

use crate::failure::Reason;

/// The header of a client that neither uses channel binding nor acts as another user.
pub(crate) const PLAIN_HEADER: &str = "n,,";

/// The header of a client's first message.
#[derive(Debug, PartialEq)]
pub(crate) struct Header<'a> {
    /// As it was sent.
    pub text: &'a str,
    /// As whom the client wants to act.
    pub act_as: Option<String>,
}

impl<'a> Header<'a> {
    /// Splits a message into its header and the rest.
    pub fn split(message: &'a str) -> Result<(Header<'a>, &'a str), Reason> {
        let mut parts = message.splitn(3, ',');
        let (Some(flag), Some(act_as), Some(rest)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(Reason::Malformed("it has no complete header"));
        };
        match flag {
            // With `y`, the client would use channel binding if the server offered it.
            "n" | "y" => {}
            _ if flag.starts_with("p=") => return Err(Reason::ChannelBinding),
            _ => return Err(Reason::Malformed("its flag for channel binding is unknown")),
        }
        let act_as = match act_as {
            "" => None,
            named => {
                let name = named.strip_prefix("a=").and_then(unescape);
                Some(name.ok_or(Reason::Malformed("its authorization identity is invalid"))?)
            }
        };
        let text = &message[..message.len() - rest.len()];
        Ok((Header { text, act_as }, rest))
    }

    /// Refuses a client that wants to act as somebody else.
    pub fn check_acts_as(&self, user: &str) -> Result<(), Reason> {
        match &self.act_as {
            Some(other) if other != user => Err(Reason::OtherUser),
            _ => Ok(()),
        }
    }
}

/// A name as it stands in a message.
pub(crate) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// The name that stands in a message.
pub(crate) fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match part.strip_prefix("2C") {
            Some(rest) => (',', rest),
            None => ('=', part.strip_prefix("3D")?),
        };
        name.push(sign);
        name.push_str(rest);
    }
    (!name.contains('\0')).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_split_from_the_message() {
        let (header, rest) = Header::split("n,a=a=2Cb,n=user,r=x").unwrap();
        assert_eq!(header.text, "n,a=a=2Cb,");
        assert_eq!(header.act_as.as_deref(), Some("a,b"));
        assert_eq!(rest, "n=user,r=x");
        assert_eq!(Header::split("y,,").unwrap().0.text, "y,,");
    }

    #[test]
    fn headers_that_cannot_be_fulfilled_are_refused() {
        let refused = |message| Header::split(message).unwrap_err();
        assert_eq!(refused("p=tls-unique,,n=u"), Reason::ChannelBinding);
        for malformed in ["", "n", "n,", "x,,n=u", "n,b=u,n=u", "n,a=u=,n=u", ",,"] {
            assert!(
                matches!(refused(malformed), Reason::Malformed(_)),
                "{malformed:?}"
            );
        }
    }

    #[test]
    fn names_are_escaped_and_back() {
        assert_eq!(escape("a=b,c=2C"), "a=3Db=2Cc=3D2C");
        assert_eq!(unescape("a=3Db=2Cc=3D2C").unwrap(), "a=b,c=2C");
        for wrong in ["a=b", "a=", "=2", "=2c", "a\0"] {
            assert_eq!(unescape(wrong), None, "{wrong:?}");
        }
    }
}
