//! Parses a number with a unit, for the runtime's HTTP parameters and for the flags of Mesos.

use std::time::Duration;

/// The names of a unit, and its multiple of the smallest unit. The first name is the one to display.
pub type Unit = (&'static [&'static str], u64);

/// Units of time in nanoseconds, smallest first.
pub const TIMES: &[Unit] = &[
    (&["ns"], 1),
    (&["us"], 1_000),
    (&["ms"], 1_000_000),
    (&["secs", "sec", "s"], 1_000_000_000),
    (&["mins", "min", "m"], 60_000_000_000),
    (&["hrs", "hr", "hours", "h"], 3_600_000_000_000),
    (&["days", "day", "d"], 86_400_000_000_000),
    (&["weeks", "week", "w"], 604_800_000_000_000),
];

/// Splits a text into its number and its unit. Either may be empty.
pub fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && !matches!(c, '.' | '-' | '+')).unwrap_or(text.len()))
}

/// Why a text is no quantity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum QuantityError {
    #[error("it does not begin with a number")]
    NoNumber,
    #[error("it has no unit")]
    NoUnit,
    #[error("{0:?} is not a valid unit")]
    UnknownUnit(String),
    #[error("it is negative")]
    Negative,
    #[error("{0:?} is not a number")]
    InvalidNumber(String),
}

/// Converts a number, which may have decimals, to the smallest of `units`. The result saturates.
pub fn convert(number: &str, unit: &str, units: &[Unit]) -> Result<u128, QuantityError> {
    if number.is_empty() {
        return Err(QuantityError::NoNumber);
    }
    if unit.is_empty() {
        return Err(QuantityError::NoUnit);
    }
    let Some(&(_, multiple)) = units.iter().find(|(names, _)| names.contains(&unit)) else {
        return Err(QuantityError::UnknownUnit(unit.to_owned()));
    };
    if number.starts_with('-') {
        return Err(QuantityError::Negative);
    }
    // Only decimals go through floating point, so that whole numbers are exact.
    if let Ok(whole) = number.parse::<u128>() {
        return Ok(whole.saturating_mul(multiple.into()));
    }
    let decimal: f64 = number.parse().map_err(|_| QuantityError::InvalidNumber(number.to_owned()))?;
    Ok((decimal * multiple as f64).round() as u128)
}

/// Parses a duration such as `500ms` or `1.5 secs`. Unlike a flag, it may have a space before its unit, and exceed 584 years.
pub fn lenient_duration(text: &str) -> Option<Duration> {
    let (number, unit) = split(text);
    let nanos = convert(number, unit.trim_start(), TIMES).ok()?;
    (nanos <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_reach_the_limit_of_their_type() {
        assert_eq!(lenient_duration("18446744073709551615secs"), Some(Duration::from_secs(u64::MAX)));
        assert_eq!(lenient_duration("18446744073709551616secs"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_name_of_a_unit_is_read(count: u32, unit in prop::sample::select(TIMES), space in " ?") {
            let (names, nanos) = unit;
            for name in names {
                let text = format!("{count}{space}{name}");
                prop_assert_eq!(lenient_duration(&text), Some(Duration::from_nanos(nanos) * count));
            }
        }

        #[test]
        fn decimals_equal_the_smaller_unit(millis in 0..1_000_000_000u64) {
            let text = format!("{}.{:03}secs", millis / 1000, millis % 1000);
            prop_assert_eq!(lenient_duration(&text), Some(Duration::from_millis(millis)));
        }

        #[test]
        fn no_text_panics(text in "[-+ ]?[0-9.]{0,50}(ns|w|\\PC{0,3})") {
            let _ = lenient_duration(&text);
        }
    }
}
