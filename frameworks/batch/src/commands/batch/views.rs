//! `mesos batch list` and `show`, and the report at the end of a wait.

use clap::{Args, builder::PossibleValuesParser};
use mesos_client::{
    deploy::states::{self, StateFilter},
    failure::Failure,
    output,
    table::{Table, printable, since},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{JobArgs, client::Client};
use crate::model::{JobId, JobSpec, JobState, JobView, MAX_PAGE, TaskState, TaskUsage, TaskView};

/// Failures in a report, and lines of output for each.
const MAX_FAILURES: usize = 10;
const MAX_TAIL_LINES: usize = 5;
/// Characters of a task's line of input in a report or a table.
const MAX_LINE_CHARS: usize = 100;

#[derive(Args, Debug)]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// Show the task with this index.
    index: Option<u64>,
    /// List all tasks in this state.
    #[arg(long, value_name = "STATE", conflicts_with = "index",
          value_parser = PossibleValuesParser::new(["all", "waiting", "running", "succeeded", "failed", "cancelled"]))]
    tasks: Option<String>,
}

/// The API's word for the state of a job or a task.
pub(crate) fn state_name(state: impl Serialize) -> String {
    json!(state).as_str().unwrap_or_default().to_owned()
}

/// The text to print for the state of a job or a task.
pub(super) fn shown_state(state: impl Serialize) -> String {
    states::BATCH.name(&state_name(state)).to_owned()
}

pub(super) async fn list(client: &Client, filter: &StateFilter, as_json: bool) -> Result<(), Failure> {
    let mut jobs = client.jobs().await?;
    jobs.retain(|job| filter.matches(&state_name(job.state)));
    let now = client.node().clock().since_epoch().as_secs_f64();
    output::show(
        as_json,
        &json!({ "jobs": jobs }),
        || job_table(&jobs, now),
        filter.if_empty("no jobs; add one with `mesos batch submit`"),
    )
}

pub(super) async fn show(client: &Client, args: &ShowArgs, as_json: bool) -> Result<(), Failure> {
    let id = args.job.id;
    if let Some(index) = args.index {
        let task = client.task(id, index).await?;
        return if as_json { output::json(&json!(task)) } else { output::line(task_text(&task)) };
    }
    if let Some(state) = &args.tasks {
        // `all` is no state, so it filters nothing.
        return list_tasks(client, id, serde_json::from_value(json!(state)).ok(), as_json).await;
    }
    let report = Report::of(client, client.job(id).await?).await?;
    if as_json {
        output::json(&json!(report))
    } else {
        output::line(format!("{}\n\n{}", details(&report.job), report.text()))
    }
}

async fn list_tasks(client: &Client, id: JobId, state: Option<TaskState>, as_json: bool) -> Result<(), Failure> {
    let mut table = Table::new(&[">INDEX", "STATE", ">ATTEMPT", "RESULT", "HOST", ">TIME", ">CPU", ">MEMORY", "LINE"]);
    let mut next = Some(0);
    while let Some(from) = next {
        let page = client.tasks(id, state, from, MAX_PAGE).await?;
        for task in page.tasks {
            if as_json {
                output::line(json!(task).to_string())?;
                continue;
            }
            let result = result(&task).unwrap_or_default();
            let host = task.sandbox.map(|sandbox| sandbox.host).unwrap_or_default();
            let line = task.line.as_deref().map(shortened).unwrap_or_default();
            let [time, cpu, memory] = task.usage.map(figures).unwrap_or_default();
            table.row([
                task.index.to_string(),
                shown_state(task.state),
                task.attempt.to_string(),
                result,
                host,
                time,
                cpu,
                memory,
                line,
            ]);
        }
        next = page.next;
    }
    if as_json { Ok(()) } else { output::show(false, &Value::Null, || table, "no such tasks") }
}

