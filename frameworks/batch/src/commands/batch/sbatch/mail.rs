//! `--mail-type` and `--mail-user`.

use std::collections::BTreeSet;

use mesos_framework::notify;

use super::job::SlurmJob;
use crate::model::{Mail, MailEvent, validation::MAX_RECIPIENTS};

/// What cannot be applied stays a warning.
pub(super) fn apply(job: &mut SlurmJob) {
    let mut on = BTreeSet::new();
    let mut is_complete = true;
    for word in job.options.get("mail-type").unwrap_or("NONE").to_uppercase().split(',') {
        match word {
            "NONE" => {}
            "ALL" => on.extend([MailEvent::Begin, MailEvent::End, MailEvent::Fail, MailEvent::Requeue]),
            "BEGIN" => on.extend([MailEvent::Begin]),
            "END" => on.extend([MailEvent::End]),
            "FAIL" => on.extend([MailEvent::Fail]),
            "REQUEUE" => on.extend([MailEvent::Requeue]),
            "TIME_LIMIT" => on.extend([MailEvent::TimeLimit]),
            _ => is_complete = false,
        }
    }
    if !on.is_empty() {
        let to = Vec::from_iter(
            job.options.get("mail-user").into_iter().flat_map(|list| list.split(',')).flat_map(notify::recipients),
        );
        if !(1..=MAX_RECIPIENTS).contains(&to.len()) {
            return job.submission.warnings.push(format!("for mail, give --mail-user 1 to {MAX_RECIPIENTS} full addresses"));
        }
        job.submission.spec.mail = Some(Mail { to, on });
    }
    job.unapplied.retain(|option| *option != "mail-user" && (*option != "mail-type" || !is_complete));
}
