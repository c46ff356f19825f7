//! `GET /containerLogs/NAMESPACE/POD/CONTAINER`: the `stdout` and then the `stderr` of one run of a container.

use std::{net::SocketAddr, time::Duration};

use libprocess::{Node, http::Request};
use mesos_framework::{Handle, prelude::*, sandbox};

use crate::Kubernetes;

const PIECE_BYTES: u64 = 64 << 10;
const FOLLOW_INTERVAL: Duration = millis(500);

#[derive(Clone)]
struct Query {
    /// The start of the pod's key.
    prefix: String,
    container: String,
    wants_previous: bool,
}

#[derive(PartialEq)]
struct Source {
    agent: SocketAddr,
    directory: String,
    has_ended: bool,
}

impl Query {
    fn find(&self, bridge: &Kubernetes, step: &Step) -> Result<Source, ApiError> {
        let name = &self.container;
        let framework = match step.framework_id() {
            Some(framework) if bridge.has_listed => framework,
            _ => return Err(ApiError::new(503, "the bridge is starting; retry shortly")),
        };
        let waiting = || ApiError::bad_request(format!("container {name} has not started; see `kubectl describe pod`"));
        let pod = bridge.pods.range(self.prefix.clone()..).next().filter(|(key, _)| key.starts_with(&self.prefix));
        let record = pod.and_then(|(key, _)| bridge.records.get(key)).ok_or_else(waiting)?;
        let container = record.containers.iter().find(|container| container.name == *name).ok_or_else(waiting)?;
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
        })
    }

    async fn ask(&self, bridge: &Handle<Kubernetes>) -> Result<Source, ApiError> {
        let query = self.clone();
        let found = bridge.apply(move |bridge, step| query.find(bridge, step)).await;
        found.map_err(|_| ApiError::new(503, "the bridge has stepped down; retry shortly"))?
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
    remaining_bytes: u64,
}

impl<'a> Log<'a> {
    pub(super) async fn open(
        request: &Request,
        node: &'a Node,
        bridge: &'a Handle<Kubernetes>,
    ) -> Result<Log<'a>, ApiError> {
        let path = Vec::from_iter(request.path.split('/'));
        let ("GET", ["", "containerLogs", namespace, pod, container]) = (request.method.as_str(), &path[..]) else {
            return Err(ApiError::bad_request(
                "Mesos supports only `kubectl logs`; to run a command in a pod, use `mesos exec`",
            ));
        };
        for name in request.query.keys() {
            if !["follow", "previous", "tailLines", "limitBytes"].contains(&name.as_str()) {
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
        let query = Query {
            prefix: format!("{namespace}/{pod}/"),
            container: (*container).to_owned(),
            wants_previous: is_set("previous"),
        };
        let source = query.ask(bridge).await?;
        let follows = is_set("follow") && !source.has_ended;

        let mut log = Log { node, bridge, query, source, files: Vec::new(), follows, remaining_bytes };
        for name in ["stdout", "stderr"] {
            let path = format!("{}/{name}", log.source.directory);
            let size = sandbox::size(node, log.source.agent, &path).await?;
            let offset = match tail_lines {
                Some(lines) => {
                    let file = sandbox::File { node, agent: log.source.agent, path: &path };
                    // The file may have grown since its size was read.
                    file.start_of_last_lines(lines).await.map_err(|why| ApiError::new(502, why))?.min(size)
                }
                None => 0,
            };
            log.files.push(File { path, offset, size });
        }
        Ok(log)
    }

    /// The next piece, which is not empty.
    pub(super) async fn read(&mut self) -> Result<Option<Vec<u8>>, ApiError> {
        while self.remaining_bytes > 0 {
            for file in &mut self.files {
                let length = file.size.saturating_sub(file.offset).min(PIECE_BYTES).min(self.remaining_bytes);
                if length == 0 {
                    continue;
                }
                let piece = sandbox::read(self.node, self.source.agent, &file.path, file.offset, length).await?;
                if !piece.is_empty() {
                    file.offset += piece.len() as u64;
                    self.remaining_bytes = self.remaining_bytes.saturating_sub(piece.len() as u64);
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
                    // The file has been rotated.
                    file.offset = 0;
                }
            }
        }
        Ok(None)
    }
}
