//! `scontrol`.

use std::collections::BTreeMap;

use clap::{Parser, Subcommand};
use mesos_client::{failure::Failure, output, table::printable};

use super::{
    CLUSTER, PARTITION, fail,
    rows::{Row, State, date, long_duration, memory, now},
    scancel::index_lists,
    selection::{Id, Selection},
    sinfo::{self, Node},
    squeue::{self, MIN_JOB_AGE, UNKNOWN_JOB},
};
use crate::{
    commands::batch::{client::Client, flags::SchedulerFlags, sbatch::KILL_WAIT, slurm::agent_names},
    model::MAX_TASKS,
    scheduler::MAX_ACTIVE_JOBS,
};

/// Show, hold, release or requeue batch jobs.
#[derive(Parser)]
#[command(disable_help_subcommand = true)]
pub(super) struct Scontrol {
    /// Print each record on one line.
    #[arg(short, long, global = true)]
    oneliner: bool,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Show jobs, hosts, partitions or the limits.
    Show {
        #[arg(value_parser = ["job", "jobs", "jobid", "node", "nodes", "partition", "partitions", "config"], ignore_case = true)]
        kind: String,
        /// The job's ID, or the name [default: all].
        name: Option<String>,
    },
    /// Start no further task of these jobs.
    #[command(alias = "uhold")]
    Hold {
        #[arg(required = true)]
        jobs: Vec<String>,
    },
    /// Let held jobs go on.
    Release {
        #[arg(required = true)]
        jobs: Vec<String>,
    },
    /// Run jobs again, and stop those that are running first.
    Requeue {
        #[arg(required = true)]
        jobs: Vec<String>,
    },
}

pub(super) fn run(args: &Scontrol, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    Client::with(scheduler, async |client| match &args.action {
        Action::Show { kind, name } => {
            for record in show(client, &kind.to_lowercase(), name.as_ref()).await? {
                let lines = Vec::from_iter(record.iter().map(|line| printable(line)));
                output::line(if args.oneliner { lines.join(" ") } else { lines.join("\n   ") + "\n" })?;
            }
            Ok(())
        }
        Action::Hold { jobs } | Action::Release { jobs } | Action::Requeue { jobs } => {
            for id in Id::parse_lists(jobs)? {
                change(client, &args.action, id).await?;
            }
            Ok(())
        }
    })
}

async fn change(client: &Client, action: &Action, id: Id) -> Result<(), Failure> {
    let selection = Selection { ids: vec![id.clone()], ended_since: Some(0.0), ..Selection::default() };
    let rows = selection.rows(client).await?;
    let Some(job) = rows.first().map(|row| row.job.clone()) else {
        return Err(fail(&format!("Invalid job id specified for job {}", id.job), 1));
    };
    if let Action::Requeue { .. } = action {
        for indexes in index_lists(&rows)? {
            client.requeue(job.id, &indexes).await?;
        }
        return Ok(());
    }
    if rows.iter().all(|row| row.state.has_ended()) {
        return Err(fail(&format!("Job has already finished for job {}", id.job), 1));
    }
    if id.indexes.is_some() || id.job != job.id {
        return Err(Failure::new(format!("an array is held and released as a whole; name the job {}", job.id)));
    }
    client.hold(job.id, matches!(action, Action::Hold { .. })).await.map(drop)
}

