//! `/master/usage`: sums up the stored rows that the caller may see, and finds oversized workloads.

use std::collections::BTreeMap;

use libprocess::{
    Node,
    http::{Request, Response},
};
use mesos_access::Approver;
use mesos_protocol::{
    roles::Role,
    units::parse_duration,
    usage::{Amounts, HOUR, OTHER},
};
use serde::Serialize;
use serde_json::json;

use super::records::{Names, RESOLUTIONS, Resolution};
use crate::replicated::Replica;

/// A suggested size is the peak times this.
const HEADROOM: f64 = 1.25;

/// Suggestions are multiples of these.
const CPUS_STEP: f64 = 0.1;
const MEM_STEP: f64 = 32.0;

const MAX_OVERSIZED: usize = 100;

/// For ranking, one unused CPU counts as much as this many MiB.
const MEM_PER_CPU: f64 = 4096.0;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum By {
    Role,
    User,
    Framework,
    Workload,
}

struct Query {
    by: By,
    since: u64,
    resolution: &'static Resolution,
    role: Option<Role>,
    min_runtime: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Group {
    name: String,
    /// This and the role tell workloads of the same name apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    framework: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
}

#[derive(Serialize)]
struct Hours<K> {
    #[serde(flatten)]
    key: K,
    cpu_hours_allocated: f64,
    cpu_hours_used: f64,
    mem_gib_hours_allocated: f64,
    mem_gib_hours_used: f64,
    gpu_hours_allocated: f64,
}

/// One resource of one instance.
#[derive(Serialize)]
struct Sizing {
    allocated: f64,
    mean: f64,
    peak: f64,
    suggested: Option<f64>,
}

#[derive(Serialize)]
struct Oversized {
    #[serde(flatten)]
    group: Group,
    instance_hours: f64,
    cpus: Sizing,
    mem: Sizing,
}

pub(super) fn serve(node: &Node, replica: &Replica, request: &Request) -> Response {
    let query = match Query::parse(request) {
        Ok(query) => query,
        Err(why) => return Response::error(400, &why),
    };
    let approver = Approver::of(node, request);
    let now = node.clock().since_epoch().as_secs();
    let resolution = query.resolution;
    let from = resolution.start_of(now.saturating_sub(query.since));
    let mut groups = BTreeMap::<Group, Amounts>::new();
    let mut workloads = BTreeMap::<Group, Amounts>::new();
    let mut total = Amounts::default();
    let mut periods = Vec::new();
    for start in (from..=now).step_by(resolution.seconds as usize) {
        let mut period = Amounts::default();
        // One period at a time, because no log entry is applied during a read.
        let rows = replica.read(|state| resolution.rows(&state.store, start));
        for (names, amounts) in rows.iter().filter(|(names, _)| query.includes(&names.role, &approver)) {
            period.add(amounts);
            groups.entry(Group::of(names, query.by)).or_default().add(amounts);
            workloads.entry(Group::of(names, By::Workload)).or_default().add(amounts);
        }
        total.add(&period);
        periods.push(Hours::of(json!({ "start": start }), &period));
    }
    let mut rows = Vec::from_iter(groups.into_iter().map(|(group, amounts)| Hours::of(group, &amounts)));
    rows.sort_by(|a, b| b.cpu_hours_allocated.total_cmp(&a.cpu_hours_allocated));
    Response::json(&json!({
        "by": query.by,
        "from": from,
        "resolution": resolution.name,
        "total": Hours::of(json!({}), &total),
        "rows": rows,
        "periods": periods,
        "oversized": oversized(workloads, query.min_runtime),
    }))
}

impl Query {
    fn parse(request: &Request) -> Result<Query, String> {
        let parameter = |name: &str| request.query.get(name).map(String::as_str);
        let seconds = |name: &str, default: &str| match parse_duration(parameter(name).unwrap_or(default)) {
            Ok(duration) => Ok(duration.as_secs()),
            Err(why) => Err(format!("{name}: {why}")),
        };
        let by = match parameter("by").unwrap_or("role") {
            "role" => By::Role,
            "user" => By::User,
            "framework" => By::Framework,
            "workload" => By::Workload,
            other => return Err(format!("by={other:.60} is unknown; use role, user, framework or workload")),
        };
        let since = seconds("since", "7days")?;
        let resolution = RESOLUTIONS.iter().find(|resolution| since <= resolution.retention);
        Ok(Query {
            by,
            since,
            resolution: resolution.ok_or("since: usage is kept for 53 weeks; use 53weeks or less")?,
            role: parameter("role").map(Role::new).transpose().map_err(|error| format!("role: {error}"))?,
            min_runtime: seconds("min_runtime", "10mins")?,
        })
    }

