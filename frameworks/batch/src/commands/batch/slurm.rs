//! The syntax of Slurm's times, signals, dependencies and exported variables.

pub(super) mod dates;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_protocol::units::parse_duration;

use super::flags::parse_job;
use crate::model::{JobSpec, TasksOfJob, WarningSignal};

/// Any of our flags can come from a variable with one of these prefixes, including keys, tokens and passwords.
const CREDENTIAL_PREFIXES: [&str; 6] = ["MESOS_", "MESOSPHERE_", "LIBPROCESS_", "MARATHON_", "CHRONOS_", "DCOS_"];
/// Variables that a task gets from its shell or its agent.
const TASK_VARIABLES: &str = "_ PWD OLDPWD SHLVL HOSTNAME CUDA_VISIBLE_DEVICES";
/// Variables that describe the submitter's session, and may be wrong on an agent.
const SESSION_VARIABLES: &str =
    "HOME USER LOGNAME TMPDIR DISPLAY RANK WORLD_SIZE LOCAL_RANK LOCAL_WORLD_SIZE MASTER_ADDR MASTER_PORT";
const SESSION_PREFIXES: [&str; 3] = ["SSH_", "XDG_", "DBUS_"];

/// Whether `ALL` includes the variables of the session, as it does in Slurm.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Session {
    Kept,
    Dropped,
}

/// Reads a duration with a unit, or `M`, `M:S`, `H:M:S`, `D-H`, `D-H:M` or `D-H:M:S`.
pub(super) fn parse_time_limit(text: &str) -> Result<Duration, String> {
    if text.contains(char::is_alphabetic) {
        return parse_duration(text);
    }
    let invalid = || "expected a value such as 90secs or 2hrs, or MINUTES, HH:MM:SS or DAYS-HH:MM:SS".to_owned();
    let number = |text: &str| text.parse::<u32>().map(u64::from).map_err(|_| invalid());
    let (days, clock) = match text.split_once('-') {
        Some((days, clock)) => (Some(number(days)?), clock),
        None => (None, text),
    };
    let fields = clock.split(':').map(number).collect::<Result<Vec<_>, _>>()?;
    let units: &[u64] = match fields.len() {
        1 | 2 if days.is_none() => &[60, 1],
        1..=3 => &[3600, 60, 1],
        _ => return Err(invalid()),
    };
    let seconds: u64 = fields.iter().zip(units).map(|(field, unit)| field * unit).sum();
    Ok(Duration::from_secs(days.unwrap_or(0) * 86_400 + seconds))
}

/// Reads `[B:]SIGNAL[@TIME]`. A time without a unit is in seconds.
pub(super) fn parse_signal(text: &str) -> Result<WarningSignal, String> {
    let text = text.strip_prefix("B:").unwrap_or(text);
    let (name, time) = text.split_once('@').unwrap_or((text, "60"));
    let before = time.parse().map(Duration::from_secs).or_else(|_| parse_duration(time))?;
    let signal = WarningSignal { name: name.to_owned(), before: before.as_secs_f64() };
    signal.number().ok_or("expected a signal and the time before the limit, as in USR1@60")?;
    Ok(signal)
}

