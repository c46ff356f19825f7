//! `GET /containerLogs/NAMESPACE/POD/CONTAINER`: the `stdout` and then the `stderr` of one run of a container.
//! Options that need times read its `timed-log` instead.

use std::{net::SocketAddr, time::Duration};

use libprocess::{Node, http::Request};
use mesos_framework::{Handle, prelude::*, sandbox};

use super::{
    target::{Found, Name, stepped_down},
    times::TimeFilter,
};
use crate::{Kubernetes, client::timestamp};

const PIECE_BYTES: u64 = 64 << 10;
const FOLLOW_INTERVAL: Duration = millis(500);

#[derive(Clone)]
struct Query {
    name: Name,
    wants_previous: bool,
}

#[derive(PartialEq)]
struct Source {
    agent: SocketAddr,
    directory: String,
    has_ended: bool,
    has_times: bool,
}

impl Query {
    fn find(&self, bridge: &Kubernetes, step: &Step) -> Result<Source, ApiError> {
        let Found { framework, record, container, .. } = self.name.find(bridge, step)?;
        let name = &container.name;
        let waiting = || self.name.not_running();
        let mut run = container.report.current.as_ref().ok_or_else(waiting)?;
        // Between two runs, Kubernetes calls the last one the previous.
        let is_between_runs = run.end.is_some() && container.result.is_none();
        if self.wants_previous && !is_between_runs {
            let previous = container.report.previous.as_ref();
            run = previous.ok_or_else(|| ApiError::bad_request(format!("container {name} has not been restarted")))?;
        }
        if run.started_at.is_none() {
            return Err(waiting());
        }
        Ok(Source {
            agent: record.agent,
            directory: format!("{}/containers/{}", sandbox::directory(framework, &record.executor), run.container),
            has_ended: run.end.is_some(),
            has_times: container.report.is_pod,
        })
    }

    async fn ask(&self, bridge: &Handle<Kubernetes>) -> Result<Source, ApiError> {
        let query = self.clone();
        let found = bridge.apply(move |bridge, step| query.find(bridge, step)).await;
        found.map_err(stepped_down)?
    }
}

struct File {
    path: String,
    offset: u64,
    /// As last seen. Reading stops there, so that a busy `stdout` does not hold back `stderr`.
    size: u64,
}

pub(super) struct Log<'a> {
    node: &'a Node,
    bridge: &'a Handle<Kubernetes>,
    query: Query,
    source: Source,
    files: Vec<File>,
    follows: bool,
    filter: Option<TimeFilter>,
    remaining_bytes: u64,
}

impl<'a> Log<'a> {
    pub(super) async fn open(
        request: &Request,
        name: Name,
        node: &'a Node,
        bridge: &'a Handle<Kubernetes>,
    ) -> Result<Log<'a>, ApiError> {
        for name in request.query.keys() {
            if !["follow", "previous", "tailLines", "limitBytes", "timestamps", "sinceSeconds", "sinceTime"]
                .contains(&name.as_str())
            {
                return Err(ApiError::bad_request(format!("Mesos does not support the log option {name}; leave it out")));
            }
        }
        let is_set = |name: &str| request.query.get(name).is_some_and(|value| value == "true");
        let number = |name: &str| {
            let parsed = request.query.get(name).map(|text| text.parse::<u64>()).transpose();
            parsed.map_err(|_| ApiError::bad_request(format!("{name} must be a number")))
        };
        let tail_lines = number("tailLines")?;
        let remaining_bytes = number("limitBytes")?.unwrap_or(u64::MAX);
        let query = Query { name, wants_previous: is_set("previous") };
        let source = query.ask(bridge).await?;
        let follows = is_set("follow") && !source.has_ended;
        let since = match number("sinceSeconds")? {
            Some(seconds) => Some(timestamp(node.clock().since_epoch().saturating_sub(secs(seconds)))),
            None => request.query.get("sinceTime").cloned(),
        };
        let since = since
            .map(|text| text.parse())
            .transpose()
            .map_err(|_| ApiError::bad_request("sinceTime must be in RFC 3339"))?;
        let filter = (since.is_some() || is_set("timestamps")).then(|| TimeFilter::new(since, is_set("timestamps")));
        if filter.is_some() && !source.has_times {
            return Err(ApiError::bad_request(
                "an older release has started this pod, so its log has no times; create it again",
            ));
        }
        let names: &[&str] = if filter.is_some() { &["timed-log"] } else { &["stdout", "stderr"] };

        let mut log = Log { node, filter, bridge, query, source, files: Vec::new(), follows, remaining_bytes };
        for name in names {
            let path = format!("{}/{name}", log.source.directory);
            let size = sandbox::size(node, log.source.agent, &path).await?;
            let offset = match tail_lines {
                Some(lines) => {
                    let file = mesos_framework::sandbox::File { node, agent: log.source.agent, path: &path };
                    // The file may have grown since its size was read.
                    file.start_of_last_lines(lines).await.map_err(|why| ApiError::new(502, why.to_string()))?.min(size)
                }
                None => 0,
            };
            log.files.push(File { path, offset, size });
        }
        Ok(log)
    }

    /// The next piece, which is not empty.
    pub(super) async fn read(&mut self) -> Result<Option<Vec<u8>>, ApiError> {
        while self.remaining_bytes > 0
            && let Some(mut piece) = self.read_file().await?
        {
            if let Some(filter) = &mut self.filter {
                piece = filter.apply(&piece);
            }
            piece.truncate(self.remaining_bytes.try_into().unwrap_or(usize::MAX));
            self.remaining_bytes -= piece.len() as u64;
            if !piece.is_empty() {
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    async fn read_file(&mut self) -> Result<Option<Vec<u8>>, ApiError> {
        loop {
            for file in &mut self.files {
                let length = file.size.saturating_sub(file.offset).min(PIECE_BYTES);
                if length == 0 {
                    continue;
                }
                let remote = mesos_framework::sandbox::File { node: self.node, agent: self.source.agent, path: &file.path };
                let (start, piece) = remote.read(file.offset, length).await?;
                if !piece.is_empty() {
                    file.offset = start + piece.len() as u64;
                    return Ok(Some(piece));
                }
            }
            if !self.follows {
                break;
            }
            self.node.sleep(FOLLOW_INTERVAL).await;
            // The sizes are read afterwards, so that they include the last output of a run that has ended.
            self.follows = self.query.ask(self.bridge).await.is_ok_and(|source| source == self.source);
            for file in &mut self.files {
                file.size = sandbox::size(self.node, self.source.agent, &file.path).await?;
                if file.size < file.offset {
                    // The file has started over, as `timed-log` does at its size limit.
                    file.offset = 0;
                    if let Some(filter) = &mut self.filter {
                        filter.start_line();
                    }
                }
            }
        }
        Ok(None)
    }
}
