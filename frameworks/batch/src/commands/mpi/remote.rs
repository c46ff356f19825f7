//! Runs mpiexec in the container of rank 0, if the agents cannot connect to this machine.
//!
//! The gang starts without lines, and its members wait. A session starts mpiexec, and carries its input and output. Further
//! sessions read the commands for the daemons, and write them into the members' sandboxes.

use std::{collections::BTreeMap, fs::File, io, net::SocketAddr, pin::pin, time::Duration};

use futures_util::{
    TryStreamExt,
    future::{Either, select},
    stream,
};
use libprocess::{
    os::blocking,
    time::{millis, secs},
};
use mesos_client::{
    failure::Failure,
    output::{READER_GONE, Stream},
    session::{self, Session},
    table::printable,
};
use mesos_protocol::{ids::ContainerId, task::CommandInfo};

use super::{
    flags::MpiArgs,
    gang::{COMMANDS_FILE, MPIEXEC_DIRECTORY},
    installation::Installation,
    mpiexec::{self, Invocation, SAVE_COMMAND, VARIABLES},
};
use crate::{
    commands::batch::{client::Client, flags::shell_words},
    model::{JobId, MAX_PAGE, Sandbox, TaskState, TaskView},
};

const POLL_INTERVAL: Duration = millis(200);
const RELEASE_TIMEOUT: Duration = secs(3);
/// The number of sandboxes that get their commands at once.
const MAX_SESSIONS: usize = 16;

/// Returns mpiexec's exit status, or `None` if it was lost. The job must have started.
pub(super) async fn run(
    client: &Client,
    id: JobId,
    installation: &Installation,
    args: &MpiArgs,
) -> Result<Option<u8>, Failure> {
    let members = members(client, id).await?;
    let first = Container::find(client, &members[0]).await?;
    let invocation = Invocation::new(installation, args, first.agent.ip())?;
    let session = first.session()?;
    let output = session.launch(&CommandInfo::shell(start_script(&invocation)), None).await?;
    let forward = || session::forward_input(File::from(mpiexec::input()?), session.input_queue()?);
    forward().map_err(|error: io::Error| Failure::new(format!("cannot forward input: {error}")))?;

    // A slow reader blocks this thread, and not the one that handles Ctrl-C.
    let mut ended = pin!(blocking::run(move || {
        Ok(blocking::wait(async {
            output.copy(Stream::write).await?;
            session.exit_code().await
        }))
    }));
    let commands = match select(pin!(read_commands(&first, &invocation)), &mut ended).await {
        Either::Left((commands, _)) => commands?,
        Either::Right((status, _)) => return Err(mpiexec::ended_early(status.map_err(Failure::new)??)),
    };
    deliver(client, &members, &commands).await?;

    match ended.await.map_err(Failure::new)? {
        Ok(status) => {
            // This ends the container, perhaps before the session's reply. If it fails, rank 0 stops waiting by itself.
            let release = format!(": >{MPIEXEC_DIRECTORY}/released");
            client.node().within(RELEASE_TIMEOUT, first.run(&release, None)).await;
            Ok(Some(status))
        }
        Err(failure) if failure.code == READER_GONE => Err(failure),
        Err(_) => Ok(None),
    }
}

/// The sandbox of each rank, once they all run. Until then, a container may still be fetching its files.
async fn members(client: &Client, id: JobId) -> Result<Vec<Sandbox>, Failure> {
    let mut members = Vec::new();
    loop {
        let page = client.tasks(id, None, members.len() as u32, MAX_PAGE).await?;
        let is_running = |task: &TaskView| task.state == TaskState::Running && task.sandbox.is_some();
        let is_complete = page.tasks.iter().all(is_running);
        members.extend(page.tasks.into_iter().take_while(is_running).filter_map(|task| task.sandbox));
        if !is_complete {
            client.node().sleep(POLL_INTERVAL).await;
        } else if page.next.is_none() {
            return Ok(members);
        }
    }
}

