//! `/files/archive`: a task's archived logs, under the rules of its sandbox.

use std::{collections::BTreeSet, io, sync::Arc};

use libprocess::{
    Role,
    http::{Request, Response, pipe},
};
use mesos_containerizer::log_spool::{STREAMS, stream_name, stream_path};
use mesos_download::objects::Store;
use mesos_http::{acl::Action, files::number};
use mesos_protocol::ids::{ExecutorId, TaskId};
use serde_json::json;

use super::{Api, Served, files::attachment};
use crate::archive::manifest::{
    COMPLETE, Manifest, SEVERAL_ROLES, container_directory, executor_directory, parse_part_name, task_directory,
};

/// Requests in progress. Each may hold an object in memory, and a thread of the blocking pool.
pub(super) const READERS_MAX: usize = 16;

/// How many of a task id's newest runs are considered.
const RUNS_MAX: usize = 100;

/// Objects of one container.
const OBJECTS_MAX: usize = 100_000;

/// One run of a task.
struct Run {
    manifest: Manifest,
    /// The names and sizes of its container's objects.
    objects: Vec<(String, u64)>,
}

impl Run {
    fn has(&self, marker: &str) -> bool {
        self.objects.iter().any(|(name, _)| name == marker)
    }

    /// The name, offset and size of each part of a stream, in order.
    fn parts(&self, stream: &str) -> impl Iterator<Item = (&str, u64, u64)> {
        let first = self.objects.partition_point(|(name, _)| name.as_str() < stream);
        let candidates = self.objects[first..].iter().take_while(move |(name, _)| name.starts_with(stream));
        candidates.filter_map(move |(name, size)| {
            let (_, offset) = parse_part_name(name).filter(|(own, _)| *own == stream)?;
            Some((name.as_str(), offset, *size))
        })
    }

    fn size(&self, stream: &str) -> u64 {
        self.parts(stream).map(|(.., size)| size).sum()
    }

    fn summary(&self) -> serde_json::Value {
        let mut streams = BTreeSet::from(STREAMS);
        streams.extend(self.objects.iter().filter_map(|(name, _)| Some(parse_part_name(name)?.0)));
        let mut files = json!({});
        for stream in streams {
            let Some(path) = stream_path(stream) else { continue };
            let end = self.parts(stream).last().map_or(0, |(_, offset, size)| offset.saturating_add(size));
            files[path] = json!({ "size": self.size(stream), "missing": end.saturating_sub(self.size(stream)) });
        }
        json!({ "manifest": self.manifest, "complete": self.has(COMPLETE), "files": files })
    }
}

fn store_failure(error: io::Error) -> Response {
    Response::error(502, &format!("cannot read the log archive: {error}"))
}

/// Where the manifests of the requested task or executor are, and its description.
fn manifest_directory(request: &Request) -> Result<(String, String), String> {
    match (request.query.get("task_id"), request.query.get("executor_id")) {
        (Some(id), None) => Ok((task_directory(&TaskId::new(id).map_err(|error| error.to_string())?), format!("task {id}"))),
        (None, Some(id)) => {
            Ok((executor_directory(&ExecutorId::new(id).map_err(|error| error.to_string())?), format!("executor {id}")))
        }
        _ => Err("set either task_id or executor_id".into()),
    }
}

fn is_selected(manifest: &Manifest, request: &Request) -> bool {
    let ids = [
        ("framework_id", manifest.framework_id.as_str()),
        ("agent_id", manifest.agent_id.as_str()),
        ("container_id", manifest.container_id.as_str()),
    ];
    ids.into_iter().all(|(name, id)| request.query.get(name).is_none_or(|wanted| wanted == id))
}

