//! A web crawler with its own executor. `POST /pages "http://host/"` crawls a site, and `GET /pages` shows each page's links.
//!
//! The program is both the scheduler and the executor, so it must have the same path on every agent.

use std::{collections::BTreeSet, process::ExitCode, time::Duration};

use libprocess::{http, prelude::*};
use mesos_executors::driver::{Driver, Event};
use mesos_framework::{Handle, Host, Origin, prelude::*, tasks::result_of};
use mesos_protocol::{executor::ExecutorInfo, ids::ExecutorId};
use reqwest::Url;

/// The least time between two requests of all executors together.
const PAUSE: Duration = millis(100);
const MAX_PAGES: usize = 10_000;

/// A task's result: the page's links within its site, or why it could not be read.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.found", version = 1)]
struct Found(Result<BTreeSet<String>, String>);

/// An executor asks the scheduler how long to wait before its next request.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.take_turn", version = 1)]
struct TakeTurn(Reply<Duration>);

struct Crawler {
    /// By URL. `None` until the page's task has ended.
    pages: Table<Option<Found>>,
    next_turn: Duration,
    turns: u64,
}

impl Framework for Crawler {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("crawler", "Crawls web sites", 7101).routes(&[("/pages", "The pages.")]);

    fn load(_config: &(), stored: &Snapshot, step: &mut Step) -> Result<Crawler, LoadError> {
        let pages = Table::<Option<Found>>::load(stored, "page/")?;
        for (url, found) in pages.rows() {
            if found.is_none() && step.tasks_of(url).next().is_none() {
                step.want(url, one_page());
            }
        }
        Ok(Crawler { pages, next_turn: Duration::ZERO, turns: 0 })
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        Handle::serve(ctx, Crawler::on_turn);
        Ok(())
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        match (call.method, call.path) {
            ("GET", ["pages"]) => {}
            ("POST", ["pages"]) => self.add(&call.json::<String>()?, step)?,
            _ => return Err(call.no_route()),
        }
        Ok(Response::json(&serde_json::json!({ "pages": self.pages.rows(), "turns": self.turns })))
    }

    fn on_placed(&mut self, placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        Some(TaskDraft::by(executor()).data(placement.owner.clone().into_bytes()))
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let found = match result_of::<Found>(status) {
            _ if matches!(outcome, Outcome::NeverStarted | Outcome::Lost) => return step.want(&task.owner, one_page()),
            _ if !outcome.is_final() => return,
            Ok(Some(found)) => found,
            Ok(None) => Found(Err(status.message.clone().unwrap_or_default())),
            Err(why) => Found(Err(why)),
        };
        for link in found.0.iter().flatten() {
            if let Err(error) = self.add(link, step) {
                tracing::warn!(link, ?error, "skipping a page");
            }
        }
        self.pages.update(&task.owner, step, |page| *page = Some(found));
    }
}

impl Crawler {
    fn add(&mut self, url: &str, step: &mut Step) -> Result<(), ApiError> {
        if self.pages.get(url).is_some() {
            return Ok(());
        }
        if self.pages.rows().len() >= MAX_PAGES {
            return Err(ApiError::new(409, format!("the crawler keeps at most {MAX_PAGES} pages")));
        }
        self.pages.insert(url, None, step)?;
        step.want(url, one_page());
        Ok(())
    }

    fn on_turn(&mut self, _origin: &Origin, TakeTurn(reply): TakeTurn, step: &mut Step) {
        self.turns += 1;
        self.next_turn = step.now().max(self.next_turn + PAUSE);
        reply.send(self.next_turn - step.now());
    }
}

fn one_page() -> Demand {
    Demand::new(Needs::new(0.5, 32.0, 0.0)).executor(&executor())
}

fn executor() -> ExecutorInfo {
    let program = std::env::current_exe().expect("the program has a path");
    ExecutorInfo {
        command: Some(CommandInfo::shell(r#"exec "$CRAWLER" executor"#).env("CRAWLER", program.to_string_lossy())),
        resources: "cpus:0.1;mem:64".parse().expect("the resources are valid"),
        ..ExecutorInfo::new(ExecutorId::new("fetcher").expect("the id is valid"))
    }
}

#[derive(Clone)]
struct Fetcher {
    driver: Driver,
    client: http::Client,
}

impl Actor for Fetcher {
    type Args = Driver;
    type Message = Event;

    async fn start(driver: Driver, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Fetcher { driver, client: http::Client::start()? })
    }

    async fn handle(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Launch(task) => {
                let (fetcher, node) = (self.clone(), ctx.node());
                ctx.node().spawn_future(async move {
                    let url = String::from_utf8_lossy(task.data.as_deref().unwrap_or_default());
                    let found = Found(fetcher.links(&url, &node).await.map_err(|why| why.to_string()));
                    let _ = fetcher.driver.finish_with(&task.task_id, &found).await; // fails only while the executor exits
                });
            }
            Event::Shutdown => ctx.exit(Exit::Normal),
            _ => {} // every task ends within its timeout, so a kill needs nothing
        }
        Ok(())
    }
}

impl Fetcher {
    async fn links(&self, url: &str, node: &Node) -> Result<BTreeSet<String>, Exit> {
        let turn = self.driver.scheduler("crawler").await?.ask(TakeTurn, secs(1)).await;
        node.sleep(turn.unwrap_or(PAUSE)).await; // without a scheduler, the running tasks go on
        let url = Url::parse(url)?;
        let request = http::Request::get(&format!("{}?{}", url.path(), url.query().unwrap_or_default()));
        let page = self.client.send(&url.origin().ascii_serialization(), request, secs(60)).await.map_err(Exit::failed)?;
        if !page.is_success() {
            return Err(Exit::failed(format!("HTTP status {}", page.status)));
        }
        let html = String::from_utf8_lossy(&page.body);
        let pattern = regex::Regex::new(r##"href="([^"#]+)"##)?;
        let links = pattern.captures_iter(&html).filter_map(|link| url.join(&link[1]).ok());
        Ok(links.filter(|link| link.origin() == url.origin()).map(String::from).collect())
    }
}

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        Some("executor") => mesos_executors::driver::main::<Fetcher>(),
        _ => mesos_framework::main::<Crawler>(),
    }
}