fn job_table(jobs: &[JobView], now: f64) -> Table {
    let mut table =
        Table::new(&[">ID", "NAME", "SUBMITTER", "STATE", ">SUCCEEDED", ">FAILED", ">RUNNING", ">AGE", ">START", "MESSAGE"]);
    for job in jobs {
        table.row([
            job.id.to_string(),
            job.name.clone(),
            job.submitter.clone(),
            shown_state(job.state),
            format!("{}/{}", job.counts.succeeded, job.counts.total),
            job.counts.failed.to_string(),
            job.counts.running.to_string(),
            since((now - job.submitted).max(0.0)),
            job.estimated_start.map(|start| format!("in {}", since((start - now).max(0.0)))).unwrap_or_default(),
            job.message.clone().unwrap_or_default(),
        ]);
    }
    table
}

/// A job's definition, one field on each line. Empty fields are left out.
fn details(job: &JobView) -> String {
    let time = |seconds: f64| jiff::Timestamp::from_second(seconds as i64).map(|time| time.to_string()).unwrap_or_default();
    let mut fields = vec![
        ("name", job.name.clone()),
        ("submitter", job.submitter.clone()),
        ("role", job.role.to_string()),
        ("submitted", time(job.submitted)),
        ("est. start", job.estimated_start.map(time).unwrap_or_default()),
        ("started", job.started.map(time).unwrap_or_default()),
        ("ended", job.ended.map(time).unwrap_or_default()),
    ];
    fields.extend(job.spec.iter().flat_map(spec_fields));
    fields.extend(job.max_usage.map(|usage| ("most used", usage_text(usage))));
    if job.evictions > 0 {
        fields.push(("evictions", job.evictions.to_string()));
    }
    for agent in &job.avoided {
        fields
            .push(("avoids", format!("{} ({}) until {}: {}", agent.host, agent.agent_id, time(agent.until), agent.reason)));
    }
    fields.retain(|(_, value)| !value.is_empty());
    fields.iter().map(|(name, value)| format!("{name:<12} {}", printable(value))).collect::<Vec<_>>().join("\n")
}

fn spec_fields(spec: &JobSpec) -> Vec<(&'static str, String)> {
    fn joined(values: impl IntoIterator<Item = impl ToString>) -> String {
        values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(", ")
    }
    let unless_zero = |number: i64| joined(Some(number).filter(|number| *number != 0));
    vec![
        match spec.env.get("MESOS_SBATCH_SCRIPT").zip(spec.command.strip_prefix("exec bash job.sh ")) {
            Some((path, arguments)) if path.is_empty() => ("script", format!("slurm_script in the sandbox {arguments}")),
            Some((path, arguments)) => ("script", format!("{path} {arguments}")),
            None => ("command", spec.command.clone()),
        },
        ("user", joined(&spec.user)),
        ("array", joined(&spec.array)),
        ("lines", unless_zero(spec.input.lines.into())),
        ("gang", joined(spec.gang)),
        ("group", joined(&spec.group)),
        ("after", joined(&spec.after)),
        ("after any", joined(&spec.after_any)),
        ("if failed", joined(&spec.after_failure)),
        ("after each", joined(&spec.after_each)),
        ("only tasks", joined(spec.after_tasks.iter().map(|tasks| format!("{}_[{}]", tasks.job, tasks.indexes)))),
        ("mail to", joined(spec.mail.iter().flat_map(|mail| &mail.to))),
        ("input from", joined(&spec.input_from)),
        ("max running", joined(spec.max_running)),
        ("max failures", joined(spec.max_failures)),
        ("directory", if spec.has_task_directories() { "one for each task".to_owned() } else { joined(&spec.wdir) }),
        ("collect", joined(&spec.collect)),
        ("each task", format!("cpus {}, mem {} MB, disk {} MB, gpus {}", spec.cpus, spec.mem, spec.disk, spec.gpus)),
        ("image", joined(&spec.image)),
        ("fetch", joined(&spec.fetch)),
        (
            "upload",
            joined(spec.input.files.iter().map(|file| &file.name).chain(spec.uploads.iter().map(|upload| &upload.name))),
        ),
        (
            "env",
            joined(
                spec.env
                    .iter()
                    .filter(|(name, _)| !name.starts_with("MESOS_SBATCH_"))
                    .map(|(name, value)| format!("{name}={value}")),
            ),
        ),
        ("secrets", joined(spec.secrets.iter().map(|(name, secret)| format!("{name}={secret}")))),
        ("constraints", joined(&spec.constraints)),
        ("revocable", joined(spec.revocable.then_some("yes"))),
        ("retries", unless_zero(spec.retries.into())),
        ("time limit", joined(spec.time_limit.map(|seconds| format!("{seconds} s")))),
        (
            "signal",
            joined(spec.signal.iter().map(|signal| format!("{}, {} s before the limit", signal.name, signal.before))),
        ),
        ("grace period", joined(spec.grace_period.map(|seconds| format!("{seconds} s")))),
        ("priority", unless_zero(spec.priority.into())),
    ]
}