impl Api {
    pub(super) async fn archived(self: &Arc<Self>, request: &Request) -> Result<Served, Response> {
        let archive = self.archive.clone();
        let archive = archive.ok_or_else(|| Response::error(404, "this agent has no log archive; set --log_archive"))?;
        let (directory, subject) = manifest_directory(request).map_err(|why| Response::error(400, &why))?;
        let not_archived = || Response::error(400, "file must be stdout, stderr, or a path below .batch or .logs");
        let stream = request.query.get("file").map(|path| stream_name(path).ok_or_else(not_archived)).transpose()?;
        let offset = number(request, "offset")?.unwrap_or(0);
        let length = number(request, "length")?.unwrap_or(u64::MAX);
        let busy = |_| Response::error(503, &format!("{READERS_MAX} requests are reading the log archive; retry later"));
        let permit = self.archive_readers.clone().try_acquire_owned().map_err(busy)?;
        let run = self.find_run(&archive.store, &directory, &subject, request).await?;
        let Some(stream) = stream else { return Ok(Response::json(&run.summary()).into()) };

        let (writer, reader) = pipe();
        let end = offset.saturating_add(length).min(run.size(&stream));
        let response = attachment(&stream, end.saturating_sub(offset), reader);
        let body = async move {
            let _permit = permit;
            let directory = container_directory(&run.manifest.container_id);
            let mut position = 0;
            for (name, _, size) in run.parts(&stream) {
                let wanted = offset.saturating_sub(position) as usize..end.saturating_sub(position).min(size) as usize;
                position += size;
                if wanted.is_empty() {
                    continue;
                }
                let data = match archive.store.get(&directory, name).await {
                    Ok(data) if data.len() as u64 == size => data,
                    Ok(_) => return writer.fail(format!("{directory}/{name} changed during the download")),
                    Err(error) => return writer.fail(format!("cannot read the log archive: {error}")),
                };
                for piece in data[wanted].chunks(mesos_containerizer::READ_MAX) {
                    if writer.write(piece).await.is_err() {
                        return;
                    }
                }
            }
            writer.close();
        };
        Ok(Served(response, Some(Box::pin(body))))
    }

    /// The newest run that the request selects and its caller may read.
    async fn find_run(&self, store: &Store, directory: &str, subject: &str, request: &Request) -> Result<Run, Response> {
        let mut refusal = Response::error(404, &format!("the log archive has no {subject}"));
        let names = store.list(directory, RUNS_MAX).await.map_err(store_failure)?;
        for (name, _) in names.iter().filter(|(name, _)| name.ends_with(".json")) {
            let bytes = store.get(directory, name).await.map_err(store_failure)?;
            let manifest = Manifest::parse(&bytes).map_err(store_failure)?;
            if !is_selected(&manifest, request) {
                continue;
            }
            match self.open_run(store, manifest, request).await {
                Err(response) if response.status == 403 => refusal = response,
                opened => return opened,
            }
        }
        Err(refusal)
    }

    async fn open_run(&self, store: &Store, manifest: Manifest, request: &Request) -> Result<Run, Response> {
        self.authorize_run(&manifest, request)?;
        let objects = store.list(&container_directory(&manifest.container_id), OBJECTS_MAX + 1).await;
        let mut run = Run { manifest, objects: objects.map_err(store_failure)? };
        if run.objects.len() > OBJECTS_MAX {
            return Err(Response::error(500, &format!("the logs have over {OBJECTS_MAX} parts; read them from the store")));
        }
        if run.has(SEVERAL_ROLES) {
            run.manifest.role = None;
            self.authorize_run(&run.manifest, request)?;
        }
        Ok(run)
    }

    /// The checks of a sandbox in `files.rs`, on what the manifest remembers.
    fn authorize_run(&self, manifest: &Manifest, request: &Request) -> Result<(), Response> {
        if let Some(principal) = request.peer_principal().filter(|_| request.role == Some(Role::Framework))
            && manifest.principal.as_deref() != Some(principal)
        {
            return Err(Response::error(
                403,
                &format!("the task does not belong to a framework of the principal {principal}"),
            ));
        }
        let approver = self.approver(request);
        approver.check_in(Action::AccessSandboxes, manifest.role.as_ref(), &manifest.user)?;
        if manifest.is_batch {
            approver.check_batch_user(manifest.role.as_ref(), &manifest.user)?;
        }
        match request.restricted_user() {
            Some(user) if user.name().is_none() || user.name() != manifest.owner.as_deref() => {
                Err(user.refuse("read another user's logs"))
            }
            _ => Ok(()),
        }
    }
}
