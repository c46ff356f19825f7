//! Builds the demand and the Mesos task for one run of a job.

use mesos_driver::{placement::Needs, prelude::*};
use mesos_framework::offers::Demand;
use mesos_protocol::{
    container::ContainerKind,
    task::{TaskDraft, Uri},
};

use super::Definition;
use crate::{
    Config,
    job::{Run, Task},
};

impl Definition {
    pub(crate) fn image_containerizer(&self) -> Option<ContainerKind> {
        let container = self.container.as_ref().filter(|container| !container.image.is_empty())?;
        Some(container.to_mesos(&Vec::from_iter(container.host_ports())).kind)
    }

    pub(crate) fn demand(&self, config: &Config) -> Demand {
        let ports = self.container.iter().flat_map(|container| container.host_ports());
        Demand::new(Needs::new(self.cpus, self.mem, self.disk).ports(ports))
            .constraints(self.constraints.iter().cloned())
            .role(self.role(config).clone())
            .user(self.user(config))
            .priority(self.high_priority.into())
    }

    pub(crate) fn task(&self, run: &Run, task: &Task, ports: &[u16]) -> TaskDraft {
        let built_in = [
            ("mesos_task_id", task.id.to_string()),
            ("MESOS_TASK_ID", task.id.to_string()),
            ("HOST", task.host.clone()),
            ("CHRONOS_JOB_NAME", self.name.clone()),
            ("CHRONOS_JOB_OWNER", self.owner.clone()),
            ("CHRONOS_JOB_RUN_TIME", run.due.to_string()),
            ("CHRONOS_JOB_RUN_ATTEMPT", run.attempt.to_string()),
            ("CHRONOS_RESOURCE_CPU", format!("{:?}", self.cpus)),
            ("CHRONOS_RESOURCE_MEM", format!("{:?}", self.mem)),
            ("CHRONOS_RESOURCE_DISK", format!("{:?}", self.disk)),
        ];
        let own = self.environment_variables.iter().map(|variable| (variable.name.as_str(), &variable.value));
        let own = own.filter(|(name, _)| built_in.iter().all(|(reserved, _)| reserved != name));
        let variables = own.chain(built_in.iter().map(|(name, value)| (*name, value)));
        let mut command =
            variables.fold(self.command_info(&run.arguments), |command, (name, value)| command.env(name, value));
        let mut container = self.container.as_ref().map(|container| container.to_mesos(ports));
        self.add_secrets(&mut command, &mut container);
        let mut draft = TaskDraft::new(command).id(task.id.clone()).name(format!("ChronosTask:{}", self.name));
        if let Some(container) = container {
            draft = draft.container(container);
        }
        if self.max_completion_time > 0 {
            draft = draft.max_completion_time(secs(self.max_completion_time.into()));
        }
        draft
    }

    /// `extra` holds the arguments of a manual run.
    fn command_info(&self, extra: &str) -> CommandInfo {
        let mut info = CommandInfo::shell("");
        info.user = Some(self.run_as_user.clone()).filter(|user| !user.is_empty());
        info.uris.extend(self.fetch.iter().map(|fetch| Uri {
            value: fetch.uri.clone(),
            executable: fetch.executable,
            extract: fetch.extract,
            cache: fetch.cache,
            output_file: Some(fetch.output_file.clone()).filter(|file| !file.is_empty()),
        }));
        let mut program = self.command.trim().to_owned();
        if ["http://", "https://", "ftp://", "ftps://"].iter().any(|scheme| program.starts_with(scheme)) {
            let file = program.split('?').next().and_then(|url| url.rsplit('/').next()).unwrap_or_default();
            let file = file.replace(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c), "_");
            let value = std::mem::replace(&mut program, format!("./{file}"));
            info.uris.push(Uri { value, executable: true, extract: false, cache: false, output_file: Some(file) });
        }
        if self.shell && !program.is_empty() {
            let arguments = if extra.is_empty() { self.arguments.join(" ") } else { extra.to_owned() };
            return CommandInfo { value: Some(format!("{program} {arguments}").trim_end().to_owned()), ..info };
        }
        let mut arguments = self.arguments.clone();
        if arguments.is_empty() && !self.has_image() {
            arguments.push(program.clone());
        }
        arguments.extend(extra.split_whitespace().map(str::to_owned));
        CommandInfo { shell: false, value: Some(program).filter(|program| !program.is_empty()), arguments, ..info }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn container_without_an_image_keeps_its_volumes() {
        let read = |container| {
            Definition::read(&json!({"name": "a", "command": "ls", "container": container}), None, &Config::default())
        };
        let volumes = json!([{"containerPath": "data", "hostPath": "/srv"}]);
        let info = read(json!({"type": "MESOS", "volumes": volumes})).unwrap().container.unwrap().to_mesos(&[]);
        assert_eq!((info.image, info.volumes[0].host_path.as_deref()), (None, Some("/srv")));
        assert!(read(json!({"type": "DOCKER", "volumes": volumes})).is_err());
        assert!(read(json!({"type": "DOCKER", "image": "", "network": "BRIDGE"})).unwrap().container.is_none());
    }

    #[test]
    fn only_a_written_mem_is_a_limit() {
        let config = Config::default();
        let default = Definition::read(&json!({"name": "a", "command": "ls"}), None, &config).unwrap();
        let own = Definition::read(&json!({"name": "a", "command": "ls", "mem": 128}), None, &config).unwrap();
        assert!(default.has_default_mem(&config) && !own.has_default_mem(&config));
        assert_eq!(default.members(), own.members());
        assert!(Definition::read(&default.members(), Some(&default), &config).unwrap().has_default_mem(&config));
    }

    #[test]
    fn commands_and_arguments() {
        let info = |job, extra| mesos_driver::json::from_value::<Definition>(&job).unwrap().command_info(extra);
        let job = json!({"command": "httpd", "arguments": ["-v"]});
        assert_eq!(info(job.clone(), ""), CommandInfo::shell("httpd -v"));
        assert_eq!(info(job, "-debug"), CommandInfo::shell("httpd -debug"));
        assert_eq!(
            info(json!({"command": "/bin/ls", "shell": false}), "-l /"),
            CommandInfo::program("/bin/ls", ["-l", "/"])
        );
        let fetched = info(json!({"command": "http://localhost/a;b.sh?v=1"}), "");
        assert_eq!((fetched.value.unwrap(), fetched.uris[0].executable), ("./a_b.sh".to_owned(), true));
        let entry_point = info(json!({"container": {"image": "app"}}), "");
        assert_eq!((entry_point.shell, entry_point.value), (false, None));
    }
}
