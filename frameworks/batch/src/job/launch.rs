//! Describes a job's demand, executor and commands in the terms of Mesos.

use std::time::Duration;

use mesos_driver::access::SecretName;
use mesos_executors::batch::protocol::{self, Item, Setup};
use mesos_framework::{container, prelude::*};
use mesos_protocol::{
    executor::ExecutorInfo, ids::ExecutorId, labels::TaskLabel, messages::task_nodes::NAME_VARIABLE, resources::Name,
    task::Uri, values::Labels,
};

use super::{Definition, Job};

impl Definition {
    pub(crate) fn demand(&self, count: u32) -> Demand {
        let spec = &self.spec;
        let needs = Needs::new(spec.cpus, spec.mem, spec.disk).scalar(Name::GPUS, spec.gpus.into());
        let demand = match spec.gang {
            // Any member may become rank 0, whose port is MASTER_PORT.
            Some(_) => Demand::new(needs.ports([0])).gang(count).pool_gpus(),
            None => Demand::new(needs).count(count).hold_offers().preemptible(),
        };
        demand
            .constraints(spec.constraints.iter().cloned())
            .role(self.role.clone())
            .user(&self.user)
            .share(&self.submitter)
            .priority(spec.priority)
            .since(self.submitted)
    }
}

impl Job {
    pub(super) fn slot(&self, executor: ExecutorId) -> TaskDraft {
        let draft = TaskDraft::by(self.executor_info(executor)).name(format!("{} (job {})", self.spec().name, self.id));
        match &self.spec().group {
            Some(group) => draft.group_labels(&Labels::none().with(TaskLabel::Group.key(), group)),
            None => draft,
        }
    }

    fn executor_info(&self, id: ExecutorId) -> ExecutorInfo {
        let spec = self.spec();
        let mut command = spec.env.iter().fold(CommandInfo::shell(""), |command, (name, value)| command.env(name, value));
        command = command.env("MESOS_JOB_ID", &self.owner);
        command.user = Some(self.definition.user.clone()).filter(|user| !user.is_empty());
        for (variable, secret) in &spec.secrets {
            // The names were checked at the submission.
            command.environment.extend(secret.parse::<SecretName>().map(|secret| secret.variable(variable)));
        }
        let fetch =
            |uri: &String| Uri { value: uri.clone(), executable: false, extract: true, cache: false, output_file: None };
        command.uris.extend(spec.fetch.iter().map(fetch));

        let container = spec.image.clone().map(|name| Box::new(container::with_image(name, false, None)));
        let info = ExecutorInfo { name: Some(format!("batch job {}", self.id)), container, ..ExecutorInfo::new(id) };
        let time_limit = spec.time_limit.map(Duration::from_secs_f64);
        protocol::executor_info(
            info,
            command,
            &Setup { command: spec.command.clone(), time_limit, files: spec.input.files.clone() },
        )
    }

    pub(super) fn item(&mut self, position: u32) -> Item {
        let attempt = self.progress.get(position).attempt;
        let mut environment = vec![
            ("MESOS_ARRAY_INDEX".to_owned(), self.spec().index_at(position).to_string()),
            ("MESOS_TASK_ATTEMPT".to_owned(), attempt.to_string()),
        ];
        environment.extend(self.input.line(position).map(|line| ("MESOS_ARRAY_LINE".to_owned(), line)));
        environment.extend(self.state.gang.iter().flat_map(|gang| gang.variables(position)));
        if self.spec().group.is_some() {
            environment.push((NAME_VARIABLE.to_owned(), self.spec().index_at(position).to_string()));
        }
        Item { position, attempt, environment }
    }
}
