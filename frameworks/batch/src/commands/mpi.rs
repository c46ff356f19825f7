//! `mesos mpi` (`mpiexec-mesos`): runs an MPI program as a gang of the batch framework.
//!
//! The real mpiexec runs on this machine, with one placeholder host for each rank. The commands that it would send to those hosts
//! by ssh become the lines of the gang. They start MPI's daemons, which connect back to mpiexec, so input and output do not
//! depend on the scheduler or the masters. Behind NAT, mpiexec runs beside rank 0 instead.

pub(crate) mod flags;
mod gang;
mod guard;
mod installation;
mod mpiexec;
mod prrte;
mod remote;

use std::{
    cell::Cell,
    future::pending,
    net::{IpAddr, Ipv4Addr},
    pin::pin,
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::{
    is_virtual,
    os::blocking,
    time::{millis, secs},
};
use mesos_client::{
    failure::Failure,
    output::{READER_GONE, complain},
    remote::Remote,
    signals::{self, Inbox},
    table::printable,
};
use mesos_detector::local_ip_towards;

use self::{
    flags::MpiArgs,
    guard::Guard,
    installation::Installation,
    mpiexec::{Invocation, Mpiexec},
};
use crate::{
    commands::batch::{client::Client, submission::Submission},
    model::{JobId, JobState, JobView, TaskState},
};

/// The exit status for failures that are not the program's, as in `mesos run`.
const FAILED: u8 = 125;
/// A job that starts sooner is not reported as waiting.
const QUIET_WAIT: Duration = secs(2);
/// How long mpiexec may write its last output after the job has failed.
const OUTPUT_TIMEOUT: Duration = secs(5);
/// How long the job may take to end after mpiexec has failed.
const RESULT_TIMEOUT: Duration = secs(30);
/// How long the command waits for the scheduler on its way out. The guard waits longer.
const EXIT_TIMEOUT: Duration = secs(10);
const START_POLL_INTERVAL: Duration = millis(50);

pub(super) fn run(args: MpiArgs, as_json: bool) -> Result<(), Failure> {
    let failed = |failure: Failure| if failure.code == READER_GONE { failure } else { failure.with_code(FAILED) };
    let args = args.checked().map_err(failed)?;
    if let Some(directory) = guard::guarded_directory() {
        return guard::run(&directory, &args.scheduler);
    }
    let Failure { code, why } = prepare_and_run(&args, as_json).map_err(failed)?;
    if code == 0 { Ok(()) } else { Err(Failure { code, why }) }
}

/// Whether this command has submitted the job.
pub(super) fn has_submitted(job: &JobView) -> bool {
    job.spec.as_ref().is_some_and(|spec| spec.input.files.iter().any(|file| file.name == gang::RANK_SCRIPT))
}

/// Returns the exit status and its explanation, or an error if the program could not run.
fn prepare_and_run(args: &MpiArgs, as_json: bool) -> Result<Failure, Failure> {
    let submission = gang::submission(args)?;
    submission.print_warnings(as_json);
    let installation = Installation::find(args)?;
    signals::hold_back()?;
    let signals = Inbox::watch()?;
    let mut guard = Guard::start()?;
    let run = Run { args, installation, signals: &signals, as_json, has_started: Cell::new(false) };
    let work = async {
        let connecting = Cell::new(true);
        let mut work = pin!(Client::run(&args.scheduler, async |client| {
            connecting.set(false);
            run.run(client, submission, &mut guard).await
        }));
        match signals.unless_signalled(&mut work).await {
            Some(result) => result,
            None if connecting.get() => Ok(run.interrupted()),
            None => work.await,
        }
    };
    blocking::wait(work)
}

struct Run<'a> {
    args: &'a MpiArgs,
    installation: Installation,
    signals: &'a Inbox,
    as_json: bool,
    /// Whether the job had started when it was last polled.
    has_started: Cell<bool>,
}

