//! Reads the workloads of all frameworks, for the commands that take any of them.

mod change;
mod names;
mod tasks;

use std::collections::BTreeMap;

use libprocess::http::Response;
use mesos_framework::workloads::WorkloadView;
use serde::{Deserialize, Serialize};

pub use self::{
    change::{ChangeRequest, WorkloadChange},
    names::{Target, suggest},
};
use crate::{
    failure::Failure,
    remote::{Remote, RemoteFlags, Scheduler, all},
    rest::{Framework, Trusted, json_of},
    table::printable,
};

pub const ROUTE: &str = "/framework/list";
pub const PAGE_SIZE: usize = 500;
/// Of one framework.
pub const MAX_LISTED: usize = 10_000;

/// A workload with its framework.
#[derive(Serialize)]
pub struct Workload {
    pub framework: String,
    pub framework_id: String,
    #[serde(flatten)]
    pub view: WorkloadView,
    /// `None` for the tasks of a framework that describes no workloads.
    #[serde(skip)]
    pub scheduler: Option<Framework>,
}

impl Workload {
    /// The tasks of its instances, and then the one that ended last.
    pub fn tasks(&self) -> impl Iterator<Item = &str> {
        let current = self.view.instances.iter().filter_map(|instance| instance.task.as_ref());
        current.chain(&self.view.last_task).map(|task| task.as_str())
    }

    fn new(scheduler: &Framework, view: WorkloadView) -> Workload {
        Workload {
            framework: scheduler.name.clone(),
            framework_id: scheduler.id.clone(),
            view,
            scheduler: Some(scheduler.clone()),
        }
    }
}

/// The id, with the name if that adds something.
pub fn title(view: &WorkloadView) -> String {
    if view.id.ends_with(&view.name) { view.id.clone() } else { format!("{} ({})", view.id, view.name) }
}

/// A part of one framework's workloads.
#[derive(Default, Deserialize)]
pub struct Page {
    pub rows: Vec<WorkloadView>,
    total: usize,
}

impl Page {
    /// Returns `None` for a framework that does not describe its workloads.
    pub fn of(response: &Response) -> Result<Option<Page>, Failure> {
        match response.status {
            404 => Ok(None),
            403 => Ok(Some(Page::default())),
            _ => mesos_driver::json::exact_from_value(&json_of(response)?)
                .map_err(|error| Failure::new(format!("cannot read the reply to GET {ROUTE}: {error}"))),
        }
    }
}

/// What the frameworks have replied.
#[derive(Default)]
pub struct Listed {
    pub workloads: Vec<Workload>,
    /// The number of those beyond the limit.
    pub omitted: usize,
    /// The frameworks that have not replied, each with the cause.
    pub failures: Vec<(String, String)>,
    /// The ids of the frameworks that have described theirs.
    pub described: Vec<String>,
    /// The frameworks that do not describe their workloads.
    pub unsupported: Vec<String>,
}

impl Listed {
    pub fn warn_of_failures(&self) {
        for (framework, why) in &self.failures {
            eprintln!("{}", printable(&format!("warning: the workloads of {framework} are left out: {why}")));
        }
    }
}

/// The trusted frameworks with the first pages of their workloads, as the leader has read them for one query.
#[derive(Default, Deserialize)]
pub struct Prefetched {
    #[serde(skip)]
    query: String,
    trusted: Option<Trusted>,
    /// As JSON, by the framework's id.
    pages: BTreeMap<String, String>,
}

impl Prefetched {
    /// Reaches the cluster, and saves two round trips of [`Workloads::list`] with this query and [`MAX_LISTED`] if it can.
    pub async fn connect(flags: &RemoteFlags, query: &str) -> Result<(Remote, Prefetched), Failure> {
        let query = page_query(query, 0, MAX_LISTED);
        let (cluster, response) = flags.connect_and_get(&format!("/master/framework?workloads=true&{query}")).await?;
        let read: Option<Prefetched> = response.and_then(|response| serde_json::from_slice(&response.body).ok());
        Ok((cluster, Prefetched { query, ..read.unwrap_or_default() }))
    }
}

