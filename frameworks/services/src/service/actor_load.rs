//! The probe of `autoscale.actor`, and the load that its samples stand for.

use mesos_protocol::messages::task_nodes::load::{REPLY_FILE, REQUEST_FILE, Sample};

use crate::stack::Autoscale;

/// The probe's variable with the actor type.
pub(super) const TYPE_VARIABLE: &str = "MESOS_ACTOR_TYPE";

/// A script that prints a new [`Sample`].
pub(super) fn probe() -> String {
    format!(
        r#"set -e
rm -f {REPLY_FILE}
printf '%s\n' "${TYPE_VARIABLE}" >{REQUEST_FILE}
until test -s {REPLY_FILE}; do sleep 1; done
cat {REPLY_FILE}"#
    )
}

/// One instance's load in instances, by the figure that is highest against its target. `None` if a rate lacks an earlier sample.
pub(super) fn load(targets: &Autoscale, before: Option<Sample>, now: Sample) -> Option<f64> {
    let per_second = |total: fn(Sample) -> f64| {
        let before = before.filter(|before| before.uptime_seconds < now.uptime_seconds)?;
        Some((total(now) - total(before)) / (now.uptime_seconds - before.uptime_seconds))
    };
    let mut load = 0.0_f64;
    if let Some(target) = &targets.mailbox_length {
        load = load.max(now.mailbox_length as f64 / target.get());
    }
    if let Some(target) = targets.oldest_age {
        load = load.max(now.oldest_age_seconds / target.0.as_secs_f64());
    }
    if let Some(target) = &targets.handler_time {
        load = load.max(per_second(|sample| sample.handler_seconds)? / target.get());
    }
    if let Some(target) = &targets.restarts {
        load = load.max(60.0 * per_second(|sample| sample.restarts as f64)? / target.get());
    }
    Some(load)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highest_figure_decides() {
        let now: Sample = serde_json::from_str(include_str!("../../fixtures/actors-load-1.json")).unwrap();
        let before = Sample { uptime_seconds: 30.0, handler_seconds: 5.0, restarts: 1, ..now };
        let load_for = |targets: &str, before| {
            load(&serde_json::from_str(&format!(r#"{{"min": "1", "max": "9", {targets}}}"#)).unwrap(), before, now)
        };
        assert_eq!(load_for(r#""mailbox_length": "100""#, None), Some(2.5));
        assert_eq!(load_for(r#""mailbox_length": "100", "oldest_age": "1s""#, None), Some(3.0));
        assert_eq!(load_for(r#""handler_time": "0.25""#, Some(before)), Some(2.0));
        assert_eq!(load_for(r#""restarts": "2""#, Some(before)), Some(4.0));
        assert_eq!(load_for(r#""restarts": "2""#, None), None);
        assert_eq!(load_for(r#""restarts": "2""#, Some(now)), None);
    }
}