    fn includes(&self, role: &str, approver: &Approver) -> bool {
        match Role::new(role) {
            Ok(role) => self.role.as_ref().is_none_or(|wanted| role.is_within(wanted)) && approver.sees_role(&role),
            Err(_) => self.role.is_none() && approver.sees_everything(),
        }
    }
}

impl Group {
    fn of(names: &Names, by: By) -> Group {
        let role = if names.role.is_empty() { OTHER } else { &names.role };
        let named = |name: &str| Group { name: name.to_owned(), framework: None, role: None };
        match by {
            By::Role => named(role),
            By::User => named(&names.user),
            By::Framework => named(&names.framework),
            By::Workload => {
                Group { framework: Some(names.framework.clone()), role: Some(role.to_owned()), ..named(&names.workload) }
            }
        }
    }
}

impl<K> Hours<K> {
    fn of(key: K, amounts: &Amounts) -> Hours<K> {
        let hour = HOUR as f64;
        Hours {
            key,
            cpu_hours_allocated: amounts.cpus_allocated / hour,
            cpu_hours_used: amounts.cpus_used / hour,
            mem_gib_hours_allocated: amounts.mem_allocated / 1024.0 / hour,
            mem_gib_hours_used: amounts.mem_used / 1024.0 / hour,
            gpu_hours_allocated: amounts.gpus_allocated / hour,
        }
    }
}

impl Sizing {
    /// Suggests a size only if that frees at least half.
    fn new(allocated: f64, mean: f64, peak: f64, step: f64) -> Sizing {
        let rounded = |value: f64| (value * 1000.0).round() / 1000.0;
        let allocated = rounded(allocated);
        let enough = rounded((peak.max(mean) * HEADROOM / step).ceil().max(1.0) * step);
        Sizing {
            allocated,
            mean: rounded(mean),
            peak: rounded(peak),
            suggested: (2.0 * enough <= allocated).then_some(enough),
        }
    }

    fn excess(&self) -> f64 {
        self.suggested.map_or(0.0, |suggested| self.allocated - suggested)
    }
}

impl Oversized {
    fn excess(&self) -> f64 {
        (self.cpus.excess() + self.mem.excess() / MEM_PER_CPU) * self.instance_hours
    }
}

fn oversized(workloads: BTreeMap<Group, Amounts>, min_runtime: u64) -> Vec<Oversized> {
    let mut found = Vec::new();
    for (group, amounts) in workloads {
        let seconds = amounts.instance_seconds;
        let was_measured = amounts.mem_peak > 0.0;
        if group.name != OTHER && was_measured && seconds > min_runtime as f64 {
            found.push(Oversized {
                group,
                instance_hours: seconds / HOUR as f64,
                cpus: Sizing::new(
                    amounts.cpus_allocated / seconds,
                    amounts.cpus_used / seconds,
                    amounts.cpus_peak,
                    CPUS_STEP,
                ),
                mem: Sizing::new(amounts.mem_allocated / seconds, amounts.mem_used / seconds, amounts.mem_peak, MEM_STEP),
            });
        }
    }
    found.retain(|workload| workload.excess() > 0.0);
    found.sort_by(|a, b| b.excess().total_cmp(&a.excess()));
    found.truncate(MAX_OVERSIZED);
    found
}
