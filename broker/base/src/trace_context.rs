//! The W3C's trace context, by which programs name the trace that a call or a record belongs to.

use std::fmt;

/// The name of the call's metadata and of the record's header that have the context.
pub const TRACE_PARENT: &str = "traceparent";

/// A span of a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    pub trace: [u8; 16],
    pub span: [u8; 8],
    /// Whether the trace is recorded.
    pub sampled: bool,
}

impl TraceContext {
    /// Reads a `traceparent`: version, trace, span and flags in hexadecimal, separated by dashes.
    /// Later versions may add fields.
    pub fn parse(text: &[u8]) -> Option<TraceContext> {
        let (first, rest) = text.split_at_checked(55)?;
        let [version] = hex(&first[..2])?;
        let is_complete = match version {
            0 => rest.is_empty(),
            0xff => false,
            _ => rest.is_empty() || rest[0] == b'-',
        };
        let has_dashes = [2, 35, 52].iter().all(|at| first[*at] == b'-');
        let (trace, span) = (hex(&first[3..35])?, hex(&first[36..52])?);
        let [flags] = hex(&first[53..])?;
        let is_valid = is_complete && has_dashes && trace != [0; 16] && span != [0; 8];
        is_valid.then_some(TraceContext {
            trace,
            span,
            sampled: flags & 1 == 1,
        })
    }
}

fn hex<const N: usize>(text: &[u8]) -> Option<[u8; N]> {
    let digit = |digit: u8| match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    };
    let mut bytes = [0; N];
    for (byte, &[high, low]) in bytes.iter_mut().zip(text.as_chunks().0) {
        *byte = digit(high)? << 4 | digit(low)?;
    }
    Some(bytes)
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace = u128::from_be_bytes(self.trace);
        let span = u64::from_be_bytes(self.span);
        write!(
            f,
            "00-{trace:032x}-{span:016x}-{:02x}",
            u8::from(self.sampled)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn a_context_survives_its_text() {
        let context = TraceContext::parse(TEXT.as_bytes()).unwrap();
        assert!(context.sampled);
        assert_eq!(context.to_string(), TEXT);
        let unsampled = TEXT.replace("-01", "-00");
        let context = TraceContext::parse(unsampled.as_bytes()).unwrap();
        assert_eq!(context.to_string(), unsampled);
    }

    #[test]
    fn later_versions_are_read_and_everything_else_is_ignored() {
        let later = format!("cc{}-more", &TEXT[2..]);
        assert!(TraceContext::parse(later.as_bytes()).is_some());
        for wrong in [
            String::new(),
            TEXT[..54].to_owned(),
            format!("{TEXT}-more"),
            format!("ff{}", &TEXT[2..]),
            format!("cc{}more", &TEXT[2..]),
            TEXT.to_uppercase(),
            TEXT.replace('-', "_"),
            TEXT.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
            TEXT.replace("b7ad6b7169203331", &"0".repeat(16)),
        ] {
            assert_eq!(TraceContext::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
