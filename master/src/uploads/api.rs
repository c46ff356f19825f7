//! `/master/uploads`. Every request may be repeated, and none returns a file's content.

use std::collections::BTreeSet;
use std::io;

use libprocess::Node;
use libprocess::http::{Access, Request, Response};
use libprocess::wire::address::escape;
use mesos_access::acl::Action;
use mesos_access::security::audit;
use mesos_access::shares::Capacity;
use mesos_access::{Approver, Denied};
use mesos_protocol::roles::Role;
use mesos_protocol::units::{display_bytes, display_duration};
use mesos_protocol::uploads::{Begun, CHUNK_BYTES, Content, FileId, Files, MAX_FILES, Received};
use serde_json::json;

use super::Store;
use super::catalogue::Edit;
use super::directory::MAX_ROLE_BYTES;
use super::replication::PeerError;
use crate::access::{body, log};
use crate::http::redirect;

/// For all roles together.
const MAX_STORED_FILES: usize = 10_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    List,
    Begin,
    Append,
    Commit,
}

pub(super) const ROUTES: &[(&str, Access, &str, Route)] = &[
    ("/master/uploads", Access::Read, "the uploaded files", Route::List),
    ("/master/uploads/begin", Access::Write, "POST {\"role\", \"files\"}: reserves space for uploads", Route::Begin),
    ("/master/uploads/append", Access::Write, "POST ?role=&file=&offset=: appends the body to an upload", Route::Append),
    ("/master/uploads/commit", Access::Write, "POST {\"role\", \"files\"}: replicates complete uploads", Route::Commit),
];

/// A valid request that its caller may make.
enum Call {
    List,
    Begin(Files),
    Append { file: FileId, offset: u64 },
    Commit(Files),
}

pub(super) async fn serve(store: &Store, route: Route, request: Request) -> Response {
    let served = match admit(&store.node, route, &request) {
        Ok(Call::List) => Ok(list(store, &request)),
        Ok(Call::Begin(files)) => begin(store, &files).await,
        Ok(Call::Append { file, offset }) => append(store, file, offset, request.body).await,
        Ok(Call::Commit(files)) => commit(store, files.ids(), &request).await,
        Err(refusal) => Err(refusal),
    };
    served.unwrap_or_else(|refusal| refusal)
}

/// The response of a master that has no store.
pub(super) fn refuse(node: &Node, route: Route, request: Request, why: &str) -> Response {
    match admit(node, route, &request) {
        Ok(Call::List) => Response::json(&json!({ "limit": 0, "uploads": [] })),
        Ok(_) => Response::error(409, why),
        Err(refusal) => refusal,
    }
}

/// A caller that may run tasks in a role may upload for it.
pub(super) fn authorize(approver: &Approver, role: &Role) -> Result<(), Denied> {
    approver.check(Action::RegisterFrameworks, role.as_str())
}

fn admit(node: &Node, route: Route, request: &Request) -> Result<Call, Response> {
    if !request.rest.is_empty() {
        return Err(redirect::unserved(request));
    }
    // A deployer uploads the files of the stacks that it deploys.
    let approver = Approver::of(node, request).while_deploying();
    match route {
        Route::List => mesos_http::require_method(request, &["GET"]).map(|()| Call::List),
        Route::Begin => admit_files(&approver, request).map(Call::Begin),
        Route::Commit => admit_files(&approver, request).map(Call::Commit),
        Route::Append => {
            mesos_http::require_method(request, &["POST"])?;
            let (file, offset) = parse_chunk(request).map_err(|why| Response::error(400, &why))?;
            authorize(&approver, &file.role)?;
            Ok(Call::Append { file, offset })
        }
    }
}

fn admit_files(approver: &Approver, request: &Request) -> Result<Files, Response> {
    let files: Files = body(request)?;
    authorize(approver, &files.role)?;
    if files.files.len() > MAX_FILES {
        return Err(Response::error(400, &format!("more than {MAX_FILES} files are uploaded; upload their directory")));
    }
    if escape(files.role.as_str()).to_string().len() > MAX_ROLE_BYTES {
        let why = format!("a role with uploads may have {MAX_ROLE_BYTES} bytes when percent-encoded; use a shorter one");
        return Err(Response::error(400, &why));
    }
    Ok(files)
}

fn parse_chunk(request: &Request) -> Result<(FileId, u64), String> {
    let parameter = |name: &str| request.query.get(name).ok_or_else(|| format!("the query needs the parameter {name}"));
    let role = Role::new(parameter("role")?).map_err(|error| error.to_string())?;
    let content: Content = parameter("file")?.parse()?;
    let offset: u64 = parameter("offset")?.parse().map_err(|_| "offset must be a number of bytes")?;
    if request.body.len() > CHUNK_BYTES || offset.saturating_add(request.body.len() as u64) > content.size() {
        return Err(format!("a chunk may have at most {CHUNK_BYTES} bytes, and must end within the file"));
    }
    Ok((FileId { role, content }, offset))
}

