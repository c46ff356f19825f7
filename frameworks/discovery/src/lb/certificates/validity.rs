//! The dates of a certificate. All times are in seconds since the Unix epoch.

use x509_parser::pem::Pem;

const LONGEST_WARNING: u64 = 14 * 24 * 3600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    pub(super) starts: u64,
    pub(super) expires: u64,
}

impl Validity {
    /// That of the first certificate in a PEM file.
    pub(super) fn of(pem: &[u8]) -> Option<Validity> {
        let leaf = Pem::iter_from_buffer(pem).map_while(Result::ok).find(|block| block.label == "CERTIFICATE")?;
        let dates = leaf.parse_x509().ok()?.validity().clone();
        Some(Validity {
            starts: dates.not_before.timestamp().try_into().ok()?,
            expires: dates.not_after.timestamp().try_into().ok()?,
        })
    }

    fn lifetime(self) -> u64 {
        self.expires.saturating_sub(self.starts)
    }

    /// A certificate is renewed in the last third of its lifetime.
    pub(super) fn is_due(self, now: u64) -> bool {
        now + self.lifetime() / 3 >= self.expires
    }

    /// Whether its renewal is overdue.
    pub(super) fn is_expiring(self, now: u64) -> bool {
        now + LONGEST_WARNING.min(self.lifetime() / 6) >= self.expires
    }

    /// `expires at TIME` or `expired at TIME`.
    pub(super) fn describe_expiry(self, now: u64) -> String {
        format!("{} at {}", if now < self.expires { "expires" } else { "expired" }, date(self.expires))
    }
}

pub(super) fn date(time: u64) -> jiff::Timestamp {
    let date = i64::try_from(time).ok().and_then(|time| jiff::Timestamp::from_second(time).ok());
    date.unwrap_or(jiff::Timestamp::MAX)
}
