//! A request: what can be deployed, how many instances it has, when they run and where.

use std::collections::BTreeMap;

use mesos_framework::{
    prelude::*,
    schedule::{Cron, TimeZone, time_zone},
};

use super::{Millis, check_duration, check_id, ensure, recurrence::Recurrence};

pub(crate) const MAX_INSTANCES: u32 = 1000;
const MAX_DEFINITION_BYTES: usize = 16 << 10;

pub(crate) type Attributes = BTreeMap<String, String>;

names!(RequestType { Service, Worker, Scheduled, OnDemand, RunOnce });
names!(ScheduleType { Cron, Quartz, Rfc5545 });
names!(AgentPlacement { Greedy, Optimistic, Separate, SeparateByDeploy, SeparateByRequest });

object!(Request {
    id: String,
    request_type: Option<RequestType>,
    owners: Vec<String>,
    instances: Option<u32>,
    max_scale: Option<u32>,
    schedule: Option<String>,
    quartz_schedule: Option<String>,
    schedule_type: Option<ScheduleType>,
    schedule_time_zone: Option<String>,
    num_retries_on_failure: Option<u32>,
    kill_old_non_long_running_tasks_after_millis: Option<Millis>,
    task_execution_time_limit_millis: Option<Millis>,
    wait_at_least_millis_after_task_finishes_for_reschedule: Option<Millis>,
    rack_sensitive: Option<bool>,
    rack_affinity: Vec<String>,
    agent_placement: Option<AgentPlacement>,
    required_agent_attributes: Attributes,
    allowed_agent_attributes: Attributes,
    /// The percentage of instances by attribute and value.
    agent_attribute_minimums: BTreeMap<String, BTreeMap<String, u8>>,
    load_balanced: Option<bool>,
    skip_healthchecks: Option<bool>,
    bounce_after_scale: Option<bool>,
    allow_bounce_to_same_host: Option<bool>,
    task_priority_level: Option<f64>,
    required_role: Option<String>,
    /// In a cluster with users, it names the role.
    group: String,
    /// 0 means no limit.
    max_tasks_per_offer: u32,
    hide_even_number_across_racks_hint: Option<bool>,
    data_center: Option<String>,
    /// Before `requestType`, this told services from on-demand requests.
    daemon: Option<bool>,
});

impl Request {
    pub(crate) fn kind(&self) -> RequestType {
        self.request_type.unwrap_or(RequestType::Service)
    }

    pub(crate) fn is_long_running(&self) -> bool {
        matches!(self.kind(), RequestType::Service | RequestType::Worker)
    }

    pub(crate) fn is_load_balanced(&self) -> bool {
        self.load_balanced == Some(true)
    }

    pub(crate) fn count(&self) -> u32 {
        self.instances.unwrap_or(1)
    }

    pub(crate) fn priority(&self) -> i32 {
        let default = match self.kind() {
            RequestType::Service => 0.7,
            RequestType::Worker => 0.5,
            _ => 0.3,
        };
        (self.task_priority_level.unwrap_or(default) * 1000.0) as i32
    }

    /// The first time of the schedule after `now`, or `None` without a schedule. It fails if no time is left. `since` is when
    /// the schedule was set.
    pub(crate) fn next_run(&self, since: Millis, now: Millis) -> Result<Option<Millis>, String> {
        let Some(text) = self.schedule.as_ref().or(self.quartz_schedule.as_ref()) else { return Ok(None) };
        let zone = match &self.schedule_time_zone {
            Some(name) => time_zone(name).ok_or("scheduleTimeZone: use a name such as Europe/Berlin or GMT+8")?,
            None => TimeZone::UTC,
        };
        let after_now = |cron: Cron| Some(cron.after(now as i64)? as Millis);
        let is_cron = self.schedule.is_some() && (self.quartz_schedule.is_none() || self.quartz_schedule == to_quartz(text));
        let next = match self.schedule_type {
            Some(ScheduleType::Rfc5545) => Recurrence::parse(text, zone, since).map(|rule| rule.after(now)),
            Some(ScheduleType::Cron) | None if is_cron => Cron::parse(text, zone, now as i64).map(after_now),
            _ => Cron::parse_quartz(self.quartz_schedule.as_ref().unwrap_or(text), zone, now as i64).map(after_now),
        };
        let next = next.map_err(|why| format!("schedule: {why:.300}"))?;
        next.map(Some).ok_or_else(|| "schedule: it matches no future date".into())
    }

    /// A client that edits `schedule` in what it has read sends the old Quartz form along, which would take precedence.
    pub(crate) fn drop_stale_schedule(&mut self, old: &Request) {
        let has_changed = self.schedule != old.schedule || self.schedule_type != old.schedule_type;
        if self.schedule.is_some() && has_changed && self.quartz_schedule == old.quartz_schedule {
            self.quartz_schedule = None;
        }
    }

