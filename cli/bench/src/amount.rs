//! Rates of records or bytes. Pure; the units are those of [`ottla_model::units`].

use std::str::FromStr;

use ottla_model::units::{Amount, AmountUnit};

/// How much is sent in a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rate {
    Records(u64),
    Bytes(u64),
}

impl Rate {
    /// Records a second, if each has so many bytes.
    pub fn records_per_second(self, record_bytes: usize) -> f64 {
        match self {
            Rate::Records(records) => records as f64,
            Rate::Bytes(bytes) => bytes as f64 / record_bytes.max(1) as f64,
        }
    }
}

impl FromStr for Rate {
    type Err = String;

    /// A number without a unit, or in thousands, counts records. Millions are refused, because
    /// `30M` may mean records or bytes.
    fn from_str(text: &str) -> Result<Rate, String> {
        let expected = || {
            format!(
                "'{text}' is not a rate; give records per second, such as 5000 or 10k, or bytes \
                 per second, such as 30MB"
            )
        };
        let trimmed = text.strip_suffix("/s").unwrap_or(text);
        match Amount::parse(trimmed).map_err(|_| expected())? {
            Amount { number: 0, .. } => Err(expected()),
            Amount {
                number,
                unit: AmountUnit::Bytes,
            } => Ok(Rate::Bytes(number)),
            Amount {
                number,
                unit: AmountUnit::Millions,
            } => Err(format!(
                "'{text}' may mean records or bytes; add B for bytes per second, or write {number} \
                 for records per second"
            )),
            Amount { number, .. } => Ok(Rate::Records(number)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_counts_records_unless_it_names_bytes() {
        assert_eq!("5000".parse(), Ok(Rate::Records(5_000)));
        assert_eq!("5000/s".parse(), Ok(Rate::Records(5_000)));
        assert_eq!("10k".parse(), Ok(Rate::Records(10_000)));
        assert_eq!("30MB/s".parse(), Ok(Rate::Bytes(30_000_000)));
        assert_eq!("30 mb".parse(), Ok(Rate::Bytes(30_000_000)));
        assert_eq!("1KiB".parse(), Ok(Rate::Bytes(1_024)));
        assert!("0".parse::<Rate>().is_err());
        assert!("fast".parse::<Rate>().unwrap_err().contains("30MB"));
        assert_eq!(Rate::Bytes(1_024_000).records_per_second(1_024), 1_000.0);
    }

    #[test]
    fn a_rate_in_millions_must_say_of_what() {
        let refused = "30M".parse::<Rate>().unwrap_err();
        assert!(
            refused.contains("add B") && refused.contains("30000000"),
            "{refused}"
        );
    }
}
