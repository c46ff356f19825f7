//! `/files/*`, LIST_FILES and READ_FILE: the sandboxes and the agent's log.

use std::{
    collections::BTreeMap,
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::TryFutureExt;
use libprocess::{
    Role,
    http::{Reader, Request, Response, pipe},
    os::blocking,
};
use mesos_containerizer::{Chunk, FileError, READ_MAX, SandboxPath};
use mesos_http::acl::Action;
use mesos_http::files::{browse, number, text_page};
use mesos_protocol::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};
use mesos_v1::{
    FileInfo, TimeInfo,
    agent::{call, response},
};

use super::{Api, Served, sandbox_access};
use crate::snapshot::Query;

/// The virtual path of the agent's log.
const LOG: &str = "/slave/log";

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A file that the caller may read.
#[derive(Clone)]
enum Source {
    Sandbox(SandboxPath),
    Log(PathBuf),
}

/// Parses `[/slaves/A]/frameworks/F/executors/E/runs/R/rest`, optionally below the work directory. R may be `latest`.
fn parse(path: &str, work_dir: &Path, agent_id: Option<AgentId>) -> Option<SandboxPath> {
    let path = work_dir.to_str().and_then(|work_dir| path.strip_prefix(work_dir)).unwrap_or(path).trim_start_matches('/');
    let (agent_id, path) = match path.strip_prefix("slaves/").and_then(|below| below.split_once('/')) {
        Some((agent_id, below)) => (AgentId::new(agent_id).ok()?, below),
        None => (agent_id?, path),
    };
    let mut parts = path.splitn(7, '/');
    let mut labelled = |label: &str| (parts.next()? == label).then(|| parts.next()).flatten();
    let framework_id = FrameworkId::new(labelled("frameworks")?).ok()?;
    let executor_id = ExecutorId::new(labelled("executors")?).ok()?;
    let run = labelled("runs")?;
    let container_id = if run == "latest" { None } else { Some(ContainerId::new(run).ok()?) };
    let rest = parts.next().unwrap_or_default().trim_matches('/').to_owned();
    Some(SandboxPath { work_dir: work_dir.to_owned(), agent_id, framework_id, executor_id, container_id, rest })
}

fn capped(length: Option<u64>) -> usize {
    length.map_or(READ_MAX, |length| length.min(READ_MAX as u64) as usize)
}

pub(super) fn refusal(error: FileError) -> Response {
    Response::error(error.status(), &error.to_string())
}

/// The content type keeps browsers from rendering a task's HTML.
pub(super) fn attachment(name: &str, size: u64, reader: Reader) -> Response {
    let mut response = Response::stream("application/octet-stream", reader);
    response.headers.insert("content-disposition".into(), format!("attachment; filename={name}"));
    response.headers.insert("content-length".into(), size.to_string());
    response.headers.insert("x-content-type-options".into(), "nosniff".into());
    response
}

impl Api {
    async fn resolve(&self, path: Option<&String>, request: &Request) -> Result<Source, Response> {
        let missing = || Response::error(400, "missing path, such as /frameworks/F/executors/E/runs/latest/stdout");
        let path = path.filter(|path| !path.is_empty()).ok_or_else(missing)?;
        if path == LOG && request.role != Some(Role::Framework) {
            mesos_http::daemon::require_full_access(request, "read the agent's log")?;
            self.approver(request).check_all(Action::AccessMesosLogs)?;
            return self.log().await.map(Source::Log).ok_or_else(|| Response::error(404, "no log file; set --log_dir"));
        }
        let sandbox = parse(path, &self.work_dir, self.query(Query::Id).await?);
        let mut sandbox =
            sandbox.ok_or_else(|| Response::error(404, &format!("{path} is not in a sandbox of this agent")))?;
        // This comes before the checks, so that they apply to the sandbox that is read.
        let names_agent = parse(path, &self.work_dir, None).is_some();
        if !names_agent {
            sandbox = self.host.sandboxes.under_any_agent_id(sandbox).await.map_err(refusal)?;
        }
        if let Err(refusal) = self.check_owner(request, &sandbox.framework_id, path).await {
            // The agent forgets a framework without tasks, at the latest when it restarts. The principal is also on disk.
            let recorded = self.host.sandboxes.principal(sandbox.clone()).await;
            if recorded.is_none() || recorded.as_deref() != request.peer_principal() {
                return Err(refusal);
            }
        }
        let sandbox = self.authorize_sandbox(request, sandbox).await?;
        sandbox_access::authorize(request.restricted_user(), sandbox).await.map(Source::Sandbox)
    }

