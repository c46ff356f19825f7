//! A typed client for the batch scheduler. Its requests outlast a restart of the scheduler and an election of a master.

mod in_job;

use std::{cell::Cell, collections::BTreeMap, net::SocketAddr, pin::pin, time::Duration};

use futures_util::{
    future::{Either, select},
    lock::Mutex,
};
use libprocess::{
    Node,
    http::{Request, Response},
    os::blocking,
    time::secs,
};
use mesos_client::{
    failure::Failure,
    identity::apply_member_defaults,
    logs::archive::Archived,
    remote::{
        Remote,
        replies::{Agent, Attribute},
    },
    rest::{LONG_TIMEOUT, Rest, TIMEOUT, Wait, advise, decode},
    upload,
};
use mesos_framework::preview::Preview;
use serde::{Deserialize, de::DeserializeOwned};

use self::in_job::InJob;
use super::{flags::SchedulerFlags, progress::Pace, submission::Submission, views::state_name};
use crate::model::{
    INPUT_PART_BYTES, Indexes, JobId, JobSpec, JobState, JobView, Limit, OutputPage, Resize, Sandbox, TaskPage, TaskState,
    TaskView,
    search::{FoundJob, Search, SearchPage},
    site::{Host, Site},
};

/// After this time without an answer, a wait shows that its progress is out of date.
const SILENCE: Duration = secs(3);

enum Link {
    Cluster(Box<Rest>),
    InJob(InJob),
}

/// A connection to the batch scheduler.
pub(crate) struct Client {
    link: Link,
    timeout: Cell<Duration>,
    /// The part of a path that selects which run of the tasks is read.
    run: Cell<&'static str>,
    /// What the log archive has of the executors whose sandboxes are out of reach. It is locked during each request to the
    /// archive, because an agent serves only a few at once.
    pub(super) archives: Mutex<BTreeMap<String, Option<Archived>>>,
}

impl Client {
    /// Runs `act` with a client.
    pub(crate) fn with<T>(
        flags: &SchedulerFlags,
        act: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        blocking::wait(Client::run(flags, act))
    }

    /// Like [`with`](Self::with), as a future.
    pub(crate) async fn run<T>(
        flags: &SchedulerFlags,
        act: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let link = match &flags.job_token {
            Some(token) => Link::InJob(InJob::open(token).await?),
            None => Link::Cluster(Box::new(
                Rest::open("batch", "batch", flags.batch.as_deref(), crate::PORT, &flags.remote).await?,
            )),
        };
        // Nobody is there to repeat a job's command.
        let timeout = if flags.job_token.is_some() { LONG_TIMEOUT } else { TIMEOUT };
        let client = Client { link, timeout: Cell::new(timeout), run: Cell::new(""), archives: Mutex::default() };
        match &client.link {
            Link::Cluster(api) => api.run(act(&client)).await,
            Link::InJob(_) => act(&client).await,
        }
    }

    /// The connection to the masters.
    pub(crate) fn cluster(&self) -> Result<&Remote, Failure> {
        Ok(&self.rest()?.cluster)
    }

    pub(super) fn rest(&self) -> Result<&Rest, Failure> {
        match &self.link {
            Link::Cluster(api) => Ok(api),
            Link::InJob(_) => Err(Failure::new("a job's token reaches only the batch scheduler; run this outside the job")),
        }
    }

    pub(crate) fn node(&self) -> &Node {
        match &self.link {
            Link::Cluster(api) => &api.node,
            Link::InJob(job) => &job.node,
        }
    }

    async fn send_within(&self, request: &Request, timeout: Duration) -> Result<Response, Failure> {
        match &self.link {
            Link::Cluster(api) => api.send_within(request, timeout).await,
            Link::InJob(job) => job.send_within(request, timeout).await,
        }
    }

    pub(super) async fn site(&self) -> Result<Site, Failure> {
        let response = self.send_within(&request("GET", "/site"), self.timeout.get()).await?;
        decode(&response)
    }

