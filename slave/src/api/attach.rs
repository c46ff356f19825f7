//! Sessions, and the calls that attach to a container's standard streams.

use std::{collections::BTreeSet, io, pin::pin, sync::Arc, time::Duration};

use libprocess::{
    http::{Reader, Request, Response, Writer, pipe},
    time::{mins, secs},
};
use mesos_containerizer::{ContainerIo, ContainerOutput};
use mesos_http::{accepts, empty, invalid};
use mesos_protocol::{container::TtyInfo, ids::ContainerId};
use mesos_v1::{
    Encoding, Message,
    agent::{
        Call, ProcessIo,
        call::{self, AttachContainerInput, attach_container_input},
        process_io::{self, Control, Data, control, data},
    },
    record_io::Decoder,
};
use parking_lot::Mutex;

use super::{
    Api, Served,
    authorization::Use,
    containers::{SIGKILL, container_id, describe, refusal},
    until,
};

pub(super) const RECORD_IO: &str = "application/recordio";

const SESSIONS_MAX: usize = 256;

/// How long the exit status of a session stays available.
const SESSION_RETENTION: Duration = mins(1);

const RECORD_MAX: usize = 1 << 20;

/// The first record is read before the caller's access to the container is known.
const FIRST_RECORD_MAX: usize = 16 << 10;
const FIRST_RECORD_TIMEOUT: Duration = secs(10);

/// Containers that a request uses exclusively.
#[derive(Clone, Default)]
pub(super) struct Claims(Arc<Mutex<BTreeSet<ContainerId>>>);

struct Claim(Claims, ContainerId);

impl Claims {
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    fn contains(&self, id: &ContainerId) -> bool {
        self.0.lock().contains(id)
    }

