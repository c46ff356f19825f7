//! A client of the v1 executor API that stands in for the agent's actor.

use std::{collections::BTreeMap, io, time::Duration};

use libprocess::prelude::*;
use mesos_http_client::Proxy;
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::TaskId,
    messages::agent_executor::{ToAgent, ToExecutor},
    task::TaskInfo,
};
use mesos_v1::{Encoding, convert, executor::Event, record_io::Decoder};
use reqwest::{Client, RequestBuilder, Response};

use super::{NAME, actor};
use crate::entry::Identity;

const CALL_TIMEOUT: Duration = secs(30);
const EVENT_BYTES_MAX: usize = 64 << 20;

pub(super) struct HttpAgent {
    identity: Identity,
    client: Client,
    /// The event stream is open, or being opened.
    streaming: bool,
    framework: Option<Box<FrameworkInfo>>,
    /// Tasks without an acknowledged update. SUBSCRIBE lists them.
    tasks: BTreeMap<TaskId, TaskInfo>,
}

#[derive(Debug)]
pub(super) enum Message {
    Call(ToAgent),
    Read(io::Result<Box<Stream>>),
}

/// An event stream and its latest event.
pub(super) struct Stream {
    response: Response,
    decoder: Decoder,
    event: Event,
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Stream({:?})", self.event.r#type)
    }
}

impl Stream {
    async fn open(request: RequestBuilder) -> io::Result<Box<Stream>> {
        let response = send(request).await?;
        Box::new(Stream { response, decoder: Decoder::new(EVENT_BYTES_MAX), event: Event::default() }).advance().await
    }

    async fn advance(mut self: Box<Self>) -> io::Result<Box<Stream>> {
        loop {
            if let Some(record) = self.decoder.next_record().map_err(io::Error::other)? {
                self.event = Encoding::Protobuf.decode(record).map_err(io::Error::other)?;
                return Ok(self);
            }
            match self.response.chunk().await.map_err(io::Error::other)? {
                Some(chunk) => self.decoder.push(&chunk),
                None => return Err(io::Error::other("the event stream has ended")),
            }
        }
    }
}

/// The error's kind is `InvalidInput` if a retry cannot help, and `ResourceBusy` if the agent asks for one.
async fn send(request: RequestBuilder) -> io::Result<Response> {
    let response = request.send().await.map_err(io::Error::other)?;
    let kind = match response.status().as_u16() {
        200 | 202 => return Ok(response),
        400 | 413 => io::ErrorKind::InvalidInput,
        503 => io::ErrorKind::ResourceBusy,
        _ => io::ErrorKind::Other,
    };
    Err(io::Error::new(kind, response.text().await.unwrap_or_default().trim()))
}

impl Actor for HttpAgent {
    type Args = Identity;
    type Message = Message;

    async fn start(identity: Identity, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[], |_, call| Message::Call(call));
        // The API is plain HTTP, and an image may have no root certificates.
        let client = mesos_http_client::builder(Proxy::None).http1_only().tls_certs_only([]).build()?;
        Ok(HttpAgent { identity, client, streaming: false, framework: None, tasks: BTreeMap::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let event = match message {
            Message::Call(call) => match self.call(call, ctx).await {
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    ToExecutor::Error { message: error.to_string() }
                }
                // The driver retries updates.
                _ => return Ok(()),
            },
            Message::Read(Ok(mut stream)) => {
                let event = convert::to_executor(std::mem::take(&mut stream.event), self.framework.as_deref());
                ctx.pipe(stream.advance(), Message::Read);
                event.unwrap_or_else(|error| ToExecutor::Error { message: error.to_string() })
            }
            Message::Read(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {
                ToExecutor::Error { message: error.to_string() }
            }
            Message::Read(Err(error)) => {
                self.streaming = false;
                if let Some(driver) = ctx.node().find(NAME).filter(|_| error.kind() != io::ErrorKind::ResourceBusy) {
                    let _ = driver.send(actor::Message::Disconnected(Exit::failed(error))).await;
                }
                return Ok(());
            }
        };
        match &event {
            ToExecutor::Registered { framework, .. } => self.framework = Some(framework.clone()),
            ToExecutor::Launch { task, .. } => drop(self.tasks.insert(task.task_id.clone(), TaskInfo::clone(task))),
            ToExecutor::LaunchGroup { tasks, .. } => {
                self.tasks.extend(tasks.iter().map(|task| (task.task_id.clone(), task.clone())))
            }
            ToExecutor::Acknowledged { task_id, .. } => drop(self.tasks.remove(task_id)),
            _ => {}
        }
        let driver = ctx.node().pid::<ToExecutor>(&Address::new(NAME, ctx.node().address()));
        // The program ends with the driver.
        let _ = driver.send(event).await;
        Ok(())
    }
}

impl HttpAgent {
    async fn call(&mut self, mut message: ToAgent, ctx: &mut Context<Self>) -> io::Result<()> {
        let subscribes = matches!(message, ToAgent::Register { .. });
        if subscribes == self.streaming {
            return Ok(());
        }
        let Identity { framework_id, executor_id, agent, .. } = &self.identity;
        let mut tasks = Vec::new();
        if let ToAgent::Register { unacknowledged_updates, .. } = &mut message {
            // Updates and task data could exceed the size limit of one call. The driver resends the updates one by one.
            unacknowledged_updates.clear();
            tasks.extend(self.tasks.values().map(|task| TaskInfo { data: None, executor: None, ..task.clone() }));
        }
        let Some(call) = convert::executor_call(&message, convert::Speaker { framework_id, executor_id, tasks: &tasks })
        else {
            return Ok(());
        };
        let protobuf = Encoding::Protobuf.media_type();
        let request = self.client.post(format!("http://{agent}/api/v1/executor")).body(Encoding::Protobuf.encode(&call));
        let request = request.header("content-type", protobuf).header("accept", protobuf);
        let request = match std::env::var("MESOS_EXECUTOR_AUTHENTICATION_TOKEN") {
            Ok(token) => request.bearer_auth(token),
            Err(_) => request,
        };
        if subscribes {
            self.streaming = true;
            ctx.pipe(Stream::open(request), Message::Read);
            return Ok(());
        }
        send(request.timeout(CALL_TIMEOUT)).await.map(drop)
    }
}
