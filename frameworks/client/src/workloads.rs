//! Reads the workloads of all frameworks, for the commands that take any of them.

mod change;
mod names;
mod tasks;

use libprocess::http::Response;
use mesos_framework::workloads::WorkloadView;
use serde::{Deserialize, Serialize};

pub use self::{
    change::ChangeRequest,
    names::{Target, suggest},
};
use crate::{
    failure::Failure,
    remote::{Remote, all},
    rest::{Framework, Trusted, json_of},
    table::printable,
};

pub const ROUTE: &str = "/framework/list";
const PAGE_SIZE: usize = 500;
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

/// A part of one framework's workloads.
#[derive(Default, Deserialize)]
pub struct Page {
    pub rows: Vec<WorkloadView>,
    total: usize,
}

impl Page {
    /// Returns `None` for a framework that does not describe its workloads, as before release 0.4.0.
    pub fn of(response: &Response) -> Result<Option<Page>, Failure> {
        match response.status {
            404 => Ok(None),
            403 => Ok(Some(Page::default())),
            _ => mesos_driver::internal::exact_from_value(&json_of(response)?)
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

/// The frameworks to ask.
pub struct Workloads<'a> {
    cluster: &'a Remote,
    pub trusted: Trusted,
    /// The id of the only framework that is meant.
    only: Option<String>,
    /// A name is refused while a framework that could also have it does not answer.
    pub needs_all_replies: bool,
}

impl<'a> Workloads<'a> {
    /// `framework` is the value of `--framework`.
    pub async fn open(cluster: &'a Remote, framework: Option<&str>) -> Result<Workloads<'a>, Failure> {
        let mut trusted = Trusted::read(cluster).await?;
        // Others, such as `mesos run`, have no API.
        trusted.frameworks.retain(|one| one.kind.is_some());
        let mut only = None;
        if let Some(word) = framework {
            let id = cluster.framework_id(word).await?;
            trusted.frameworks.retain(|one| one.is_called(&id));
            trusted.disconnected.retain(|name| name == word);
            only = Some(id);
        }
        // A scheduler that has registered twice has one list.
        trusted.frameworks.sort_by_key(|one| (one.name.clone(), one.address));
        trusted.frameworks.dedup_by_key(|one| one.address);
        Ok(Workloads { cluster, trusted, only, needs_all_replies: false })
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
            let path = format!("{ROUTE}?offset={}&limit={}&{query}", rows.len(), limit.min(PAGE_SIZE));
            let Some(page) = Page::of(&framework.get(self.cluster, &path).await?)? else { return Ok(None) };
            let is_last = page.rows.len() < PAGE_SIZE;
            rows.extend(page.rows);
            if is_last || rows.len() >= limit {
                return Ok(Some(Page { rows, total: page.total }));
            }
        }
    }
}