/// One line with a job's state, its counts and its message.
pub(super) fn summary(job: &JobView) -> String {
    let counts = job.counts;
    let verb = match job.state {
        JobState::Succeeded | JobState::Failed => "",
        _ => "is ",
    };
    let mut text = format!("job {} {verb}{}", job.id, shown_state(job.state));
    if let Some((started, ended)) = job.started.zip(job.ended) {
        text += &format!(" after {}", since((ended - started).max(0.0)));
    }
    text += &format!(": {} of {} tasks succeeded", counts.succeeded, counts.total);
    for (count, state) in [
        (counts.failed, "failed"),
        (counts.cancelled, "cancelled"),
        (counts.running, "running"),
        (counts.waiting, "waiting"),
    ] {
        if count > 0 {
            text += &format!(", {count} {state}");
        }
    }
    // If every task has a result, the message only repeats the counts.
    if let Some(message) = &job.message
        && counts.succeeded + counts.failed < counts.total
    {
        text += &format!(" ({})", printable(message));
    }
    text
}

/// How a task's last attempt ended.
fn result(task: &TaskView) -> Option<String> {
    match &task.exceeded {
        Some(resource) => Some(format!("{resource} limit")),
        None if task.timed_out => Some("time limit".to_owned()),
        None => task.exit_code.map(|code| format!("exit code {code}")),
    }
}

/// The time, the CPU time and the peak memory.
fn figures(usage: TaskUsage) -> [String; 3] {
    [format!("{:.2} s", usage.seconds), format!("{:.2} s", usage.cpu_seconds), format!("{:.0} MB", usage.peak_mem.ceil())]
}

fn usage_text(usage: TaskUsage) -> String {
    let [time, cpu, memory] = figures(usage);
    format!("time {time}, CPU {cpu}, peak memory {memory}")
}

fn shortened(line: &str) -> String {
    match line.char_indices().nth(MAX_LINE_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.to_owned(),
    }
}

/// A task's state, and the last lines of a failure's output.
fn task_text(task: &TaskView) -> String {
    let mut text = format!("task {}: {}", task.index, shown_state(task.state));
    text.extend(result(task).map(|result| format!(", {result}")));
    if task.attempt > 0 {
        text += &format!(", attempt {}", task.attempt);
    }
    text.extend(task.sandbox.iter().map(|sandbox| format!(", on {}", printable(&sandbox.host))));
    text.extend(task.usage.map(|usage| format!("\n  used: {}", usage_text(usage))));
    text.extend(task.line.iter().map(|line| format!("\n  line: {}", printable(&shortened(line)))));
    let lines: Vec<&str> = task.tail.as_deref().unwrap_or_default().trim_end().lines().collect();
    for line in &lines[lines.len().saturating_sub(MAX_TAIL_LINES)..] {
        text += &format!("\n  | {}", printable(line));
    }
    text
}

/// A job with its first failures.
#[derive(Serialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) job: JobView,
    failures: Vec<TaskView>,
}