    pub(super) async fn hosts(&self) -> Result<Vec<Host>, Failure> {
        match &self.link {
            Link::Cluster(api) => Ok(api.cluster.agents().await?.registered.iter().map(host).collect()),
            Link::InJob(_) => self.get("/hosts").await,
        }
    }

    /// From now on, requests wait minutes for a scheduler to return.
    pub(crate) fn extend_timeout(&self) {
        self.timeout.set(LONG_TIMEOUT);
    }

    /// From now on, reads the last success of the tasks that were retried afterwards.
    pub(super) fn select_previous_run(&self) {
        self.run.set("/previous");
    }

    /// Whether a task was retried after a success.
    pub(super) async fn has_previous_runs(&self, id: JobId) -> bool {
        self.get::<TaskPage>(&format!("/{id}/previous/tasks?limit=1")).await.is_ok()
    }

    /// Creates a job, and uploads its input. The role and the user have the same defaults as in `mesos run`.
    pub(crate) async fn submit(&self, submission: &Submission) -> Result<JobView, Failure> {
        submission.validate()?;
        self.extend_timeout();
        let token = format!("{:032x}", u128::from_be_bytes(self.node().random().bytes()));
        let mut spec = JobSpec { token: Some(token), ..self.with_defaults(submission).await };
        let mut input = submission.input();
        if !spec.uploads.is_empty()
            && let Err(failure) = self.store_uploads(&mut spec, submission).await
        {
            // A job cannot reach the upload store, a cluster may lack it, and files went into the input before there was one.
            let refusal =
                || advise(&failure, "Without the upload store, a job takes up to 48 MiB of files, and no directory");
            input.extend(submission.move_uploads_to_input(&mut spec).ok_or_else(refusal)?);
        }

        let advice = "The job may exist, so check `mesos batch list` before you submit it again";
        let mut job: JobView = self.call(Request::post("/v1/jobs", &spec), advice).await?;
        let id = job.id;
        let advice = format!("Job {id} may lack its input; run `mesos batch cancel {id}`, and submit it again");
        for (part, bytes) in input.chunks(INPUT_PART_BYTES).enumerate() {
            let request = Request { body: bytes.to_vec(), ..request("PUT", &format!("/{id}/input/{part}")) };
            job = self.call(request, &advice).await?;
            if job.state != JobState::Uploading {
                break;
            }
        }
        Ok(job)
    }

    async fn store_uploads(&self, spec: &mut JobSpec, submission: &Submission) -> Result<(), Failure> {
        let cluster = self.cluster()?;
        // The scheduler chooses the role, and refuses a bad job before any file is sent.
        let preview: Preview = self.call(Request::post("/v1/jobs/plan", spec), "Nothing was submitted").await?;
        let rollout = preview.rollouts.first().ok_or_else(|| Failure::new("the scheduler names no role; upgrade it"))?;
        let mut files = Vec::new();
        for (file, upload) in submission.uploads.iter().zip(&spec.uploads) {
            let failed = |error| Failure::new(format!("cannot upload {}: {error}", upload.name));
            files.push(file.for_sending(upload.kind).map_err(failed)?);
        }
        upload::send(cluster, &rollout.role, &files).await?;
        spec.uploads = files.into_iter().map(|file| file.upload).collect();
        Ok(())
    }

    /// What submitting a job would do.
    pub(super) async fn preview(&self, submission: &Submission) -> Result<Preview, Failure> {
        self.call(Request::post("/v1/jobs/plan", &self.with_defaults(submission).await), "Nothing was submitted").await
    }

    async fn with_defaults(&self, submission: &Submission) -> JobSpec {
        let mut spec = submission.spec.clone();
        // Inside a job, the scheduler fills in those of that job.
        if let Link::Cluster(api) = &self.link {
            apply_member_defaults(&api.cluster, &mut spec.role, &mut spec.user).await;
            spec.user = spec.user.or_else(mesos_driver::current_user);
        }
        spec
    }