    fn claim(&self, id: &ContainerId) -> Option<Claim> {
        self.0.lock().insert(id.clone()).then(|| Claim(self.clone(), id.clone()))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Destroys a session's container however its request ends, and removes it later.
struct Session(Arc<Api>, Claim);

impl Drop for Session {
    fn drop(&mut self) {
        let (api, id) = (self.0.clone(), self.1.1.clone());
        let killed = api.host.containers.signal(&id, SIGKILL);
        // Each step fails if the container is already gone.
        self.0.node.spawn_future(async move {
            let _ = killed.await;
            let _ = api.host.containers.wait(&id).await;
            api.node.sleep(SESSION_RETENTION).await;
            let _ = api.host.containers.remove(&id).await;
        });
    }
}

/// An output stream. A slow client slows the container down, as a pipe would.
struct Output(Writer, Encoding);

impl Output {
    /// Records are framed even if `Accept` names only their encoding.
    fn negotiate(request: &Request) -> Result<(Output, Response), Response> {
        let (writer, reader) = pipe();
        if let Ok(encoding) = mesos_http::accepted(request) {
            return Ok((Output(writer, encoding), Response::stream(encoding.media_type(), reader)));
        }
        let allowed = |encoding: &Encoding| accepts(request, "message-accept", encoding.media_type());
        let encoding = [Encoding::Json, Encoding::Protobuf].into_iter().find(allowed);
        let why = "Expecting 'Accept' to allow application/recordio, and 'Message-Accept' JSON or protobuf";
        let encoding =
            encoding.filter(|_| accepts(request, "accept", RECORD_IO)).ok_or_else(|| Response::error(406, why))?;
        let mut response = Response::stream(RECORD_IO, reader);
        response.headers.insert("message-content-type".into(), encoding.media_type().into());
        Ok((Output(writer, encoding), response))
    }

    async fn send(&self, message: ProcessIo) -> Option<()> {
        self.0.write(mesos_http::record(self.1, &message)).await.ok()
    }

    /// Sends heartbeats until `event` completes. `None` if the client disconnects.
    async fn idle<T>(&self, api: &Api, event: impl Future<Output = T>) -> Option<T> {
        let mut event = pin!(until(self.0.reader_closed(), event));
        loop {
            if let Some(output) = until(api.node.sleep(api.heartbeat_interval), event.as_mut()).await {
                return output;
            }
            let heartbeat = Some(control::Heartbeat { interval: Some((&api.heartbeat_interval).into()) });
            let control = Some(Control { r#type: Some(control::Type::Heartbeat), tty_info: None, heartbeat });
            self.send(ProcessIo { r#type: Some(process_io::Type::Control), data: None, control }).await?;
        }
    }

    /// Runs until the container exits or the client disconnects.
    async fn copy(self, api: &Api, id: &ContainerId, io: Arc<dyn ContainerIo>) -> Option<()> {
        while let Some(output) = self.idle(api, io.read()).await? {
            let data = Some(match output {
                ContainerOutput::Stdout(bytes) => Data { r#type: Some(data::Type::Stdout), data: Some(bytes) },
                ContainerOutput::Stderr(bytes) => Data { r#type: Some(data::Type::Stderr), data: Some(bytes) },
            });
            self.send(ProcessIo { r#type: Some(process_io::Type::Data), data, control: None }).await?;
        }
        // A command may close its output and keep running.
        let _ = self.idle(api, api.host.containers.wait(id)).await?;
        self.0.close();
        Some(())
    }
}

pub(super) fn is_streamed(request: &Request) -> bool {
    let content_type = request.headers.get("content-type").and_then(|value| value.split(';').next());
    request.rest.is_empty() && content_type.is_some_and(|essence| essence.trim().eq_ignore_ascii_case(RECORD_IO))
}

/// The records of ATTACH_CONTAINER_INPUT. Over QUIC they arrive as one body.
struct Input {
    stream: Option<Reader>,
    records: Decoder,
    encoding: Encoding,
}

impl Input {
    fn of(request: &mut Request) -> Result<Input, Response> {
        let media_type = request.headers.get("message-content-type");
        let media_type = media_type.ok_or_else(|| Response::error(400, "Expecting 'Message-Content-Type' to be present"))?;
        let why = "Expecting 'Message-Content-Type' of application/json or application/x-protobuf";
        let encoding = Encoding::of_media_type(media_type).ok_or_else(|| Response::error(415, why))?;
        let mut records = Decoder::new(RECORD_MAX);
        records.push(&std::mem::take(&mut request.body));
        Ok(Input { stream: request.stream.take(), records, encoding })
    }

    async fn next(&mut self, limit: usize) -> Result<Option<Box<AttachContainerInput>>, Response> {
        loop {
            if let Some(record) = self.records.next_record().map_err(invalid)? {
                let call: Call = self.encoding.decode_within(record, RECORD_MAX).map_err(invalid)?;
                call.check().map_err(invalid)?;
                return match call.r#type {
                    Some(call::Type::AttachContainerInput) => Ok(call.attach_container_input),
                    _ => Err(Response::error(415, "only ATTACH_CONTAINER_INPUT takes an application/recordio body")),
                };
            }
            if self.records.pending() > limit {
                return Err(Response::error(413, &format!("the record is longer than {limit} bytes")));
            }
            let chunk = match &self.stream {
                Some(stream) => stream.read().await.map_err(invalid)?,
                None => None,
            };
            match chunk {
                Some(chunk) => self.records.push(&chunk),
                None if self.records.at_boundary() => return Ok(None),
                None => return Err(invalid("the body ends inside a record")),
            }
        }
    }

    /// The end of the body leaves standard input open, so that a client can attach again.
    async fn copy(mut self, io: Arc<dyn ContainerIo>) -> Result<(), Response> {
        while let Some(input) = self.next(RECORD_MAX).await? {
            let message = input.process_io.filter(|_| input.r#type == Some(attach_container_input::Type::ProcessIo));
            let message = message.ok_or_else(|| invalid("Expecting PROCESS_IO after the first record"))?;
            match (message.r#type.unwrap_or_default(), message.data, message.control) {
                (process_io::Type::Data, Some(Data { r#type: Some(data::Type::Stdin), data: Some(bytes) }), _) => {
                    if bytes.is_empty() {
                        io.close_input();
                    } else if let Err(error) = io.write(bytes).await
                        && error.kind() != io::ErrorKind::BrokenPipe
                    {
                        return Err(Response::error(409, &format!("cannot write to the container's input: {error}")));
                    }
                }
                (process_io::Type::Control, _, Some(Control { r#type: Some(control::Type::Heartbeat), .. })) => {}
                (process_io::Type::Control, _, Some(Control { tty_info: Some(tty), .. })) => {
                    if let Some((rows, columns)) = TtyInfo::try_from(tty).map_err(invalid)?.window {
                        io.resize(rows, columns).map_err(invalid)?;
                    }
                }
                _ => return Err(invalid("Expecting STDIN data, TTY_INFO or HEARTBEAT in 'process_io'")),
            }
        }
        Ok(())
    }
}

impl Api {
    pub(super) async fn launch_session(self: &Arc<Self>, call: Call, mut request: Request) -> Result<Served, Response> {
        self.require_write(&mut request).await?;
        let (output, response) = Output::negotiate(&request)?;
        let call::LaunchNestedContainerSession { container_id, command, container } =
            call.launch_nested_container_session.unwrap_or_default();
        let mut launch = describe(call::LaunchContainer { container_id, command, container, ..Default::default() }, true)?;
        launch.session = true;
        // Before the claim, so that a refused caller can neither block an id nor learn that it is in use.
        let launch = self.authorized(launch, &request).await?;
        if self.sessions.len() >= SESSIONS_MAX {
            return Err(Response::error(503, &format!("the agent has {SESSIONS_MAX} open sessions; retry later")));
        }
        let id = launch.id.clone();
        let exists = || Response::error(409, &format!("container {id} already exists; give each session a new id"));
        let claim = self.sessions.claim(&id).ok_or_else(exists)?;
        if !self.start_container(launch, &request).await? {
            return Err(exists());
        }
        let session = Session(self.clone(), claim);
        let io = self.attach(&id).await?;
        let body = async move {
            output.copy(&session.0, &id, io).await;
            drop(session);
        };
        Ok(Served(response, Some(Box::pin(body))))
    }

    pub(super) async fn attach_output(self: &Arc<Self>, call: Call, request: &Request) -> Result<Served, Response> {
        let (output, response) = Output::negotiate(request)?;
        let id = container_id(call.attach_container_output.unwrap_or_default().container_id, false)?;
        self.recovered().await?;
        self.require_creator(request, &id).await?;
        self.authorize_container(request, &id, Use::Output).await?;
        if self.sessions.contains(&id) {
            return Err(Response::error(409, "the output of a session goes only to the client that launched it"));
        }
        let (api, io) = (self.clone(), self.attach(&id).await?);
        let body = async move {
            output.copy(&api, &id, io).await;
        };
        Ok(Served(response, Some(Box::pin(body))))
    }

    pub(super) async fn attach_input(&self, mut request: Request) -> Result<Response, Response> {
        mesos_http::require_method(&request, &["POST"])?;
        self.require_write(&mut request).await?;
        let mut input = Input::of(&mut request)?;
        let late = || Response::error(408, &format!("no record received within {} s", FIRST_RECORD_TIMEOUT.as_secs()));
        let first = until(self.node.sleep(FIRST_RECORD_TIMEOUT), input.next(FIRST_RECORD_MAX)).await.ok_or_else(late)??;
        let first = first.filter(|first| first.r#type == Some(attach_container_input::Type::ContainerId));
        let id =
            container_id(first.ok_or_else(|| invalid("Expecting CONTAINER_ID as the first record"))?.container_id, false)?;
        self.require_creator(&request, &id).await?;
        self.authorize_container(&request, &id, Use::Input).await?;
        mesos_http::security::audit(&request, "attaching to a container's input", &id);
        let io = self.attach(&id).await?;
        let _claim =
            self.inputs.claim(&id).ok_or_else(|| Response::error(409, "another client is attached to this input"))?;
        until(self.host.containers.wait(&id), input.copy(io)).await.transpose()?;
        Ok(empty(200))
    }

    async fn attach(&self, id: &ContainerId) -> Result<Arc<dyn ContainerIo>, Response> {
        self.host.containers.attach(id).await.map_err(|error| refusal(&error, 409))
    }
}