    /// Checks it, and fills in the members that follow from others.
    pub(crate) fn validate(&mut self, now: Millis) -> Result<(), ApiError> {
        check_id("id", &self.id, 100, "_-")?;
        ensure(serde_json::json!(self).to_string().len() <= MAX_DEFINITION_BYTES, "a request has at most 16 KiB")?;
        let implied = match self.daemon.take() {
            _ if self.schedule.is_some() || self.quartz_schedule.is_some() => RequestType::Scheduled,
            Some(false) => RequestType::OnDemand,
            _ if self.is_load_balanced() => RequestType::Service,
            _ => RequestType::Worker,
        };
        self.request_type.get_or_insert(implied);
        let limit = match self.kind() {
            RequestType::Scheduled | RequestType::RunOnce => 1,
            _ => self.max_scale.unwrap_or(MAX_INSTANCES).min(MAX_INSTANCES),
        };
        ensure(
            (1..=limit).contains(&self.count()),
            format!("instances: write 1 to {limit}; to run none, pause the request"),
        )?;
        ensure(
            self.task_priority_level.is_none_or(|level| (0.0..=1.0).contains(&level)),
            "taskPriorityLevel: write 0 to 1",
        )?;
        for (attribute, minimums) in &self.agent_attribute_minimums {
            let sum: u32 = minimums.values().copied().map(u32::from).sum();
            ensure(
                sum <= 100,
                format!("agentAttributeMinimums: the percentages of {attribute:.100} add up to more than 100"),
            )?;
        }
        let attributes = self.required_agent_attributes.keys().chain(self.agent_attribute_minimums.keys());
        ensure(!attributes.into_iter().any(String::is_empty), "the name of an agent attribute must not be empty")?;
        self.validate_for_type()?;
        self.validate_schedule(now)
    }

    fn validate_for_type(&self) -> Result<(), ApiError> {
        let durations = [
            ("killOldNonLongRunningTasksAfterMillis", self.kill_old_non_long_running_tasks_after_millis),
            ("taskExecutionTimeLimitMillis", self.task_execution_time_limit_millis),
        ];
        for (member, duration) in durations {
            check_duration(member, duration)?;
            ensure(duration.is_none() || !self.is_long_running(), format!("{member}: not for SERVICE or WORKER"))?;
        }
        let wait = self.wait_at_least_millis_after_task_finishes_for_reschedule;
        check_duration("waitAtLeastMillisAfterTaskFinishesForReschedule", wait)?;
        if self.is_long_running() {
            return ensure(self.num_retries_on_failure.unwrap_or(0) == 0, "numRetriesOnFailure: not for SERVICE or WORKER");
        }
        let is_separate = self.agent_placement > Some(AgentPlacement::Optimistic);
        let may_overlap = self.kind() == RequestType::OnDemand && self.instances != Some(1);
        let refused = [
            ("loadBalanced", self.is_load_balanced()),
            ("agentAttributeMinimums", !self.agent_attribute_minimums.is_empty()),
            ("agentPlacement", is_separate && may_overlap),
            ("rackSensitive", self.rack_sensitive == Some(true) && may_overlap),
        ];
        for (member, is_set) in refused {
            ensure(!is_set, format!("{member}: only for SERVICE and WORKER"))?;
        }
        Ok(())
    }

    fn validate_schedule(&mut self, now: Millis) -> Result<(), ApiError> {
        if let Some(schedule) = &self.schedule {
            let given = self.quartz_schedule.take().filter(|text| !text.is_empty());
            self.quartz_schedule = match self.schedule_type {
                Some(ScheduleType::Quartz) => given.or(Some(schedule.clone())),
                Some(ScheduleType::Rfc5545) => None,
                Some(ScheduleType::Cron) | None => given.or_else(|| convert_cron(schedule)),
            };
        }
        let has_schedule = self.next_run(now, now).map_err(ApiError::bad_request)?.is_some();
        let is_scheduled = self.kind() == RequestType::Scheduled;
        ensure(has_schedule == is_scheduled, "schedule: a SCHEDULED request needs one, and the other types take none")
    }
}

/// Singularity's conversion to Quartz's form. A day of the week replaces the day of the month. It has cron's numbers only as a
/// list or a single range, and otherwise those of Quartz.
fn convert_cron(cron: &str) -> Option<String> {
    let mut fields = Vec::from_iter(cron.split_whitespace());
    let [.., day, _, weekday] = &mut fields[..] else { return None };
    let weekday = *weekday;
    if matches!(weekday, "*" | "?") {
        return to_quartz(cron);
    }
    *day = "*";
    let quartz = to_quartz(&fields.join(" "))?;
    let is_list = weekday.chars().all(|c| c.is_ascii_digit() || c == ',');
    if is_list || matches!(weekday.as_bytes(), [_, b'-', _]) {
        return Some(quartz);
    }
    Some(format!("{} {weekday}", quartz.rsplit_once(' ')?.0))
}

/// The same schedule in Quartz's form. Quartz cannot combine a day of the month with a day of the week.
pub(crate) fn to_quartz(cron: &str) -> Option<String> {
    const DAYS: [&str; 8] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];
    let mut fields = Vec::from_iter(cron.split_whitespace());
    if fields.len() == 5 {
        fields.insert(0, "0");
    }
    let [second, minute, hour, day, month, weekday] = fields[..] else { return None };
    let is_any = |field| matches!(field, "*" | "?");
    if is_any(weekday) || weekday == "0-7" {
        return Some(format!("{second} {minute} {hour} {} {month} ?", if is_any(day) { "*" } else { day }));
    }
    let (mut named, mut is_count) = (String::new(), false);
    for c in weekday.chars() {
        is_count = matches!(c, '/' | '#') || (is_count && c != ',');
        match c.to_digit(8) {
            Some(number) if !is_count => named += DAYS[number as usize],
            _ => named.push(c),
        }
    }
    is_any(day).then(|| format!("{second} {minute} {hour} ? {month} {named}"))
}