    /// An enrolled framework may read only what belongs to the frameworks of its principal.
    pub(super) async fn check_owner(&self, request: &Request, owner: &FrameworkId, what: &str) -> Result<(), Response> {
        let Some(principal) = request.peer_principal().filter(|_| request.role == Some(Role::Framework)) else {
            return Ok(());
        };
        if self.query(|reply| Query::Principal(owner.clone(), reply)).await?.as_deref() == Some(principal) {
            return Ok(());
        }
        Err(Response::error(403, &format!("{what} does not belong to a framework of the principal {principal}")))
    }

    /// The log is named after the program, which has two names.
    async fn log(&self) -> Option<PathBuf> {
        let directory = PathBuf::from(self.node.flags().remove("log_dir")?);
        let modified = |path: PathBuf| Some((path.metadata().ok()?.modified().ok()?, path));
        let paths = ["mesos-agent.INFO", "mesos-slave.INFO"].map(|name| directory.join(name));
        let (_, newest) = blocking::run(move || Ok(paths.into_iter().filter_map(modified).max())).await.ok()??;
        Some(newest)
    }

    async fn chunk(&self, source: &Source, offset: Option<u64>, length: usize) -> Result<Chunk, FileError> {
        let path = match source.clone() {
            Source::Sandbox(path) => return self.host.sandboxes.read(path, offset, length).await,
            Source::Log(path) => path,
        };
        let read = blocking::run(move || {
            let file = File::open(path)?;
            let size = file.metadata()?.len();
            let offset = offset.unwrap_or(size).min(size);
            let mut data = vec![0; length.min(capped(Some(size - offset)))];
            file.read_exact_at(&mut data, offset)?;
            Ok(Chunk { data, offset })
        });
        read.await.map_err(|error| FileError::Failed(format!("cannot read the log: {error}")))
    }

    async fn size(&self, source: &Source) -> Result<u64, Response> {
        Ok(self.chunk(source, None, 0).await.map_err(refusal)?.offset)
    }

    pub(super) async fn read(&self, request: &Request) -> Result<Response, Response> {
        let (offset, length) = (number(request, "offset")?, capped(number(request, "length")?));
        let source = self.resolve(request.query.get("path"), request).await?;
        if request.query.get("format").is_none_or(|format| format != "raw") {
            let read = |offset, length| self.chunk(&source, offset, length).map_ok(|chunk| (chunk.offset, chunk.data));
            let page = text_page(read, offset, length).await;
            return Ok(Response::json(&page.map_err(refusal)?));
        }
        let Chunk { data, offset } = self.chunk(&source, offset, length).await.map_err(refusal)?;
        let mut response = Response::bytes("application/octet-stream", data);
        response.headers.insert("x-offset".into(), offset.to_string());
        Ok(response)
    }

    pub(super) async fn read_file(&self, call: call::ReadFile, request: &Request) -> Result<response::ReadFile, Response> {
        let source = self.resolve(call.path.as_ref(), request).await?;
        let Chunk { data, offset } = self.chunk(&source, call.offset, capped(call.length)).await.map_err(refusal)?;
        // The response has no offset, so the caller would take later bytes for those that it asked for.
        if call.offset.is_some_and(|wanted| wanted < offset) {
            return Err(Response::error(400, &format!("a rotation has dropped these bytes; read from the offset {offset}")));
        }
        Ok(response::ReadFile { size: Some(self.size(&source).await?), data: Some(data) })
    }

