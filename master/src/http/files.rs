//! `/files/*`, LIST_FILES and READ_FILE. A master's only file is its log, at the virtual path `/master/log`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use libprocess::http::{self, Access, Request, Response};
use libprocess::prelude::*;
use mesos_http::acl::{Action, Approver};
use mesos_http::files::{READ_MAX, browse, number, text_page};
use mesos_v1::master::{call, response};

const DIRECTORY: &str = "/master";
const LOG: &str = "/master/log";

/// The actor `files`, which runs on every master and serves one request at a time.
pub(crate) struct Files;

impl Actor for Files {
    type Args = ();
    type Message = (Request, Reply<Response>);

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let help = "the master's log: /files/read, /files/download (?path=/master/log), /files/browse, /files/debug";
        ctx.route("/files", Access::Read, help, |request, reply| (request, reply));
        Ok(Files)
    }

    async fn handle(&mut self, (request, reply): Self::Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (Ok(response) | Err(response)) = serve(&ctx.node(), &request).await;
        reply.send(mesos_http::legacy::jsonp(&request, response));
        Ok(())
    }
}

async fn serve(node: &Node, request: &Request) -> Result<Response, Response> {
    let path = request.query.get("path").cloned();
    match request.rest.as_str() {
        "/browse" => Ok(browse(list(node, request, call::ListFiles { path }).await?.file_infos)),
        "/debug" => Ok(Response::json(&BTreeMap::from_iter(log(node).map(|log| (LOG, log))))),
        "/read" => {
            let (offset, length) = (number(request, "offset")?, capped(number(request, "length")?));
            let log = &resolve(node, request, path, LOG)?;
            let read = |offset, length| read_at(node, log.clone(), offset, length);
            Ok(Response::json(&text_page(read, offset, length).await?))
        }
        "/download" => {
            let log = http::Files::new(resolve(node, request, path, LOG)?);
            let mut response = log.serve(node, &Request { rest: String::new(), ..request.clone() }).await;
            response.headers.insert("content-disposition".into(), "attachment; filename=log".into());
            Ok(response)
        }
        _ => Err(super::redirect::unserved(request)),
    }
}

pub(super) async fn list(node: &Node, request: &Request, call: call::ListFiles) -> Result<response::ListFiles, Response> {
    let log = resolve(node, request, call.path, DIRECTORY)?;
    let file = node.offload(move || log.metadata()).await.flatten().map_err(unreadable)?;
    let info = mesos_v1::FileInfo {
        path: Some(LOG.to_owned()),
        nlink: file.nlink().try_into().ok(),
        size: Some(file.len()),
        mtime: Some((&secs(file.mtime().try_into().unwrap_or(0))).into()),
        mode: Some(file.mode()),
        uid: Some(file.uid().to_string()),
        gid: Some(file.gid().to_string()),
    };
    Ok(response::ListFiles { file_infos: vec![info] })
}

pub(super) async fn read(node: &Node, request: &Request, call: call::ReadFile) -> Result<response::ReadFile, Response> {
    let log = resolve(node, request, call.path, LOG)?;
    let (_, data) = read_at(node, log.clone(), call.offset, capped(call.length)).await?;
    let (size, _) = read_at(node, log, None, 0).await?;
    Ok(response::ReadFile { size: Some(size), data: Some(data) })
}

fn log(node: &Node) -> Option<PathBuf> {
    node.flags().get("log_dir").map(|directory| Path::new(directory).join("mesos-master.INFO"))
}

/// The log file, if the caller may read it and `path` is the `expected` virtual path.
fn resolve(node: &Node, request: &Request, path: Option<String>, expected: &str) -> Result<PathBuf, Response> {
    mesos_http::daemon::require_full_access(request, "read the master's log")?;
    Approver::of(node, request).check_all(Action::AccessMesosLogs)?;
    match path.as_deref().unwrap_or_default().trim_end_matches('/') {
        path if path == expected => log(node).ok_or_else(|| Response::error(404, "no log file; set --log_dir")),
        "" | DIRECTORY | LOG => Err(Response::error(400, &format!("expected the path {expected}"))),
        path => Err(Response::error(404, &format!("no file at {path}; a master serves only {LOG}"))),
    }
}

fn capped(length: Option<u64>) -> usize {
    length.map_or(READ_MAX, |length| length.min(READ_MAX as u64) as usize)
}

/// Returns the data and its offset, which is the file's size if `offset` is absent or past the end.
async fn read_at(node: &Node, path: PathBuf, offset: Option<u64>, length: usize) -> Result<(u64, Vec<u8>), Response> {
    let read = move || {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        let offset = offset.unwrap_or(size).min(size);
        let mut data = vec![0; length.min(capped(Some(size - offset)))];
        file.read_exact_at(&mut data, offset).map(|()| (offset, data))
    };
    node.offload(read).await.flatten().map_err(unreadable)
}

fn unreadable(error: io::Error) -> Response {
    Response::error(
        if error.kind() == io::ErrorKind::NotFound { 404 } else { 500 },
        &format!("cannot read the log: {error}"),
    )
}
