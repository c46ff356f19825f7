//! The fetcher and the provisioner. Each has a child for every download or pull in progress.

use std::{
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::prelude::*;
pub use mesos_download::Progress;
use mesos_protocol::{ids::ContainerId, units::display_duration};
use serde_json::json;

use crate::launcher::Boxed;

/// A transfer starts again if its actor fails.
const ATTEMPTS: u32 = 4;
const RETRY_DELAY: Duration = millis(250);

/// For the steps whose bytes cannot be counted, such as a layer that a Docker engine pulls. The others fail much sooner.
const MAX_SILENCE: Duration = secs(3600);
const SILENCE_INTERVAL: Duration = secs(60);

/// What is transferred, and so by which actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// By the fetcher.
    File,
    /// By the provisioner.
    Image,
}

/// A download that a launcher wants done before it launches a container.
pub struct Transfer {
    /// Who runs it.
    pub subject: Subject,
    /// The URI or image name, without credentials.
    pub source: String,
    /// Does the work. Dropping its future must cancel that.
    pub run: Arc<dyn Fn(Progress) -> Boxed<io::Result<()>> + Send + Sync>,
}

/// One container's access to the fetcher and the provisioner.
#[derive(Clone)]
pub struct Transfers {
    pub(crate) node: Node,
    pub(super) container: ContainerId,
    /// The number of its transfers in progress.
    pub(super) active: Arc<AtomicUsize>,
    pub(super) fetcher: Pid<Begin>,
    pub(super) provisioner: Pid<Begin>,
}

impl Transfers {
    /// Runs `work` in a child of the subject's actor. Dropping the future cancels it.
    pub(crate) async fn run<T: Send + 'static, F: Future<Output = io::Result<T>> + Send + 'static>(
        &self,
        subject: Subject,
        source: &str,
        work: impl Fn(Progress) -> F,
    ) -> io::Result<T> {
        let downloader = if subject == Subject::File { &self.fetcher } else { &self.provisioner };
        let _active = Active::enter(&self.active);
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                self.node.sleep(RETRY_DELAY * attempt).await;
            }
            let (reply, answer) = Reply::pair();
            let progress = Progress::default();
            let wanted = reply.while_wanted(unless_silent(work(progress.clone()), progress.clone(), self.node.clone()));
            let work = Work(Box::pin(async move {
                if let Some(result) = wanted.await {
                    reply.send(result);
                }
            }));
            let about = About { container: self.container.clone(), source: source.to_owned(), progress };
            // A message that cannot be sent is dropped, and its reply with it.
            drop(downloader.send(Begin(about, work)).await);
            if let Ok(result) = answer.await {
                return result;
            }
        }
        Err(io::Error::other(format!("cannot download {source}: its actor failed {ATTEMPTS} times; see the agent's log")))
    }
}

/// Counts a transfer until it ends or is cancelled.
struct Active<'a>(&'a AtomicUsize);

impl<'a> Active<'a> {
    fn enter(count: &'a AtomicUsize) -> Active<'a> {
        count.fetch_add(1, Ordering::Relaxed);
        Active(count)
    }
}

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Fails when the progress stays the same for [`MAX_SILENCE`]. Waiting for another transfer does not count.
async fn unless_silent<T>(work: impl Future<Output = io::Result<T>>, progress: Progress, node: Node) -> io::Result<T> {
    let silence = async {
        let mut last = progress.describe();
        let mut silent_for = Duration::ZERO;
        while silent_for < MAX_SILENCE {
            node.sleep(SILENCE_INTERVAL).await;
            let now = progress.describe();
            silent_for = if now == last && progress.has_begun() { silent_for + SILENCE_INTERVAL } else { Duration::ZERO };
            last = now;
        }
        format!("no progress for {} after {last:?}; check its source and the agent's disk", display_duration(MAX_SILENCE))
    };
    match select(pin!(work), pin!(silence)).await {
        Either::Left((result, _)) => result,
        Either::Right((why, _)) => Err(io::Error::other(why)),
    }
}

#[derive(Clone, Debug)]
pub(super) struct About {
    container: ContainerId,
    source: String,
    progress: Progress,
}

pub(super) struct Work(Boxed<()>);

impl std::fmt::Debug for Work {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Work")
    }
}

#[derive(Debug)]
pub(super) struct Begin(About, Work);

/// The fetcher or the provisioner.
pub(super) struct Downloader {
    subject: Subject,
    begun: u64,
    active: u64,
}

impl Actor for Downloader {
    type Args = Subject;
    type Message = Begin;

    async fn start(subject: Subject, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Downloader { subject, begun: 0, active: 0 })
    }

    async fn handle(&mut self, Begin(about, work): Begin, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.begun += 1;
        let kind = if self.subject == Subject::File { "download" } else { "pull" };
        match ctx.spawn::<Download>(format!("{kind}({})", self.begun), about).await {
            Ok(child) => {
                self.active += 1;
                drop(child.tell(Step::Run(work)));
            }
            // The container asks again.
            Err(error) => tracing::warn!(%error, "cannot start a {kind}"),
        }
        Ok(())
    }

    async fn exited(&mut self, _notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.active = self.active.saturating_sub(1);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({ "active": self.active, "begun": self.begun }))
    }
}

#[derive(Debug)]
enum Step {
    Run(Work),
    Done,
}

/// One download or pull.
struct Download {
    about: About,
    clock: libprocess::Clock,
    started: Duration,
}

impl Actor for Download {
    type Args = About;
    type Message = Step;

    async fn start(about: About, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Download { about, clock: ctx.clock(), started: ctx.clock().now() })
    }

    async fn handle(&mut self, step: Step, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match step {
            Step::Run(Work(work)) => ctx.pipe(work, |()| Step::Done),
            Step::Done => ctx.exit(Exit::Normal),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({
            "container": self.about.container,
            "source": self.about.source,
            "progress": self.about.progress.describe(),
            "age_secs": (self.clock.now() - self.started).as_secs(),
        }))
    }
}