    /// The jobs that the caller may see, newest first.
    pub(crate) async fn jobs(&self) -> Result<Vec<JobView>, Failure> {
        #[derive(Deserialize)]
        struct Listing {
            jobs: Vec<JobView>,
        }
        Ok(self.get::<Listing>("").await?.jobs)
    }

    /// Reads all pages.
    pub(super) async fn search(&self, mut search: Search) -> Result<Vec<FoundJob>, Failure> {
        let mut jobs: Vec<FoundJob> = Vec::new();
        loop {
            let response = self.send_within(&Request::post("/v1/jobs/search", &search), self.timeout.get()).await?;
            if response.status == 404 {
                return Err(Failure::new(
                    "the batch scheduler is too old for this command; upgrade it, or use `mesos batch`",
                ));
            }
            let page: SearchPage = decode(&response)?;
            for job in page.jobs {
                match jobs.last_mut() {
                    Some(last) if last.id == job.id => last.tasks.extend(job.tasks),
                    _ => jobs.push(job),
                }
            }
            let Some(next) = page.next else { return Ok(jobs) };
            search.from = next;
        }
    }

    pub(crate) async fn job(&self, id: JobId) -> Result<JobView, Failure> {
        self.get(&format!("/{id}")).await
    }

    pub(crate) async fn task(&self, id: JobId, index: u64) -> Result<TaskView, Failure> {
        self.get(&format!("/{id}{}/tasks/{index}", self.run.get())).await
    }

    /// At most `limit` tasks in a state, or in any, from the position `from` on.
    pub(crate) async fn tasks(
        &self,
        id: JobId,
        state: Option<TaskState>,
        from: u32,
        limit: usize,
    ) -> Result<TaskPage, Failure> {
        let filter = state.map(|state| format!("&state={}", state_name(state))).unwrap_or_default();
        self.get(&format!("/{id}{}/tasks?from={from}&limit={limit}{filter}", self.run.get())).await
    }

    /// Where the collected files are, for some tasks from the position `from` on.
    pub(super) async fn outputs(&self, id: JobId, from: u32, with_failed: bool) -> Result<OutputPage, Failure> {
        self.get(&format!("/{id}{}/outputs?from={from}&failed={with_failed}", self.run.get())).await
    }

    /// The address and the id of the agent that has a sandbox. An agent keeps its sandboxes when it gets a new id.
    pub(crate) async fn find_agent(&self, sandbox: &Sandbox) -> Result<Option<(SocketAddr, String)>, Failure> {
        let agents = self.cluster()?.agents().await?;
        let same = agents.registered.iter().chain(&agents.recovered).find(|agent| agent.id == sandbox.agent_id);
        let agent = same.or_else(|| agents.registered.iter().rfind(|agent| agent.hostname == sandbox.host));
        Ok(agent.and_then(|agent| Some((agent.address?, agent.id.clone()))))
    }

