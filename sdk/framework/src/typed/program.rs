//! The build that runs a leader's typed tasks: how it gets to the agents, and the executors that start it.

use std::{fs::File, io, sync::Arc, time::Duration};

use libprocess::{Node, time::mins};
use mesos_driver::call_master;
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::{ExecutorId, TaskId},
    prelude::CommandInfo,
    resources::Resources,
    roles::Role,
    uploads::{Files, Kind, Upload},
};

use crate::{
    Framework,
    upload::{self, UploadError},
};

/// The first argument that makes [`main`](crate::main) run the executor.
pub(crate) const EXECUTOR_ARGUMENT: &str = "run-typed-tasks";
/// The key that keeps the masters from deleting the upload.
pub(crate) const REFERENCE_KEY: &str = "upload-references/v1/typed-tasks";

/// What an executor needs besides its tasks.
const EXECUTOR_CPUS: f64 = 0.1;
pub(super) const EXECUTOR_MEBIBYTES: f64 = 64.0;
const REQUEST_TIMEOUT: Duration = mins(2);

#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// The executor that the tasks on one agent share. Its id names the build.
    pub(super) shared: Arc<ExecutorInfo>,
    /// `None` in tests, whose agents have the program already.
    file: Option<(Upload, Arc<File>)>,
}

impl Program {
    /// Blocks. It reads the file that this process was started from, even if that has since been replaced.
    pub(crate) fn of_this_process(name: &str) -> io::Result<Program> {
        let file = File::open("/proc/self/exe")?;
        let upload = Upload { name: name.to_owned(), kind: Kind::Executable, content: upload::content_of(&file)? };
        let mut command = CommandInfo::program(format!("./{name}"), [EXECUTOR_ARGUMENT]);
        command.uris.push(upload.uri());
        Ok(Program { shared: shared_executor(&upload.content.sha256()[..12], command), file: Some((upload, file.into())) })
    }

    /// Each type of framework counts as a build.
    pub(crate) fn simulated<F: Framework>() -> Program {
        let name = simulated_command::<F>();
        let hash = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        let build: String = hex::encode(&hash.as_ref()[..6]);
        Program { shared: shared_executor(&build, CommandInfo::shell(name)), file: None }
    }

    /// An executor for one task, whose resources it uses.
    pub(super) fn executor_for(&self, task: &TaskId) -> ExecutorInfo {
        let executor_id = ExecutorId::new(format!("task.{task}")).expect("the library's task ids are short");
        ExecutorInfo { executor_id, resources: Resources::none(), ..ExecutorInfo::clone(&self.shared) }
    }

    pub(crate) fn needs_upload(&self) -> bool {
        self.file.is_some()
    }

    /// Sends what the masters lack of the program. Returns the value for [`REFERENCE_KEY`].
    pub(crate) async fn upload(self, node: Node, role: Role) -> Result<Files, UploadError<libprocess::Exit>> {
        let sources = Vec::from_iter(self.file.iter().map(|(upload, bytes)| upload::Source { upload, bytes }));
        let fetch = |request| call_master(&node, request, REQUEST_TIMEOUT);
        upload::send(&node, fetch, &role, &sources, |_| {}).await?;
        Ok(upload::files_of(&role, &sources))
    }
}

/// The command under which a simulated agent knows the executor of `F`.
pub fn simulated_command<F: Framework>() -> &'static str {
    std::any::type_name::<F>()
}

fn shared_executor(build: &str, command: CommandInfo) -> Arc<ExecutorInfo> {
    let id = ExecutorId::new(format!("tasks.{build}")).expect("a build's name has only hexadecimal digits");
    let resources = format!("cpus:{EXECUTOR_CPUS};mem:{EXECUTOR_MEBIBYTES}").parse().expect("the resources are valid");
    Arc::new(ExecutorInfo { command: Some(command), resources, ..ExecutorInfo::new(id) })
}
