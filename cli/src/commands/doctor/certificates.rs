//! Checks the HTTPS certificates of this host's daemons.

use std::{fs, time::Duration};

use jiff::Timestamp;
use libprocess::time::hours;
use x509_parser::pem::Pem;

use super::Finding;
use crate::args::ShownFlags;

const WARNING_PERIOD: Duration = hours(30 * 24);

/// `None` if the daemon has no certificate, or this user may not read it.
pub(super) fn check(daemon: &str, flags: &ShownFlags) -> Option<Finding> {
    let (file, fix) = match flags.get("ssl_cert_file") {
        Some(file) => (file, format!("replace the file, and restart the {daemon}")),
        None => {
            (flags.get("ssl_cluster_cert_file")?, format!("start the {daemon}, which renews it when it reaches a leader"))
        }
    };
    let Some(expiry) = expiry(&fs::read(file).ok()?) else {
        return Some(Finding::failed("https", format!("{file} holds no certificate"), fix));
    };
    let (now, day) = (Timestamp::now(), expiry.strftime("%F"));
    Some(if expiry <= now {
        Finding::failed("https", format!("the {daemon}'s certificate {file} expired on {day}"), fix)
    } else if expiry <= now + WARNING_PERIOD {
        Finding::warning("https", format!("the {daemon}'s certificate {file} expires on {day}"), fix)
    } else {
        Finding::ok("https", format!("the {daemon}'s certificate is valid until {day}"))
    })
}

/// That of the first certificate in a PEM file.
fn expiry(file: &[u8]) -> Option<Timestamp> {
    let leaf = Pem::iter_from_buffer(file).map_while(Result::ok).find(|pem| pem.label == "CERTIFICATE")?;
    Timestamp::from_second(leaf.parse_x509().ok()?.validity().not_after.timestamp()).ok()
}