/// Reads `singleton` and `TYPE:JOB[:JOB...]`, separated by commas. A job may be `JOB_INDEX`.
pub(super) fn add_dependencies(spec: &mut JobSpec, text: &str) -> Result<(), String> {
    if text.contains('?') {
        return Err("alternatives with ? are not supported; a job waits for all its dependencies".to_owned());
    }
    let mut whole_jobs = Vec::new();
    for part in text.split(',') {
        if part == "singleton" {
            spec.singleton = true;
            continue;
        }
        let (list, jobs) = match part.split_once(':').unwrap_or(("afterany", part)) {
            ("afterok", jobs) => (&mut spec.after, jobs),
            ("afterany", jobs) => (&mut spec.after_any, jobs),
            ("afternotok", jobs) => (&mut spec.after_failure, jobs),
            ("aftercorr", jobs) => (&mut spec.after_each, jobs),
            _ => {
                return Err(
                    "expected singleton, or afterok, afterany, afternotok or aftercorr, as in afterok:7:8".to_owned()
                );
            }
        };
        for word in jobs.split(':') {
            let (job, indexes) = word.split_once('_').unwrap_or((word, "*"));
            let job = parse_job(job)?;
            list.push(job);
            if indexes == "*" {
                whole_jobs.push(job);
            } else if part.starts_with("aftercorr") {
                return Err("aftercorr takes whole arrays; remove the index".to_owned());
            } else {
                spec.after_tasks.push(TasksOfJob { job, indexes: indexes.trim_matches(['[', ']']).parse()? });
            }
        }
    }
    match spec.after_tasks.iter().find(|tasks| whole_jobs.contains(&tasks.job)) {
        Some(tasks) => Err(format!("name either job {} or its tasks", tasks.job)),
        None => Ok(()),
    }
}

/// Reads host names, separated by commas. A job's variables have the name that its host gives itself, which can differ from that
/// of its agent.
pub(super) fn agent_names(list: &str) -> String {
    let (Ok(own), Ok(agent)) = (std::env::var("SLURMD_NODENAME"), std::env::var("MESOS_SBATCH_HOST")) else {
        return list.to_owned();
    };
    Vec::from_iter(list.split(',').map(|name| if name == own { &agent } else { name })).join(",")
}

/// Reads `ALL`, `NONE`, `NAME` and `NAME=VALUE`, separated by commas. Variables that the job has already stay.
pub(super) fn export(spec: &mut JobSpec, text: &str) -> Result<(), String> {
    for (name, value) in exported(text, Session::Dropped)? {
        if !spec.secrets.contains_key(&name) {
            spec.env.entry(name).or_insert(value);
        }
    }
    Ok(())
}

pub(super) fn exported(text: &str, session: Session) -> Result<BTreeMap<String, String>, String> {
    let own = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    select_variables(text, &own.collect_map(), session)
}

/// Sets the counts of tasks and nodes that a script uses. Returns the other variables of Slurm that it needs.
///
/// Other scripts do not get the counts, since libraries take them as a sign that `srun` has started them.
pub(super) fn provide_variables(spec: &mut JobSpec, script: &str) -> BTreeSet<String> {
    let mut unset = BTreeSet::new();
    let code = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    for rest in code.flat_map(|line| line.split('$').skip(1)) {
        let mut words = rest.trim_start_matches('{').split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let Some(suffix) = words.next().and_then(|name| name.strip_prefix("SLURM_")) else { continue };
        let name = format!("SLURM_{suffix}");
        match suffix {
            _ if spec.env.contains_key(&name) || suffix.starts_with("ARRAY_") => {}
            "JOB_ID" | "JOB_NAME" | "CPUS_PER_TASK" | "CPUS_ON_NODE" | "MEM_PER_NODE" | "SUBMIT_DIR" => {}
            "NTASKS" | "NTASKS_PER_NODE" | "NNODES" | "JOB_NUM_NODES" if spec.gang.is_none() => {
                spec.env.insert(name, "1".to_owned());
            }
            _ if has_fallback(rest, &name) => {}
            _ => _ = unset.insert(name),
        }
    }
    unset
}

/// Whether the text after a `$` provides for an unset variable, as in `{NAME:-1}`.
fn has_fallback(text: &str, name: &str) -> bool {
    let operator = text.strip_prefix('{').and_then(|rest| rest.strip_prefix(name));
    operator.is_some_and(|rest| rest.trim_start_matches(':').starts_with(['-', '=', '+']))
}

