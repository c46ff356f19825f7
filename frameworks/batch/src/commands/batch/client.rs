//! A typed client for the batch scheduler. Its requests outlast a restart of the scheduler and an election of a master.

use std::{cell::Cell, collections::BTreeMap, pin::pin, time::Duration};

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
    remote::Remote,
    rest::{LONG_TIMEOUT, Rest, TIMEOUT, advise},
};
use mesos_framework::preview::Preview;
use serde::{Deserialize, de::DeserializeOwned};

use super::{flags::SchedulerFlags, progress::Pace, submission::Submission, views::state_name};
use crate::model::{INPUT_PART_BYTES, JobId, JobSpec, JobState, JobView, TaskPage, TaskState, TaskView};

/// After this time without an answer, a wait shows that its progress is out of date.
const SILENCE: Duration = secs(3);

/// A connection to the batch scheduler.
pub(crate) struct Client {
    api: Rest,
    timeout: Cell<Duration>,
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
        let api = Rest::open("batch", "batch", flags.batch.as_deref(), crate::PORT, &flags.remote).await?;
        let client = Client { api, timeout: Cell::new(TIMEOUT), archives: Mutex::default() };
        client.api.run(act(&client)).await
    }

    /// The connection to the masters.
    pub(crate) fn cluster(&self) -> &Remote {
        &self.api.cluster
    }

    pub(crate) fn node(&self) -> &Node {
        &self.cluster().node
    }

    /// From now on, requests wait minutes for a scheduler to return.
    pub(crate) fn extend_timeout(&self) {
        self.timeout.set(LONG_TIMEOUT);
    }

    /// Creates a job, and uploads its input. The role and the user have the same defaults as in `mesos run`.
    pub(crate) async fn submit(&self, submission: &Submission) -> Result<JobView, Failure> {
        submission.validate()?;
        self.extend_timeout();
        let token = format!("{:032x}", u128::from_be_bytes(self.node().random().bytes()));
        let spec = JobSpec { token: Some(token), ..self.with_defaults(submission).await };

        let advice = "The job may exist, so check `mesos batch list` before you submit it again";
        let mut job: JobView = self.call(Request::post("/v1/jobs", &spec), advice).await?;
        let id = job.id;
        let advice = format!("Job {id} may lack its input; run `mesos batch cancel {id}`, and submit it again");
        for (part, bytes) in submission.input().chunks(INPUT_PART_BYTES).enumerate() {
            let request = Request { body: bytes.to_vec(), ..request("PUT", &format!("/{id}/input/{part}")) };
            job = self.call(request, &advice).await?;
            if job.state != JobState::Uploading {
                break;
            }
        }
        Ok(job)
    }

    /// What submitting a job would do.
    pub(super) async fn preview(&self, submission: &Submission) -> Result<Preview, Failure> {
        self.call(Request::post("/v1/jobs/plan", &self.with_defaults(submission).await), "Nothing was submitted").await
    }

    async fn with_defaults(&self, submission: &Submission) -> JobSpec {
        let mut spec = submission.spec.clone();
        apply_member_defaults(self.cluster(), &mut spec.role, &mut spec.user).await;
        spec.user = spec.user.or_else(mesos_driver::current_user);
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

    pub(crate) async fn job(&self, id: JobId) -> Result<JobView, Failure> {
        self.get(&format!("/{id}")).await
    }

    pub(crate) async fn task(&self, id: JobId, index: u64) -> Result<TaskView, Failure> {
        self.get(&format!("/{id}/tasks/{index}")).await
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
        self.get(&format!("/{id}/tasks?from={from}&limit={limit}{filter}")).await
    }

    /// Polls a job until it has ended. `on_poll` gets each earlier state, and an estimate of the remaining time.
    pub(crate) async fn wait(
        &self,
        id: JobId,
        mut on_poll: impl FnMut(&JobView, Option<Duration>),
    ) -> Result<JobView, Failure> {
        self.extend_timeout();
        let advice = format!("Job {id} goes on; resume with `mesos batch wait {id}`");
        let clock = self.node().clock();
        let mut pace = Pace::new(clock.now());
        let mut previous: Option<JobView> = None;
        loop {
            let poll = pin!(self.call::<JobView>(request("GET", &format!("/{id}")), &advice));
            let job = match select(poll, pin!(self.node().sleep(SILENCE))).await {
                Either::Left((job, _)) => job?,
                Either::Right((_, poll)) => {
                    if let Some(job) = previous {
                        on_poll(&JobView { message: Some("waiting for the scheduler to answer".to_owned()), ..job }, None);
                    }
                    poll.await?
                }
            };
            if job.state.has_ended() {
                return Ok(job);
            }
            pace.observe(clock.now(), job.state, job.counts);
            on_poll(&job, pace.remaining());
            previous = Some(job);
            self.node().sleep(pace.pause()).await;
        }
    }

    /// Returns when the scheduler has stored the request. The job's processes may still be ending.
    pub(crate) async fn cancel(&self, id: JobId) -> Result<JobView, Failure> {
        let advice = format!("Job {id} may go on; repeat `mesos batch cancel {id}`");
        self.call(request("POST", &format!("/{id}/cancel")), &advice).await
    }

    pub(crate) async fn retry(&self, id: JobId) -> Result<JobView, Failure> {
        self.api.decode(&self.send_once(id, request("POST", &format!("/{id}/retry"))).await?)
    }

    pub(crate) async fn remove(&self, id: JobId) -> Result<(), Failure> {
        self.api.decode(&self.send_once(id, request("DELETE", &format!("/{id}"))).await?)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.api.decode(&self.api.send_within(&request("GET", path), self.timeout.get()).await?)
    }

    /// Sends a request that is safe to repeat. `advice` is for when no scheduler answers.
    async fn call<T: DeserializeOwned>(&self, request: Request, advice: &str) -> Result<T, Failure> {
        self.api
            .decode(&self.api.send_within(&request, self.timeout.get()).await.map_err(|failure| advise(&failure, advice))?)
    }

    /// Sends a request that is not safe to repeat.
    async fn send_once(&self, id: JobId, request: Request) -> Result<Response, Failure> {
        // Waits for a leader, so that the one attempt is likely to reach it.
        self.job(id).await?;
        let advice = format!("The request may have been applied; check with `mesos batch show {id}`");
        self.api.send_within(&request, Duration::ZERO).await.map_err(|failure| advise(&failure, &advice))
    }
}

fn request(method: &str, path: &str) -> Request {
    Request { method: method.to_owned(), ..Request::get(&format!("/v1/jobs{path}")) }
}
