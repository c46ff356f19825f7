//! The scheduler without a cluster, driven through its Thrift API. `tests/systems/aurora` runs it with real processes.

mod cron;
mod jobs;
mod placement;
mod protocol;
mod updates;

use std::{collections::BTreeSet, sync::Arc};

use libprocess::http::Request;
use mesos_driver::{access::Approver, state::Entry};
use mesos_framework::{Settings, prelude::*, testing::Harness};
use serde_json::{Value, json};
use thrift::protocol::{TMessageIdentifier, TMessageType};

use crate::{
    Aurora,
    model::{Constraint, ScheduleStatus as Status, *},
    wire::{self, Double, Input, Output, TType, Wire, message::Protocol},
};

const AGENT: &str = "cpus:16;mem:8192;disk:8192;ports:[31000-31099]";

type Field<'a> = Box<dyn Fn(&mut dyn Output) -> thrift::Result<()> + 'a>;

/// The arguments of a call.
struct Arguments<'a>(Vec<Field<'a>>);

impl Wire for Arguments<'_> {
    const TYPE: TType = TType::Struct;

    fn read(_: &mut dyn Input) -> thrift::Result<Self> {
        Err(wire::invalid("tests only write arguments"))
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        wire::write_struct(output, |output| {
            for field in &self.0 {
                field(output)?;
            }
            Ok(())
        })
    }
}

fn field<'a>(id: i16, value: impl Wire + 'a) -> Field<'a> {
    Box::new(move |output| wire::write_field(id, &value, output))
}

fn encode<const N: usize>(protocol: Protocol, name: &str, fields: [Field<'_>; N]) -> Vec<u8> {
    protocol.encode(&TMessageIdentifier::new(name, TMessageType::Call, 7), &Arguments(fields.into())).unwrap()
}

struct Rig {
    harness: Harness<Aurora>,
    /// The kills that have been confirmed.
    confirmed: usize,
}

impl Rig {
    fn new() -> Rig {
        Rig::with(json!({}))
    }

    fn with(stored: Value) -> Rig {
        let entry = |(key, value): (&String, &Value)| Entry::new(key.clone(), value.to_string().into_bytes().into(), 1);
        let stored = stored.as_object().unwrap().iter().map(entry).collect();
        Rig { harness: Harness::load(Settings::default(), Default::default(), stored).unwrap(), confirmed: 0 }
    }

    fn post(&mut self, protocol: Protocol, body: Vec<u8>) -> Response {
        let mut request = Request { body, ..Request::post("/api", &()) };
        request.headers.insert("content-type".into(), protocol.media_type().into());
        self.harness.request(&request, &Approver::default())
    }

    fn send(&mut self, protocol: Protocol, body: Vec<u8>) -> Reply {
        let response = self.post(protocol, body);
        assert_eq!((response.status, response.content_type.as_str()), (200, protocol.media_type()));
        let mut input = protocol.reader(&response.body).unwrap();
        assert_eq!(input.read_message_begin().unwrap().message_type, TMessageType::Reply);
        Returned::read(&mut *input).unwrap().success
    }

    /// The result, or the refusal's code and message.
    fn call<const N: usize>(&mut self, name: &str, fields: [Field<'_>; N]) -> Result<Option<Payload>, String> {
        match self.send(Protocol::Binary, encode(Protocol::Binary, name, fields)) {
            Reply { response_code: ResponseCode::Ok, result, .. } => Ok(result),
            Reply { response_code, details, .. } => Err(format!("{response_code}: {}", details[0].message)),
        }
    }

    fn create(&mut self, config: TaskConfig, instances: u32) -> Result<(), String> {
        self.call("createJob", [field(1, job(config, instances))]).map(drop)
    }

    /// Creates a job, and lets its tasks run.
    fn start(&mut self, config: TaskConfig, instances: u32) {
        self.create(config, instances).unwrap();
        self.settle("a");
    }

    fn set_quota(&mut self, cpus: f64) -> Result<(), String> {
        let quota = ResourceAggregate { resources: resources(cpus, 1 << 20) };
        self.call("setQuota", [field(1, "www".to_owned()), field(2, quota)]).map(drop)
    }

    fn query(&mut self, query: TaskQuery) -> Vec<ScheduledTask> {
        let Ok(Some(Payload::ScheduleStatus(list))) = self.call("getTasksStatus", [field(1, query)]) else { panic!() };
        list.tasks
    }

    /// A job's active tasks, in order of instance.
    fn active(&mut self, name: &str) -> Vec<ScheduledTask> {
        let mut tasks = self.query(TaskQuery { job_name: name.into(), ..TaskQuery::default() });
        tasks.retain(|task| !task.status.is_terminal());
        tasks
    }

    fn statuses(&mut self, name: &str) -> Vec<Status> {
        self.active(name).iter().map(|task| task.status).collect()
    }

    /// Reports the state of an instance's task.
    fn report(&mut self, name: &str, instance: u32, state: TaskState) {
        let task = self.active(name).into_iter().find(|task| task.assigned_task.instance_id == instance).unwrap();
        self.harness.update(&TaskId::new(task.assigned_task.task_id).unwrap(), state);
    }

    fn confirm_kills(&mut self) {
        while let Some(task) = self.harness.killed.get(self.confirmed).cloned() {
            self.confirmed += 1;
            self.harness.update(&task, TaskState::Killed);
        }
    }

    /// Ends the killed tasks, and runs the pending ones on a host.
    fn settle(&mut self, host: &str) {
        self.confirm_kills();
        for task in self.harness.offer(host, AGENT) {
            self.harness.update(&task.task_id, TaskState::Running);
        }
    }
}

fn key(name: &str) -> JobKey {
    JobKey { role: "www".into(), environment: "prod".into(), name: name.into() }
}

fn resources(cpus: f64, size: u64) -> BTreeSet<Resource> {
    [Resource::NumCpus(Double(cpus)), Resource::RamMb(size), Resource::DiskMb(size)].into()
}

fn thermos(command: &str) -> Option<ExecutorConfig> {
    let data = json!({ "task": { "processes": [{ "name": "main", "cmdline": command }] } });
    Some(ExecutorConfig { name: "AuroraExecutor".into(), data: data.to_string() })
}

fn ad_hoc(name: &str) -> TaskConfig {
    TaskConfig { job: key(name), resources: resources(1.0, 64), executor_config: thermos("true"), ..TaskConfig::default() }
}

fn service(name: &str) -> TaskConfig {
    TaskConfig { is_service: true, ..ad_hoc(name) }
}

fn job(config: TaskConfig, instance_count: u32) -> JobConfiguration {
    JobConfiguration {
        key: config.job.clone(),
        task_config: Arc::new(config),
        instance_count,
        ..JobConfiguration::default()
    }
}

fn constraint(name: &str, constraint: TaskConstraint) -> BTreeSet<Constraint> {
    [Constraint { name: name.into(), constraint: Some(constraint) }].into()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, String>, expected: &str) {
    let why = result.unwrap_err();
    assert!(why.contains(expected), "{why}");
}
