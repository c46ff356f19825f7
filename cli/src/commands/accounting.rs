//! `mesos usage`: what was allocated and used over time.

use std::time::Duration;

use clap::Args;
use mesos_client::output;
use mesos_protocol::{roles::Role, units::parse_duration, usage::ROUTE};
use serde_json::Value;

use super::{list, show};
use crate::{
    failure::Failure,
    remote::{Remote, RemoteFlags, escaped},
    table::{Table, printable},
};

#[derive(Args, Debug)]
pub(crate) struct UsageArgs {
    /// What each row sums up.
    #[arg(long, value_name = "GROUP", default_value = "role", value_parser = ["role", "user", "framework", "workload"])]
    by: String,
    /// How far to look back. The start is rounded down to an hour, a day or a week.
    #[arg(long, value_name = "DURATION", default_value = "7days", value_parser = parse_duration)]
    since: Duration,
    /// Count only this role and its subroles.
    #[arg(long)]
    role: Option<Role>,
    /// List the workloads that hold far more than they use, with a suggested size.
    #[arg(long, conflicts_with = "by")]
    oversized: bool,
    /// Print CSV for a spreadsheet.
    #[arg(long)]
    csv: bool,
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
}

/// A table's heading, and the JSON pointer to the value in a row.
type Column = (&'static str, &'static str);

const WORKLOAD: &[Column] = &[("WORKLOAD", "/name"), ("FRAMEWORK", "/framework"), ("ROLE?", "/role")];

const HOURS: &[Column] = &[
    (">CPU-HOURS", "/cpu_hours_allocated"),
    (">USED", "/cpu_hours_used"),
    (">GIB-HOURS", "/mem_gib_hours_allocated"),
    (">USED", "/mem_gib_hours_used"),
    (">GPU-HOURS", "/gpu_hours_allocated"),
];

const SIZES: &[Column] = &[
    (">CPUS", "/cpus/allocated"),
    (">PEAK", "/cpus/peak"),
    (">SUGGESTED", "/cpus/suggested"),
    (">MEM", "/mem/allocated"),
    (">PEAK", "/mem/peak"),
    (">SUGGESTED", "/mem/suggested"),
];

pub(super) async fn print(cluster: &Remote, args: &UsageArgs, as_json: bool) -> Result<(), Failure> {
    if args.csv && as_json {
        return Err(Failure::new("--csv and --json are different formats; choose one").with_code(2));
    }
    let mut path = format!("{ROUTE}?by={}&since={}secs", args.by, args.since.as_secs());
    if let Some(role) = &args.role {
        path += &format!("&role={}", escaped(role.as_str()));
    }
    let usage = cluster.json(cluster.master, &path).await?;
    let rows = Vec::from_iter(list(&usage, if args.oversized { "oversized" } else { "rows" }));
    let columns = columns(args);
    if args.csv {
        return output::line(csv(&columns, &rows));
    }
    if !as_json && let Ok(from) = jiff::Timestamp::from_second(usage["from"].as_i64().unwrap_or_default()) {
        eprintln!("Since {} UTC", from.strftime("%Y-%m-%d %H:%M"));
    }
    if args.oversized && !as_json && !rows.is_empty() {
        eprintln!("Peaks can miss short spikes, so try a new size on one instance first.");
    }
    let nothing = match args.oversized {
        true => "no workload that ran for 10 minutes holds twice what it needs",
        false => "no usage in this time in the roles that you may see; agents report it about once a minute",
    };
    show(as_json, &usage, || table(&columns, &rows), nothing)
}

fn columns(args: &UsageArgs) -> Vec<Column> {
    if args.oversized {
        return [WORKLOAD, SIZES].concat();
    }
    let names: &[Column] = match args.by.as_str() {
        "role" => &[("ROLE", "/name")],
        "user" => &[("USER", "/name")],
        "framework" => &[("FRAMEWORK", "/name")],
        _ => WORKLOAD,
    };
    [names, HOURS].concat()
}

fn table(columns: &[Column], rows: &[&Value]) -> Table {
    let mut table = Table::new(&Vec::from_iter(columns.iter().map(|(heading, _)| *heading)));
    for row in rows {
        table.row(columns.iter().map(|(_, pointer)| match row.pointer(pointer) {
            Some(Value::String(name)) if !name.is_empty() => name.clone(),
            Some(Value::Number(number)) => format!("{:.2}", number.as_f64().unwrap_or_default()),
            _ => "-".to_owned(),
        }));
    }
    table
}

fn csv(columns: &[Column], rows: &[&Value]) -> String {
    let headings = columns.iter().map(|(_, pointer)| pointer[1..].replace('/', "_"));
    let mut lines = vec![Vec::from_iter(headings).join(",")];
    for row in rows {
        let cells = columns.iter().map(|(_, pointer)| match row.pointer(pointer) {
            Some(Value::String(name)) => csv_text(name),
            Some(Value::Number(number)) => format!("{:.6}", number.as_f64().unwrap_or_default()),
            _ => String::new(),
        });
        lines.push(Vec::from_iter(cells).join(","));
    }
    lines.join("\n")
}

/// A spreadsheet evaluates even a quoted cell that looks like a formula, unless an apostrophe precedes it. In some locales,
/// it also starts a new cell after a semicolon.
fn csv_text(name: &str) -> String {
    let guard = |part: &str| match part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']) {
        true => format!("'{part}"),
        false => part.to_owned(),
    };
    let guarded = Vec::from_iter(printable(name).split(';').map(guard)).join(";");
    format!("\"{}\"", guarded.replace('"', "\"\""))
}
