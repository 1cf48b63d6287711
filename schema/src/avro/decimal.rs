//! Avro's decimals: an integer in two's complement, and a scale.

use num_bigint::{BigInt, Sign};

use crate::limits::DECIMAL_DIGITS_MAX;

/// The time of a conversion grows with the square of the size.
const BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy)]
pub struct Decimal {
    /// The most digits, with those after the point.
    pub precision: usize,
    pub scale: usize,
}

impl Decimal {
    /// `None` if there are no bytes, or too many.
    pub fn decode(self, bytes: &[u8]) -> Option<String> {
        let fits = (1..=BYTES_MAX).contains(&bytes.len());
        let unscaled = fits.then(|| BigInt::from_signed_bytes_be(bytes))?;
        let digits = format!("{:01$}", unscaled.magnitude(), self.scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - self.scale);
        let sign = if unscaled.sign() == Sign::Minus {
            "-"
        } else {
            ""
        };
        let point = if self.scale > 0 { "." } else { "" };
        Some(format!("{sign}{whole}{point}{fraction}"))
    }

    /// In `size` bytes, or the fewest. `None` if the text is no number, or has too many digits.
    pub fn encode(self, text: &str, size: Option<usize>) -> Option<Vec<u8>> {
        let Decimal { precision, scale } = self;
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let fraction = Some(fraction.trim_end_matches('0')).filter(|it| it.len() <= scale)?;
        whole.chars().find(char::is_ascii_digit)?;
        let digits = format!("{whole}{fraction:0<scale$}");
        let significant = digits.trim_start_matches(['+', '-', '0']);
        if significant.len() > precision.min(DECIMAL_DIGITS_MAX) || digits.contains('_') {
            return None;
        }
        let unscaled: BigInt = digits.parse().ok()?;
        let bytes = unscaled.to_signed_bytes_be();
        let size = Some(size.unwrap_or(bytes.len())).filter(|it| *it <= BYTES_MAX)?;
        let fill = if unscaled.sign() == Sign::Minus {
            0xff
        } else {
            0
        };
        Some([vec![fill; size.checked_sub(bytes.len())?], bytes].concat())
    }
}
