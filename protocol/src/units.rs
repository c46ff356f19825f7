//! Durations and sizes as people write them in flags: `5secs`, `500ms`, `10mins`, `512MB`.

use std::time::Duration;

use libprocess_wire::units::{self, TIMES, Unit};

/// Units of size by name, in bytes, smallest first. As in Mesos, each is 1024 times the one before.
const SIZES: &[Unit] = &[(&["B"], 1), (&["KB"], 1 << 10), (&["MB"], 1 << 20), (&["GB"], 1 << 30), (&["TB"], 1 << 40)];

/// Reads a duration: a number, which may have decimals, and a unit without a space between them.
///
/// # Errors
/// A whole sentence: no unit, an unknown unit, no number, a negative one, or one that is too large.
///
/// ```
/// use std::time::Duration;
/// use mesos_protocol::units::parse_duration;
///
/// assert_eq!(parse_duration("1.5mins"), Ok(Duration::from_secs(90)));
/// assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
/// assert!(parse_duration("5").unwrap_err().contains("5secs"));
/// ```
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let nanos = parse(text, TIMES, "duration", "use a value such as 500ms, 5secs, 10mins, 2hrs, 1days or 3weeks")?;
    Ok(Duration::from_nanos(nanos))
}

/// Writes a duration in the largest unit that needs no decimals; [`parse_duration`] reads it back.
pub fn display_duration(duration: Duration) -> String {
    // Saturates at 584 years.
    let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    if nanos == 0 {
        return "0secs".into();
    }
    display(nanos, TIMES)
}

/// Reads a size in bytes: a number, which may have decimals, and `B`, `KB`, `MB`, `GB` or `TB`, each 1024 times the last.
///
/// # Errors
/// A whole sentence: no unit, an unknown unit, no number, a negative one, or one that is too large.
///
/// ```
/// use mesos_protocol::units::parse_bytes;
///
/// assert_eq!(parse_bytes("512MB"), Ok(512 << 20));
/// assert!(parse_bytes("12 parsecs").is_err());
/// ```
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    parse(text, SIZES, "size", "use a value such as 4KB, 512MB or 2GB")
}

/// Writes a size in the largest unit that needs no decimals; [`parse_bytes`] reads it back.
pub fn display_bytes(bytes: u64) -> String {
    display(bytes, SIZES)
}

fn display(value: u64, units: &[Unit]) -> String {
    let largest = units.iter().rfind(|(_, multiple)| value != 0 && value.is_multiple_of(*multiple));
    let (names, multiple) = largest.unwrap_or(&units[0]);
    format!("{}{}", value / multiple, names[0])
}

/// Reads `number unit` into multiples of the smallest unit.
fn parse(text: &str, units: &[Unit], what: &str, advice: &str) -> Result<u64, String> {
    let refusal = |why: &str| format!("{:?} is not a {what}: {why}; {advice}", text.trim());
    let (number, unit) = units::split(text);
    let value = units::convert(number, unit, units).map_err(|why| refusal(&why.to_string()))?;
    u64::try_from(value).map_err(|_| refusal("it is too large"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn durations_are_read_in_all_units_of_mesos() {
        for (text, secs) in [
            ("0secs", 0.0),
            ("250ms", 0.25),
            ("5secs", 5.0),
            (" 5secs ", 5.0),
            ("10mins", 600.0),
            ("1.5hrs", 5400.0),
            ("2days", 172_800.0),
            ("1weeks", 604_800.0),
            ("7d", 604_800.0),
            ("1w", 604_800.0),
            ("10s", 10.0),
            ("3us", 0.000_003),
            ("7ns", 0.000_000_007),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs_f64(secs)), "{text}");
        }
    }

    #[test]
    fn what_is_no_duration_is_refused_with_the_reason_and_an_example() {
        for (text, why) in [
            ("", "does not begin with a number"),
            ("fast", "does not begin with a number"),
            ("5", "has no unit"),
            ("5 parsecs", "is not a valid unit"),
            ("5 secs", "is not a valid unit"),
            ("-5secs", "is negative"),
            ("1.2.3secs", "is not a number"),
            ("99999999999weeks", "too large"),
            ("1e9weeks", "is not a valid unit"),
        ] {
            let error = parse_duration(text).unwrap_err();
            assert!(error.contains(why) && error.contains("5secs"), "{text}: {error}");
        }
    }

    #[test]
    fn durations_are_written_in_the_largest_whole_unit() {
        for (text, written) in [("90secs", "90secs"), ("600secs", "10mins"), ("1500ms", "1500ms"), ("0ms", "0secs")] {
            assert_eq!(parse_duration(text).map(display_duration), Ok(written.to_owned()));
        }
    }

    #[test]
    fn sizes_are_powers_of_1024() {
        for (text, bytes) in
            [("0B", 0), ("3B", 3), ("4KB", 4096), ("512MB", 512 << 20), ("1.5GB", 3 << 29), ("2TB", 2 << 40)]
        {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "512", "512 MB", "-1MB", "99999999TB", "1PB"] {
            assert!(parse_bytes(text).unwrap_err().contains("512MB"), "{text}");
        }
        assert_eq!(display_bytes(3 << 29), "1536MB");
        assert_eq!(display_bytes(0), "0B");
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(nanos: u64) {
            let duration = Duration::from_nanos(nanos);
            prop_assert_eq!(parse_duration(&display_duration(duration)), Ok(duration));
            prop_assert_eq!(parse_bytes(&display_bytes(nanos)), Ok(nanos));
        }

        #[test]
        fn no_text_panics(text in "\\PC*") {
            let _ = parse_duration(&text);
            let _ = parse_bytes(&text);
        }
    }
}
