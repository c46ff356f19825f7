//! A web crawler. `POST /pages "http://host/"` crawls a site, and `GET /pages` shows each page's links.
//!
//! Each page is fetched by a typed task, which first asks the scheduler for its turn.

use std::{collections::BTreeSet, process::ExitCode, time::Duration};

use libprocess::{http, prelude::*};
use mesos_framework::{Handle, Host, Origin, prelude::*};
use reqwest::Url;

/// The least time between two requests of all tasks together.
const PAUSE: Duration = millis(100);
const MAX_PAGES: usize = 10_000;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.page", version = 1)]
struct Page {
    url: String,
}

/// A page's links within its site.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.links", version = 1)]
struct Links(BTreeSet<String>);

/// A task asks the scheduler how long to wait before its request.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.take_turn", version = 1)]
struct TakeTurn(Reply<Duration>);

struct Fetcher;

impl TypedTask for Fetcher {
    const NAME: &str = "fetcher";
    type Input = Page;
    type Output = Links;
    type Progress = Never;

    fn demand(_page: &Page) -> Demand {
        Demand::new(Needs::new(0.5, 32.0, 0.0))
    }
}

impl Actor for Fetcher {
    type Args = Assignment<Self>;
    type Message = Never;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let turn = task.scheduler().await?.ask(TakeTurn, secs(1)).await;
        ctx.node().sleep(turn.unwrap_or(PAUSE)).await; // without a scheduler, the running tasks go on
        let links = links_of(&Url::parse(&task.input().url)?).await?;
        task.finish(&links, ctx)?;
        Ok(Fetcher)
    }

    async fn handle(&mut self, message: Never, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {}
    }
}

async fn links_of(url: &Url) -> Result<Links, Exit> {
    let request = http::Request::get(&format!("{}?{}", url.path(), url.query().unwrap_or_default()));
    let page = http::Client::start()?.request(&url.origin().ascii_serialization(), request, secs(60)).await?;
    if !page.is_success() {
        return Err(Exit::failed(format!("HTTP status {}", page.status)));
    }
    let html = String::from_utf8_lossy(&page.body);
    let pattern = regex::Regex::new(r##"href="([^"#]+)"##)?;
    let links = pattern.captures_iter(&html).filter_map(|link| url.join(&link[1]).ok());
    Ok(Links(links.filter(|link| link.origin() == url.origin()).map(String::from).collect()))
}

struct Crawler {
    /// By URL: the links, or why there are none. `None` until the page's task has ended.
    pages: Table<Option<Result<Links, String>>>,
    next_turn: Duration,
    turns: u64,
}

impl Framework for Crawler {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("crawler", "Crawls web sites", 7101).routes(&[("/pages", "The pages.")]);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Crawler, LoadError> {
        Ok(Crawler { pages: Table::load(stored, "page/")?, next_turn: Duration::ZERO, turns: 0 })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Fetcher>(Crawler::on_links)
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
        let spawned = step.spawn_task::<Fetcher>(url, &Page { url: url.to_owned() });
        if spawned.is_err() {
            self.pages.remove(url, step);
        }
        spawned
    }

    fn on_links(&mut self, url: &str, result: Result<Links, TaskError>, step: &mut Step) {
        for link in result.iter().flat_map(|Links(links)| links) {
            if let Err(error) = self.add(link, step) {
                tracing::warn!(link, %error, "skipping a page");
            }
            // A page may have more links than one commit holds. Adding one again does no harm.
            step.end_transaction();
        }
        let result = result.map_err(|error| error.to_string());
        if let Err(refusal) = self.pages.update(step, url, |page| *page = Some(result))
            && let Err(error) = self.pages.update(step, url, |page| *page = Some(Err(refusal.to_string())))
        {
            tracing::error!(url, %error, "cannot store the end of a page's task");
        }
    }

    fn on_turn(&mut self, _origin: &Origin, TakeTurn(reply): TakeTurn, step: &mut Step) {
        self.turns += 1;
        self.next_turn = step.now().max(self.next_turn + PAUSE);
        reply.send(self.next_turn - step.now());
    }
}

fn main() -> ExitCode {
    mesos_framework::main::<Crawler>()
}