fn page_query(query: &str, offset: usize, limit: usize) -> String {
    format!("offset={offset}&limit={}&{query}", limit.min(PAGE_SIZE))
}

/// The frameworks to ask.
pub struct Workloads<'a> {
    cluster: &'a Remote,
    pub trusted: Trusted,
    /// The id of the only framework that is meant.
    only: Option<String>,
    prefetched: Prefetched,
    /// A name is refused while a framework that could also have it does not answer.
    pub needs_all_replies: bool,
}

impl<'a> Workloads<'a> {
    /// `framework` is the value of `--framework`.
    pub async fn open(cluster: &'a Remote, framework: Option<&str>) -> Result<Workloads<'a>, Failure> {
        Workloads::open_with(cluster, framework, Prefetched::default()).await
    }

    /// Like [`open`](Self::open), but asks for nothing that was prefetched.
    pub async fn open_with(
        cluster: &'a Remote,
        framework: Option<&str>,
        mut prefetched: Prefetched,
    ) -> Result<Workloads<'a>, Failure> {
        let mut trusted = match prefetched.trusted.take() {
            Some(trusted) => trusted,
            None => Trusted::read(cluster).await?,
        };
        // Others, such as `mesos run`, have no API.
        trusted.frameworks.retain(|one| one.kind.is_some());
        let mut only = None;
        if let Some(word) = framework {
            let id = cluster.framework_id(word).await?;
            trusted.frameworks.retain(|one| one.is_called(&id));
            trusted.disconnected.retain(|name| name == word);
            // A member's scheduler could describe workloads under any name, so it is asked only if the user has named it.
            if trusted.frameworks.is_empty()
                && let Scheduler::Leading(leader) = cluster.scheduler_named(&id).await
            {
                trusted.frameworks.push(Framework::at(leader, word));
            }
            only = Some(id);
        }
        // A scheduler that has registered twice has one list.
        trusted.frameworks.sort_by_key(|one| (one.name.clone(), one.address));
        trusted.frameworks.dedup_by_key(|one| one.address);
        Ok(Workloads { cluster, trusted, only, prefetched, needs_all_replies: false })
    }

    /// Up to `limit` workloads of each framework. `query` is percent-encoded.
    pub async fn list(&self, query: &str, limit: usize) -> Listed {
        self.list_in(&self.trusted.frameworks, query, limit).await
    }

    async fn list_in(&self, frameworks: &[Framework], query: &str, limit: usize) -> Listed {
        let replies = all(frameworks.iter().map(|framework| self.read(framework, query, limit))).await;
        let mut listed = Listed::default();
        for (framework, reply) in frameworks.iter().zip(replies) {
            match reply {
                Ok(Some(page)) => {
                    listed.described.push(framework.id.clone());
                    listed.omitted += page.total.saturating_sub(page.rows.len());
                    listed.workloads.extend(page.rows.into_iter().map(|view| Workload::new(framework, view)));
                }
                Ok(None) => listed.unsupported.push(framework.name.clone()),
                Err(failure) => listed.failures.push((framework.name.clone(), failure.why)),
            }
        }
        listed
    }

    async fn read(&self, framework: &Framework, query: &str, limit: usize) -> Result<Option<Page>, Failure> {
        let mut rows = Vec::new();
        loop {
            let query = page_query(query, rows.len(), limit);
            let response = match self.prefetched.pages.get(&framework.id) {
                Some(page) if self.prefetched.query == query => Response::text(page.clone()),
                _ => framework.get(self.cluster, &format!("{ROUTE}?{query}")).await?,
            };
            let Some(page) = Page::of(&response)? else { return Ok(None) };
            let is_last = page.rows.len() < PAGE_SIZE;
            rows.extend(page.rows);
            if is_last || rows.len() >= limit {
                return Ok(Some(Page { rows, total: page.total }));
            }
        }
    }
}
