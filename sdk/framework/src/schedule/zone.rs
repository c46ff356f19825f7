//! Time zones by the names that Java knows.

use jiff::tz::{Offset, TimeZone};

/// Java's three-letter ids. In Chronos, `EST` and `MST` have daylight saving time too, unlike in the tz database.
const SHORT_IDS: [(&str, &str); 28] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("EST", "America/New_York"),
    ("HST", "Pacific/Honolulu"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("MST", "America/Denver"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

/// The time zone with a name such as `Europe/Berlin`, `PST` or `GMT+8`.
pub fn parse(name: &str) -> Option<TimeZone> {
    if let Some(offset) = name.strip_prefix("GMT").and_then(offset) {
        return Some(TimeZone::fixed(offset));
    }
    let short = SHORT_IDS.iter().find(|(short, _)| *short == name);
    TimeZone::get(short.map_or(name, |(_, full)| full)).ok()
}

/// `+8`, `+0830` or `-05:00`. A plus is east of Greenwich, although it is west in the tz database's `Etc/GMT+8`.
fn offset(text: &str) -> Option<Offset> {
    let digits = text.strip_prefix(['+', '-'])?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b':') {
        return None;
    }
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() > 2 => digits.split_at(digits.len() - 2),
        None => (digits, "00"),
    };
    let hours: i32 = hours.parse().ok().filter(|hours| *hours < 24)?;
    let minutes: i32 = minutes.parse().ok().filter(|number| *number < 60 && minutes.len() == 2)?;
    let seconds = (hours * 60 + minutes) * 60;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_ids_name_known_zones() {
        for (short, full) in SHORT_IDS {
            assert_eq!(parse(short).unwrap().iana_name(), Some(full));
        }
    }
}