/// The files that count against the limits.
fn counted(store: &Store) -> BTreeSet<FileId> {
    let mut files = store.catalogue();
    files.extend(store.directory.reserved());
    files
}

fn list(store: &Store, request: &Request) -> Response {
    let approver = Approver::of(&store.node, request);
    let references = store.references();
    let visible = counted(store).into_iter().filter(|file| approver.allows(Action::ViewRoles, file.role.as_str()));
    let uploads = visible.map(|file| {
        json!({
            "role": file.role,
            "sha256": file.content.sha256(),
            "size": file.content.size(),
            "committed": store.is_in_catalogue(&file),
            "referenced": references.contains_key(&file),
            "needed_by": references.get(&file).cloned().unwrap_or_default(),
            "missing": store.is_in_catalogue(&file) && !store.directory.is_verified(&file),
        })
    });
    Response::json(&json!({ "limit": store.settings.limit, "uploads": Vec::from_iter(uploads) }))
}

async fn begin(store: &Store, files: &Files) -> Result<Response, Response> {
    log::check_members(&store.node, &store.replica, log::UPLOADS_FORMAT).await?;
    // Nothing is awaited between the check and the reservation, so concurrent requests cannot share the same space.
    check_limits(store, files).map_err(|why| Response::error(413, &why))?;
    store.directory.touch(&files.ids());
    let mut incomplete = Vec::new();
    for file in files.ids() {
        let offset = store.directory.length(&file).await.map_err(disk_failure)?;
        if offset < file.content.size() {
            incomplete.push(Received { file: file.content, offset });
        }
    }
    Ok(Response::json(&Begun { incomplete, retention_secs: store.settings.retention.as_secs() }))
}

/// A top-level role and the roles below it have one share.
fn check_limits(store: &Store, files: &Files) -> Result<(), String> {
    let team = files.role.top_level();
    let counted = counted(store);
    let new = Vec::from_iter(files.ids().into_iter().filter(|file| !counted.contains(file)));
    let check = |unit, limit, amount: fn(&FileId) -> usize| {
        let used = counted.iter().map(amount).sum();
        let held = counted.iter().filter(|file| file.role.top_level() == team).map(amount).sum();
        let capacity = Capacity { unit, limit, used, requested: new.iter().map(amount).sum() };
        capacity.check_share(format!("role {team}"), || vec![(None::<&str>, held)])
    };
    let limit = store.settings.limit;
    let retention = display_duration(store.settings.retention);
    let advice = format!("An upload is deleted {retention} after its last use, unless a stack refers to it");
    check("KB of uploads", (limit >> 10) as usize, |file| file.content.size().div_ceil(1 << 10) as usize)
        .map_err(|why| format!("{why}. {advice}. The masters' --upload_limit is {}", display_bytes(limit)))?;
    check("uploads", MAX_STORED_FILES, |_| 1).map_err(|why| format!("{why}. {advice}"))
}

async fn append(store: &Store, file: FileId, offset: u64, chunk: Vec<u8>) -> Result<Response, Response> {
    renew_reservation(store, &file)?;
    let offset = store.directory.append(&file, offset, chunk).await.map_err(disk_failure)?;
    Ok(Response::json(&Received { file: file.content, offset }))
}

async fn commit(store: &Store, mut files: Vec<FileId>, request: &Request) -> Result<Response, Response> {
    for file in &files {
        renew_reservation(store, file)?;
        if !store.directory.verify(file).await.map_err(disk_failure)? {
            let why = format!("the {file} is incomplete or does not match its checksum; send it again without changing it");
            return Err(Response::error(412, &why));
        }
    }
    match store.replicate(&files).await {
        Ok(()) => {}
        Err(PeerError::TimedOut) => return Ok(Response::error(202, "the other masters are still copying the upload")),
        Err(PeerError::Refused(why) | PeerError::Failed(why)) => {
            let why = format!("a majority of the masters must store the upload: {why}; check those masters and their disks");
            return Err(Response::error(503, &why));
        }
    }
    let _editing = store.editing.lock().await;
    store.directory.touch(&files);
    files.retain(|file| !store.is_in_catalogue(file));
    for file in &files {
        audit(request, "storing an upload", file);
    }
    if !files.is_empty() {
        log::commit(&store.node, &store.replica, log::Entry::Uploads(Edit::Add(files))).await?;
    }
    Ok(Response::json(&json!({})))
}

fn renew_reservation(store: &Store, file: &FileId) -> Result<(), Response> {
    if !store.directory.is_reserved(file) {
        return Err(Response::error(412, &format!("this master has reserved no space for the {file}; begin it again")));
    }
    store.directory.touch([file]);
    Ok(())
}

fn disk_failure(error: io::Error) -> Response {
    Response::error(507, &format!("the leading master cannot store the upload: {error}; check its disk"))
}