    /// Sends the bytes that the file has now.
    pub(super) async fn download(self: &Arc<Self>, request: &Request) -> Result<Served, Response> {
        let path = request.query.get("path");
        let source = self.resolve(path, request).await?;
        let start = self.chunk(&source, Some(0), 0).await.map_err(refusal)?.offset;
        let size = self.size(&source).await?;
        let name = path.and_then(|path| path.trim_end_matches('/').rsplit('/').next()).unwrap_or_default();
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.+".contains(c), "_");
        let (writer, reader) = pipe();
        let response = attachment(&name, size.saturating_sub(start), reader);
        let api = self.clone();
        let body = async move {
            let mut offset = start;
            while offset < size {
                let chunk = api.chunk(&source, Some(offset), capped(Some(size - offset))).await.unwrap_or_default();
                let is_gone = chunk.data.is_empty() || chunk.offset != offset;
                offset += chunk.data.len() as u64;
                if is_gone || writer.write(chunk.data).await.is_err() {
                    return writer.fail("the file was truncated or removed during the download");
                }
            }
            writer.close();
        };
        Ok(Served(response, Some(Box::pin(body))))
    }

    /// Each entry's path starts with the directory as the caller spelled it.
    pub(super) async fn list_files(&self, path: Option<&String>, request: &Request) -> Result<Vec<FileInfo>, Response> {
        let Source::Sandbox(directory) = self.resolve(path, request).await? else {
            return Err(refusal(FileError::NotAFolder(LOG.into())));
        };
        let entries = self.host.sandboxes.browse(directory).await.map_err(refusal)?;
        let (mut owners, mut files) = (BTreeMap::new(), Vec::new());
        let directory = path.map_or("", |path| path.trim_end_matches('/'));
        for entry in entries {
            let (user, group): (Option<String>, Option<String>) = match owners.get(&(entry.uid, entry.gid)).cloned() {
                Some(known) => known,
                None => self.host.system.owner_names(entry.uid, entry.gid).await,
            };
            owners.insert((entry.uid, entry.gid), (user.clone(), group.clone()));
            files.push(FileInfo {
                path: Some(format!("{directory}/{}", entry.path.rsplit('/').next().unwrap_or_default())),
                nlink: Some(entry.nlink.try_into().unwrap_or(i32::MAX)),
                size: Some(entry.size),
                mtime: Some(TimeInfo { nanoseconds: Some(entry.mtime.saturating_mul(NANOS_PER_SECOND)) }),
                mode: Some(entry.mode),
                uid: user.or_else(|| Some(entry.uid.to_string())),
                gid: group.or_else(|| Some(entry.gid.to_string())),
            });
        }
        Ok(files)
    }

    pub(super) async fn browse(&self, request: &Request) -> Result<Response, Response> {
        self.list_files(request.query.get("path"), request).await.map(browse)
    }

    pub(super) async fn paths(&self, request: &Request) -> Result<Response, Response> {
        let mut paths = BTreeMap::from_iter(self.log().await.map(|log| (LOG.to_owned(), log.display().to_string())));
        let snapshot = self.visible_state(request).await?;
        for executor in snapshot.completed_executors().chain(snapshot.executors()) {
            let real = &executor.directory;
            let short = format!("/frameworks/{}/executors/{}/runs/latest", executor.framework_id, executor.info.executor_id);
            let latest = Path::new(real).with_file_name("latest").display().to_string();
            paths.extend([real.clone(), latest, short].map(|path| (path, real.clone())));
        }
        Ok(Response::json(&paths))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sandbox_paths() {
        let parse = |path| parse(path, Path::new("/work"), AgentId::new("own").ok());
        let path = parse("/frameworks/c-0001/executors/web.1/runs/latest/logs/out").unwrap();
        assert_eq!(path.runs(), Path::new("/work/slaves/own/frameworks/c-0001/executors/web.1/runs"));
        assert_eq!((path.container_id, path.rest.as_str()), (None, "logs/out"));
        let path = parse("/work/slaves/c-S1/frameworks/f/executors/e/runs/r").unwrap();
        assert_eq!((path.agent_id.as_str(), path.container_id.unwrap().as_str(), path.rest.as_str()), ("c-S1", "r", ""));
        for wrong in
            ["", "/", "/etc/passwd", "/frameworks/f/executors/e", "/frameworks/../executors/e/runs/r/x", "/slaves/a"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