/// Returns the lines of each record.
async fn show(client: &Client, kind: &str, name: Option<&String>) -> Result<Vec<Vec<String>>, Failure> {
    if kind == "config" {
        for (name, value) in [
            ("ClusterName", CLUSTER.to_owned()),
            ("KillWait", format!("{KILL_WAIT} sec")),
            ("MaxArraySize", MAX_TASKS.to_string()),
            ("MaxJobCount", MAX_ACTIVE_JOBS.to_string()),
            ("MinJobAge", format!("{MIN_JOB_AGE} sec")),
        ] {
            output::line(format!("{name:<23} = {value}"))?;
        }
        return Ok(Vec::new());
    }
    if kind.starts_with("job") {
        let ids = Id::parse_lists(&Vec::from_iter(name.cloned()))?;
        let since = if name.is_some() { 0.0 } else { now() - MIN_JOB_AGE };
        let rows = Selection { ids, ended_since: Some(since), ..Selection::default() }.rows(client).await?;
        return match name {
            Some(_) if rows.is_empty() => Err(fail(UNKNOWN_JOB, 1)),
            None if rows.is_empty() => output::line("No jobs in the system").map(|()| Vec::new()),
            _ => Ok(rows.iter().map(describe_job).collect()),
        };
    }
    let mut nodes = Node::list(client).await?;
    if kind.starts_with("partition") {
        let mut partitions = BTreeMap::from([(PARTITION, Vec::new())]);
        for node in &nodes {
            for partition in &node.partitions {
                partitions.entry(partition).or_default().push(node.clone());
            }
        }
        partitions.retain(|partition, _| name.is_none_or(|name| name == partition));
        return match name {
            Some(name) if partitions.is_empty() => Err(fail(&format!("Partition {name} not found"), 1)),
            _ => Ok(partitions.iter().map(|(name, nodes)| describe_partition(name, nodes)).collect()),
        };
    }
    nodes.retain(|node| name.is_none_or(|names| agent_names(names).split(',').any(|name| name == node.name)));
    match name {
        Some(name) if nodes.is_empty() => Err(fail(&format!("Node {name} not found"), 1)),
        _ => Ok(nodes.iter().map(describe_node).collect()),
    }
}

fn describe_job(row: &Row) -> Vec<String> {
    let job = &row.job;
    let spec = &job.spec;
    let variable = |name| row.variable(name, "(null)");
    let array = row.task_id().map(|task| format!(" ArrayJobId={} ArrayTaskId={task}", job.id)).unwrap_or_default();
    let mut lines = vec![
        format!("JobId={}{array} JobName={}", row.raw_id(), spec.name),
        format!("UserId={}", job.submitter),
        format!(
            "Nice={} Account={} QOS={}",
            spec.priority.saturating_neg(),
            variable("SLURM_JOB_ACCOUNT"),
            variable("SLURM_JOB_QOS")
        ),
        format!("JobState={} Reason={}", row.state.name(), row.reason()),
        format!(
            "Requeue={} Restarts={} BatchFlag=1 ExitCode={}",
            u8::from(!spec.at_most_once),
            row.tasks.first.attempt,
            row.exit_code()
        ),
        format!("RunTime={} TimeLimit={}", long_duration(row.elapsed()), row.time_limit(long_duration)),
        format!("SubmitTime={}", date(Some(job.submitted), "Unknown")),
        format!("StartTime={} EndTime={}", date(row.start(), "Unknown"), date(squeue::expected_end(row), "Unknown")),
        format!("Partition={}", job.partition()),
        format!("NodeList={}", row.host().unwrap_or_default()),
    ];
    if row.state != State::Pending {
        lines.extend(row.host().map(|host| format!("BatchHost={host}")));
    }
    lines.extend([
        format!("NumNodes=1 NumCPUs={} NumTasks={}", row.cpus(), row.variable("SLURM_TASKS_PER_NODE", "1")),
        format!("MinMemoryNode={}", memory(spec.mem)),
        format!("Command={}", squeue::script(row)),
        format!("WorkDir={}", variable("MESOS_SBATCH_DIRECTORY")),
    ]);
    lines.extend(job.variable("MESOS_SBATCH_COMMENT").map(|comment| format!("Comment={comment}")));
    lines
}

fn describe_partition(name: &str, nodes: &[Node]) -> Vec<String> {
    let cpus: u64 = nodes.iter().map(|node| node.cpus).sum();
    vec![
        format!("PartitionName={name}"),
        format!("Default={}", if name == PARTITION { "YES" } else { "NO" }),
        "DefaultTime=NONE MaxTime=UNLIMITED".to_owned(),
        format!("Nodes={}", sinfo::names(nodes)),
        format!("State=UP TotalCPUs={cpus} TotalNodes={}", nodes.len()),
    ]
}

fn describe_node(node: &Node) -> Vec<String> {
    vec![
        format!("NodeName={}", node.name),
        format!("CPUAlloc={} CPUTot={}", node.used_cpus, node.cpus),
        format!("AvailableFeatures={}", node.features()),
        format!("Gres={}", node.gres()),
        format!("RealMemory={} AllocMem={}", node.mem, node.used_mem),
        format!("State={}", node.state().1.to_uppercase()),
        format!("Partitions={}", node.partitions.join(",")),
    ]
}