impl Run<'_> {
    async fn run(&self, client: &Client, mut submission: Submission, guard: &mut Guard) -> Result<Failure, Failure> {
        let node = client.node();
        let start = async {
            let is_relayed = node.is_relayed(client.cluster()?.require_leader().await?);
            if (is_relayed || is_virtual(node.address())) && self.args.client_address.is_none() {
                gang::expect_remote_mpiexec(&mut submission);
                return Ok(None);
            }
            let invocation = Invocation::new(&self.installation, self.args, own_address(client.cluster()?).await)?;
            let mpiexec = Mpiexec::start(invocation, guard.directory())?;
            for command in mpiexec.daemon_commands(node).await? {
                submission
                    .add_line(&command)
                    .map_err(|why| Failure::new(format!("mpiexec's command is unusable: {why}")))?;
            }
            Ok::<_, Failure>(Some(mpiexec))
        };
        let Some(mpiexec) = self.signals.unless_signalled(start).await else { return Ok(self.interrupted()) };
        let mpiexec = mpiexec?;

        let mut submit = pin!(client.submit(&submission));
        let mut submitted = self.signals.unless_signalled(&mut submit).await;
        if submitted.is_none() {
            // The job may exist already, and cancelling it needs its ID.
            submitted = node.within(EXIT_TIMEOUT, submit).await;
        }
        let Some(job) = submitted else { return Ok(self.interrupted()) };
        let id = job?.id;
        guard.watch(id);

        let status = async {
            if let Some(mpiexec) = &mpiexec {
                return Ok(Some(mpiexec.wait().await));
            }
            while !self.has_started.get() {
                node.sleep(START_POLL_INTERVAL).await;
            }
            remote::run(client, id, &self.installation, self.args).await
        };
        let result = self.signals.unless_signalled(self.supervise(client, id, status)).await;
        drop(mpiexec);
        // After a success, all members end on their own.
        let has_succeeded = matches!(result, Some(Ok(Failure { code: 0, .. })));
        if has_succeeded || matches!(node.within(EXIT_TIMEOUT, client.cancel(id)).await, Some(Ok(_))) {
            guard.release();
        }
        result.unwrap_or_else(|| Ok(self.interrupted()))
    }

    /// Waits until mpiexec or the job ends, and then briefly for the other. `mpiexec` has no status if it was lost.
    async fn supervise(
        &self,
        client: &Client,
        id: JobId,
        mpiexec: impl Future<Output = Result<Option<u8>, Failure>>,
    ) -> Result<Failure, Failure> {
        let node = client.node();
        let mut mpiexec = pin!(mpiexec);
        let mut job = pin!(self.wait_for_job(client, id));
        let first = match select(&mut mpiexec, &mut job).await {
            Either::Left((status, _)) => Either::Left(status?),
            Either::Right((job, _)) => Either::Right(job?),
        };
        let (status, job) = match first {
            Either::Left(Some(0)) => return Ok(Failure::silent(0)),
            Either::Left(status) => (status, node.within(RESULT_TIMEOUT, job).await.and_then(Result::ok)),
            // The reader of the output may be slow.
            Either::Right(job) if job.state == JobState::Succeeded => (mpiexec.await?, Some(job)),
            Either::Right(job) if job.started.is_none() => (None, Some(job)),
            Either::Right(job) => (node.within(OUTPUT_TIMEOUT, mpiexec).await.and_then(Result::ok).flatten(), Some(job)),
        };
        let page = node.within(EXIT_TIMEOUT, client.tasks(id, Some(TaskState::Failed), 0, 100)).await;
        let failed = page.and_then(Result::ok).map(|page| page.tasks).unwrap_or_default();
        Ok(gang::outcome(status, job.as_ref(), &failed))
    }

    /// Says why the job waits. A program that has started goes on without the scheduler.
    async fn wait_for_job(&self, client: &Client, id: JobId) -> Result<JobView, Failure> {
        let clock = client.node().clock();
        let mut next_notice = clock.now() + QUIET_WAIT;
        let mut shown = None;
        let ended = client.wait(id, |_, job, _| {
            self.has_started.set(job.started.is_some());
            let is_waiting = matches!(job.state, JobState::Blocked | JobState::Queued);
            if let Some(reason) = job.message.as_ref()
                && is_waiting
                && clock.now() >= next_notice
                && shown.as_ref() != Some(reason)
            {
                complain(&format!("job {id} has not started: {}", printable(reason)), self.as_json);
                shown = Some(reason.clone());
                next_notice = clock.now() + QUIET_WAIT;
            }
        });
        match ended.await {
            Err(_) if self.has_started.get() => {
                complain(&format!("warning: cannot get the state of job {id}; waiting for mpiexec alone"), self.as_json);
                pending().await
            }
            Err(_) => Err(Failure::new(format!("job {id} has not started, and the batch scheduler does not answer"))),
            Ok(job) => Ok(job),
        }
    }

    fn interrupted(&self) -> Failure {
        Failure::silent(self.signals.first().map_or(FAILED, signals::exit_code))
    }
}

/// The address at which agents can reach this machine. It is a loopback address only if the whole cluster is on this machine.
async fn own_address(cluster: &Remote) -> IpAddr {
    let towards_master = local_ip_towards(cluster.require_leader().await.unwrap_or(cluster.master));
    if !towards_master.is_loopback() {
        return towards_master;
    }
    let agents = cluster.agents().await.unwrap_or_default();
    let addresses = agents.registered.iter().filter_map(|agent| agent.address);
    addresses.map(local_ip_towards).find(|address| !address.is_loopback()).unwrap_or(Ipv4Addr::LOCALHOST.into())
}