    /// Polls a job until it has ended. `on_poll` gets each earlier state, and an estimate of the remaining time.
    pub(crate) async fn wait(
        &self,
        id: JobId,
        mut on_poll: impl FnMut(&mut Wait<'_>, &JobView, Option<Duration>),
    ) -> Result<JobView, Failure> {
        self.extend_timeout();
        let advice = format!("Job {id} goes on; resume with `mesos batch wait {id}`");
        let clock = self.node().clock();
        let mut pace = Pace::new(clock.now());
        let mut wait = Wait::new(self.node(), None).with_status_line();
        let mut previous: Option<JobView> = None;
        loop {
            let poll = pin!(self.call::<JobView>(request("GET", &format!("/{id}")), &advice));
            let job = match select(poll, pin!(self.node().sleep(SILENCE))).await {
                Either::Left((job, _)) => job?,
                Either::Right((_, poll)) => {
                    if let Some(job) = previous {
                        on_poll(
                            &mut wait,
                            &JobView { message: Some("waiting for the scheduler to answer".to_owned()), ..job },
                            None,
                        );
                    }
                    poll.await?
                }
            };
            if job.state.has_ended() {
                return Ok(job);
            }
            pace.observe(clock.now(), job.state, job.counts);
            on_poll(&mut wait, &job, pace.remaining());
            previous = Some(job);
            wait.expect_end(pace.expected_end());
            wait.pause().await;
        }
    }

    /// Returns when the scheduler has stored the request. The job's processes may still be ending.
    pub(crate) async fn cancel(&self, id: JobId) -> Result<JobView, Failure> {
        let advice = format!("Job {id} may go on; repeat `mesos batch cancel {id}`");
        self.call(request("POST", &format!("/{id}/cancel")), &advice).await
    }

    pub(super) async fn cancel_tasks(&self, id: JobId, indexes: &Indexes) -> Result<JobView, Failure> {
        self.call(request("POST", &format!("/{id}/tasks/{indexes}/cancel")), "The tasks may go on; repeat the command").await
    }

    pub(super) async fn limit(&self, id: JobId, limit: Limit) -> Result<JobView, Failure> {
        self.call(Request::post(&format!("/v1/jobs/{id}/limit"), &limit), "Repeat the command").await
    }

    pub(super) async fn hold(&self, id: JobId, is_held: bool) -> Result<JobView, Failure> {
        let action = if is_held { "hold" } else { "release" };
        self.call(request("POST", &format!("/{id}/{action}")), "Repeat the command").await
    }

    pub(super) async fn requeue(&self, id: JobId, indexes: &Indexes) -> Result<JobView, Failure> {
        decode(&self.send_once(id, request("POST", &format!("/{id}/tasks/{indexes}/requeue"))).await?)
    }

    /// Tells the scheduler that the job's files have been copied. If this fails, the job is only kept for longer.
    pub(super) async fn mark_fetched(&self, id: JobId) {
        let _ = self.send_within(&request("POST", &format!("/{id}/fetched")), Duration::ZERO).await;
    }

    pub(super) async fn resize(&self, id: JobId, resize: &Resize) -> Result<JobView, Failure> {
        self.call(Request::post(&format!("/v1/jobs/{id}/resize"), resize), "Repeat the command").await
    }

    pub(super) async fn retry(&self, id: JobId, indexes: Option<&Indexes>) -> Result<JobView, Failure> {
        let path = match indexes {
            Some(indexes) => format!("/{id}/tasks/{indexes}/retry"),
            None => format!("/{id}/retry"),
        };
        decode(&self.send_once(id, request("POST", &path)).await?)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        decode(&self.send_within(&request("GET", path), self.timeout.get()).await?)
    }

    /// Sends a request that is safe to repeat. `advice` is for when no scheduler answers.
    async fn call<T: DeserializeOwned>(&self, request: Request, advice: &str) -> Result<T, Failure> {
        let response = self.send_within(&request, self.timeout.get()).await.map_err(|failure| advise(&failure, advice))?;
        decode(&response).map_err(|failure| match failure.why.split_once(", expected one of") {
            Some((unknown, _known)) if unknown.contains("unknown field") => {
                Failure::new(format!("the batch scheduler is too old for this job ({unknown}); upgrade it"))
            }
            _ => failure,
        })
    }

    /// Sends a request that is not safe to repeat.
    async fn send_once(&self, id: JobId, request: Request) -> Result<Response, Failure> {
        // Waits for a leader, so that the one attempt is likely to reach it.
        self.job(id).await?;
        let advice = format!("The request may have been applied; check with `mesos batch show {id}`");
        self.send_within(&request, Duration::ZERO).await.map_err(|failure| advise(&failure, &advice))
    }
}

fn host(agent: &Agent) -> Host {
    let attribute = |name: &str| match agent.attributes.get(name)? {
        Attribute::Number(number) => Some(number.to_string()),
        Attribute::Text(text) => Some(text.clone()),
    };
    Host {
        name: agent.hostname.clone(),
        address: agent.address,
        is_active: agent.active,
        ..Host::new(&agent.total(), &agent.used(), attribute)
    }
}

fn request(method: &str, path: &str) -> Request {
    Request { method: method.to_owned(), ..Request::get(&format!("/v1/jobs{path}")) }
}
