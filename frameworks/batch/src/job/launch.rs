//! Describes a job's demand, executor and commands in the terms of Mesos.

use std::time::Duration;

use mesos_driver::access::SecretName;
use mesos_executors::batch::protocol::{self, Directory, Item, Options, Setup, Warning};
use mesos_framework::prelude::*;
use mesos_protocol::{
    executor::ExecutorInfo, ids::ExecutorId, labels::TaskLabel, messages::task_nodes::NAME_VARIABLE, resources::Name,
    task::Uri, values::Labels,
};

use super::{Definition, Job};
use crate::model::WarningSignal;

impl Definition {
    pub(crate) fn demand(&self, count: u32) -> Demand {
        let spec = &self.spec;
        let needs = Needs::new(spec.cpus, spec.mem, spec.disk).scalar(Name::GPUS, spec.gpus.into());
        let demand = match spec.gang {
            // Any member may become rank 0, whose port is MASTER_PORT.
            Some(_) => Demand::new(needs.ports([0])).gang(count).pool_gpus(),
            None => Demand::new(needs).count(count).hold_offers().preemptible(),
        };
        let demand = if spec.revocable { demand.revocable() } else { demand };
        demand
            .time_limit(self.task_time())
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
        let mut draft = TaskDraft::by(self.executor_info(executor)).name(format!("{} (job {})", self.spec().name, self.id));
        draft = draft.charged_to(&self.spec().name, Some(&self.definition.submitter));
        if self.spec().has_default_mem() {
            draft = draft.label(TaskLabel::DefaultMem.key(), "true");
        }
        if let Some(seconds) = self.spec().grace_period {
            draft = draft.kill_grace(Duration::from_secs_f64(seconds));
        }
        match &self.spec().group {
            Some(group) => draft.group_labels(&Labels::none().with(TaskLabel::Group.key(), group)),
            None => draft,
        }
    }

    fn executor_info(&self, id: ExecutorId) -> ExecutorInfo {
        let spec = self.spec();
        let mut command = spec.env.iter().fold(CommandInfo::shell(""), |command, (name, value)| command.env(name, value));
        command = command.env("MESOS_JOB_ID", &self.owner);
        if spec.slurm_variables {
            for (name, value) in self.slurm_variables().into_iter().filter(|(name, _)| !spec.env.contains_key(*name)) {
                command = command.env(name, value);
            }
        }
        command.user = Some(self.definition.user.clone()).filter(|user| !user.is_empty());
        for (variable, secret) in &spec.secrets {
            // The names were checked at the submission.
            command.environment.extend(secret.parse::<SecretName>().map(|secret| secret.variable(variable)));
        }
        let fetch =
            |uri: &String| Uri { value: uri.clone(), executable: false, extract: true, cache: false, output_file: None };
        command.uris.extend(spec.fetch.iter().map(fetch));
        command.uris.extend(spec.uploads.iter().map(|upload| upload.uri()));

        let number = self.executors.live.get(&id).map_or(self.state.executors, |executor| executor.number);
        let container = self.container(number).map(Box::new);
        let mut info = ExecutorInfo { name: Some(format!("batch job {}", self.id)), container, ..ExecutorInfo::new(id) };
        if self.definition.has_details {
            info.labels = info.labels.with(protocol::DETAILS_LABEL, "1");
        }
        if self.definition.caller.is_some() {
            info.labels = info.labels.with(protocol::CALLS_LABEL, "1");
        }
        let time_limit = spec.time_limit.map(Duration::from_secs_f64);
        let prefix = if spec.slurm_variables { "export SLURM_SUBMIT_DIR=\"$PWD\"; " } else { "" };
        let setup = Setup { command: format!("{prefix}{}", spec.command), time_limit, files: spec.input.files.clone() };
        protocol::executor_info(info, command, setup, self.options())
    }

    fn options(&self) -> Options {
        let spec = self.spec();
        let directory = match &spec.wdir {
            Some(path) => Directory::Path(path.clone()),
            None if spec.has_task_directories() => Directory::Own,
            None => Directory::Sandbox,
        };
        let warning = |signal: &WarningSignal| {
            Some(Warning { signal: signal.number()?, before: Duration::from_secs_f64(signal.before) })
        };
        let (item_inputs, shared_inputs) = spec.input_from.iter().partition(|job| spec.after_each.contains(job));
        Options {
            directory,
            collect: spec.collect.clone(),
            warning: spec.signal.as_ref().and_then(warning),
            grace_period: spec.grace_period.map(Duration::from_secs_f64),
            shared_inputs,
            item_inputs,
        }
    }

    fn is_slurm_array(&self) -> bool {
        let spec = self.spec();
        spec.slurm_variables && (spec.array.is_some() || spec.input.lines > 0)
    }

    /// The variables of `sbatch` that are the same for all tasks.
    fn slurm_variables(&self) -> Vec<(&'static str, String)> {
        let spec = self.spec();
        let cpus = spec.cpus.ceil().to_string();
        let mut variables = vec![
            ("SLURM_JOB_ID", self.owner.clone()),
            ("SLURM_JOB_NAME", spec.name.clone()),
            ("SLURM_CPUS_PER_TASK", cpus.clone()),
            ("SLURM_CPUS_ON_NODE", cpus),
            ("SLURM_MEM_PER_NODE", spec.mem.floor().to_string()),
        ];
        if self.is_slurm_array() {
            let step = if spec.total() > 1 { spec.index_at(1) - spec.index_at(0) } else { 1 };
            variables.extend([
                ("SLURM_ARRAY_JOB_ID", self.owner.clone()),
                ("SLURM_ARRAY_TASK_COUNT", spec.total().to_string()),
                ("SLURM_ARRAY_TASK_MIN", spec.index_at(0).to_string()),
                ("SLURM_ARRAY_TASK_MAX", spec.index_at(spec.total() - 1).to_string()),
                ("SLURM_ARRAY_TASK_STEP", step.to_string()),
            ]);
        }
        variables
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
        if self.spec().slurm_variables && attempt > 0 {
            environment.push(("SLURM_RESTART_COUNT".to_owned(), attempt.to_string()));
        }
        if self.is_slurm_array() {
            let index = self.spec().index_at(position);
            environment.push(("SLURM_ARRAY_TASK_ID".to_owned(), index.to_string()));
            // Scripts name their scratch directories after it, so it must differ between tasks, as in Slurm.
            environment.push(("SLURM_JOB_ID".to_owned(), format!("{}_{index}", self.id)));
        }
        Item { position, attempt, environment }
    }
}