impl Report {
    pub(super) async fn of(client: &Client, job: JobView) -> Result<Report, Failure> {
        let wanted = MAX_FAILURES.min(job.counts.failed as usize);
        let mut failures = Vec::new();
        let mut next = Some(0);
        while let Some(from) = next
            && failures.len() < wanted
        {
            let page = client.tasks(job.id, Some(TaskState::Failed), from, wanted - failures.len()).await?;
            failures.extend(page.tasks);
            next = page.next;
        }
        Ok(Report { job, failures })
    }

    pub(super) fn text(&self) -> String {
        let id = self.job.id;
        let mut lines = vec![summary(&self.job)];
        lines.extend(self.failures.iter().map(task_text));
        let unlisted = (self.job.counts.failed as usize).saturating_sub(self.failures.len());
        if unlisted > 0 {
            lines.push(format!("and {unlisted} more; `mesos batch show {id} --tasks failed` lists all"));
        }
        if let Some(first) = self.failures.first() {
            lines.push(format!("`mesos batch logs {id} {} --stderr` prints a task's whole output", first.index));
            if self.job.state.has_ended() {
                let flag = match first.exceeded.as_deref() {
                    Some("memory") => " --mem SIZE",
                    Some(_) => " --disk SIZE",
                    None if first.timed_out => " --time-limit TIME",
                    None => "",
                };
                lines.push(format!("`mesos batch retry {id}{flag}` runs the failed tasks again"));
            }
        }
        lines.join("\n")
    }
}

#[cfg(test)]
pub(super) mod tests {
    use crate::model::Counts;

    use super::*;

    pub(crate) fn job(state: JobState, counts: Counts) -> JobView {
        let job = json!({
            "id": 7, "name": "n", "state": state, "submitter": "ann", "role": "*", "counts": counts, "slots": 0,
            "submitted": 100, "started": 110, "ended": state.has_ended().then_some(130),
        });
        serde_json::from_value(job).unwrap()
    }

    fn failure(index: u64, tail: &str) -> TaskView {
        let task = json!({ "index": index, "position": 0, "state": "failed", "attempt": 0, "exit_code": 3, "timed_out": false, "tail": tail });
        serde_json::from_value(task).unwrap()
    }

    #[test]
    fn a_report_is_bounded_and_says_how_to_see_the_rest() {
        let job = job(JobState::Failed, Counts { total: 50, succeeded: 20, failed: 30, ..Counts::default() });
        let slow = TaskView { timed_out: true, attempt: 2, line: Some("b.csv".to_owned()), ..failure(9, "") };
        let report = Report { job, failures: vec![failure(4, "1\n2\n3\n4\n5\n6\n"), slow] };
        let expected = "\
job 7 failed after 20 s: 20 of 50 tasks succeeded, 30 failed
task 4: failed, exit code 3
  | 2
  | 3
  | 4
  | 5
  | 6
task 9: failed, time limit, attempt 2
  line: b.csv
and 28 more; `mesos batch show 7 --tasks failed` lists all
`mesos batch logs 7 4 --stderr` prints a task's whole output
`mesos batch retry 7` runs the failed tasks again";
        assert_eq!(report.text(), expected);
    }

    #[test]
    fn users_text_carries_no_terminal_escapes() {
        let text = || "a\u{1b}[2J\rb".to_owned();
        let counts = Counts { total: 1, waiting: 1, ..Counts::default() };
        let spec = JobSpec { command: text(), env: [(text(), text())].into(), ..JobSpec::default() };
        let job = JobView { name: text(), message: Some(text()), spec: Some(spec), ..job(JobState::Queued, counts) };
        let task = TaskView { line: Some(text()), ..failure(1, &text()) };
        for shown in [details(&job), summary(&job), task_text(&task), job_table(std::slice::from_ref(&job), 0.0).text(false)]
        {
            assert!(shown.contains("a [2J b") && !shown.contains(['\u{1b}', '\r']), "{shown:?}");
        }
    }
}