/// The task's environment may hold secrets, so mpiexec gets only a part of it.
fn start_script(invocation: &Invocation) -> String {
    let hosts = invocation.hosts.join(" ");
    let save = shell_words(&[SAVE_COMMAND]);
    let inherited = VARIABLES.map(|name| format!("${{{name}+\"{name}=${name}\"}}")).join(" ");
    let settings = invocation.settings.iter().map(|(name, value)| format!("{}={}", name.display(), value.display()));
    let program = invocation.program.display().to_string();
    let words = shell_words(&Vec::from_iter(settings.chain([program]).chain(invocation.arguments.clone())));
    format!(
        r#"mkdir -p {MPIEXEC_DIRECTORY} && cd {MPIEXEC_DIRECTORY} || exit
echo $$ >pid
for host in {hosts}; do printf %s {save} >$host; done
exec env -i {inherited} SHELL=/bin/sh TMPDIR="$PWD" {words}"#
    )
}

/// The shell command that starts the daemon of each rank.
async fn read_commands(first: &Container<'_>, invocation: &Invocation) -> Result<Vec<String>, Failure> {
    let hosts = invocation.hosts.join(" ");
    let attempts = mpiexec::COMMAND_TIMEOUT.as_secs() * 10;
    let script = format!(
        r#"for host in {hosts}; do
    file={MPIEXEC_DIRECTORY}/$host.command attempt=0
    until [ -e $file ]; do
        [ $((attempt += 1)) -le {attempts} ] || exit 0
        sleep 0.1
    done
    cat $file && echo
done"#
    );
    let text = first.run(&script, None).await?;
    let commands = text.lines().map(|command| invocation.adapt(command)).collect::<Result<Vec<_>, _>>()?;
    if commands.len() != invocation.hosts.len() {
        return Err(mpiexec::stalled(commands.len()));
    }
    Ok(commands)
}

async fn deliver(client: &Client, members: &[Sandbox], commands: &[String]) -> Result<(), Failure> {
    let mut files = BTreeMap::new();
    for (rank, (sandbox, command)) in members.iter().zip(commands).enumerate() {
        let (_, lines) = files.entry(&sandbox.executor_id).or_insert((sandbox, String::new()));
        lines.push_str(&format!("{rank} {command}\n"));
    }
    let script = format!("cat >{COMMANDS_FILE}.part && mv {COMMANDS_FILE}.part {COMMANDS_FILE}");
    let write = async |(sandbox, lines): (&Sandbox, String)| {
        Container::find(client, sandbox).await?.run(&script, Some(&lines)).await.map(drop)
    };
    stream::iter(files.into_values().map(Ok)).try_for_each_concurrent(MAX_SESSIONS, write).await
}

/// The container of one of the job's executors.
struct Container<'a> {
    client: &'a Client,
    host: String,
    agent: SocketAddr,
    id: ContainerId,
}

impl<'a> Container<'a> {
    async fn find(client: &'a Client, sandbox: &Sandbox) -> Result<Container<'a>, Failure> {
        let host = printable(&sandbox.host).to_string();
        let lost = || Failure::new(format!("the ranks on {host} were lost before they started; run the command again"));
        let (agent, _) = client.find_agent(sandbox).await?.ok_or_else(lost)?;
        let id = session::executor_container(client.cluster()?, agent, &sandbox.framework_id, &sandbox.executor_id).await?;
        let id = id.ok_or_else(lost)?;
        Ok(Container { client, host, agent, id })
    }

    fn session(&self) -> Result<Session, Failure> {
        Session::new(self.client.cluster()?, self.agent, &self.id)
    }

    /// Returns the output of a script.
    async fn run(&self, script: &str, input: Option<&str>) -> Result<String, Failure> {
        let session = self.session()?;
        let output = session.launch(&CommandInfo::shell(script), None).await?;
        if let Some(input) = input {
            session.send_input(input.as_bytes()).await?;
        }
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        let collect = |stream, bytes: &[u8]| {
            let to = if stream == Stream::Out { &mut stdout } else { &mut stderr };
            to.extend_from_slice(bytes);
            Ok(())
        };
        output.copy(collect).await?;
        if session.exit_code().await? != 0 {
            let why = String::from_utf8_lossy(&stderr);
            return Err(Failure::new(format!("cannot prepare the ranks on {}: {}", self.host, printable(why.trim()))));
        }
        Ok(String::from_utf8_lossy(&stdout).into_owned())
    }
}