fn select_variables(
    text: &str,
    own: &BTreeMap<String, String>,
    session: Session,
) -> Result<BTreeMap<String, String>, String> {
    let mut selected = BTreeMap::new();
    for word in text.split(',') {
        if let Some((name, value)) = word.split_once('=') {
            selected.insert(name.to_owned(), value.to_owned());
        } else if word.eq_ignore_ascii_case("ALL") {
            for (name, value) in own.iter().filter(|(name, _)| is_among_all(name, session)) {
                selected.entry(name.clone()).or_insert_with(|| value.clone());
            }
        } else if may_be_credential(word) {
            return Err(format!("{word} may hold a credential of the cluster, so it is never exported; use --secret-env"));
        } else if !word.eq_ignore_ascii_case("NONE") {
            let value = own.get(word).ok_or_else(|| format!("{word:?} is not set; export it, or write {word}=VALUE"))?;
            selected.insert(word.to_owned(), value.clone());
        }
    }
    Ok(selected)
}

fn may_be_credential(name: &str) -> bool {
    CREDENTIAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn is_among_all(name: &str, session: Session) -> bool {
    let is_of_task =
        TASK_VARIABLES.split(' ').any(|known| known == name) || name.starts_with("SLURM_") || name.starts_with("SLURMD_");
    !may_be_credential(name) && !is_of_task && (session == Session::Kept || !is_of_session(name))
}

fn is_of_session(name: &str) -> bool {
    SESSION_VARIABLES.split_whitespace().any(|known| known == name)
        || SESSION_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn credentials_are_never_exported() {
        let own = ["A", "B", "HOME", "MESOS_TOKEN", "LIBPROCESS_KEY"].map(|name| (name.to_owned(), "1".to_owned())).into();
        assert_eq!(
            serde_json::json!(select_variables("B=2,ALL", &own, Session::Dropped).unwrap()).to_string(),
            r#"{"A":"1","B":"2"}"#
        );
        assert!(select_variables("MESOS_TOKEN", &own, Session::Dropped).unwrap_err().contains("never exported"));
        assert!(select_variables("C", &own, Session::Dropped).unwrap_err().contains("is not set"));
    }

    #[test]
    fn variables_of_a_script_are_set_or_named() {
        let mut spec = JobSpec::default();
        let unset = provide_variables(
            &mut spec,
            "make -j${SLURM_NTASKS} $SLURM_JOB_ID/$SLURM_NODELIST ${SLURM_PROCID:-0} $\n# $SLURM_GPUS",
        );
        assert_eq!(serde_json::json!([spec.env, unset]).to_string(), r#"[{"SLURM_NTASKS":"1"},["SLURM_NODELIST"]]"#);
    }

    proptest! {
        #[test]
        fn times_read_as_in_slurm(d in 0..99u64, h in 0..99u64, m in 0..99u64, s in 0..99u64) {
            for (text, seconds) in [
                (format!("{m}"), m * 60),
                (format!("{m}:{s:02}"), m * 60 + s),
                (format!("{h:02}:{m:02}:{s:02}"), h * 3600 + m * 60 + s),
                (format!("{d}-{h}"), (d * 24 + h) * 3600),
                (format!("{d}-{h}:{m}"), (d * 24 + h) * 3600 + m * 60),
                (format!("{d}-{h}:{m}:{s}"), (d * 24 + h) * 3600 + m * 60 + s),
                (format!("{s}secs"), s),
            ] {
                prop_assert_eq!(parse_time_limit(&text), Ok(Duration::from_secs(seconds)));
                let too_long = format!("{text}:0:0:0");
                prop_assert!(parse_time_limit(&too_long).is_err());
            }
        }

        #[test]
        fn signals_and_dependencies_keep_their_numbers(first: u32, second: u64) {
            let signal = parse_signal(&format!("B:sigusr1@{first}")).unwrap();
            prop_assert_eq!((signal.number(), signal.before), (Some(10), f64::from(first)));
            let mut spec = JobSpec::default();
            add_dependencies(&mut spec, &format!("afterok:{first}:{second},aftercorr:{second}")).unwrap();
            prop_assert_eq!((spec.after, spec.after_each), (vec![first.into(), second], vec![second]));
        }
    }
}
