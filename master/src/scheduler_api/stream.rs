//! One scheduler's event stream.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_http::RecordStream;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::master::MasterInfo;
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_v1::convert::{self, Audience};
use mesos_v1::scheduler::{Event, event};

/// The actors are named `http-scheduler(1)` and so on.
pub(crate) const NAME: &str = "http-scheduler";

/// Two heartbeat intervals. A master that sends nothing for this long has dropped the scheduler.
const IDLE_CHECK: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) enum Message {
    /// Describes the master for the SUBSCRIBED event.
    Master(Box<MasterInfo>),
    /// Sets the resource format of later events.
    Format(Audience<'static>),
    Event(ToScheduler),
    InvalidTasks(Vec<mesos_v1::TaskStatus>),
    CheckIdle,
    Close,
}

impl Message {
    pub(crate) fn format_for(info: &FrameworkInfo) -> Message {
        Message::Format(Audience::of(info))
    }
}

pub(crate) struct Stream {
    records: RecordStream,
    api: Pid<super::Message>,
    master: Option<Box<MasterInfo>>,
    format: Audience<'static>,
    framework: Option<FrameworkId>,
    idle: bool,
    sent: u64,
}

impl Actor for Stream {
    type Args = (RecordStream, Pid<super::Message>);
    type Message = Message;

    async fn start((records, api): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Master], |_, event| Message::Event(event));
        ctx.pipe(records.closed(), |()| Message::Close);
        ctx.after(IDLE_CHECK, "idle", Message::CheckIdle);
        Ok(Stream { records, api, master: None, format: Audience::default(), framework: None, idle: true, sent: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Master(master) => self.master = Some(master),
            Message::Format(format) => self.format = format,
            Message::Event(event) => self.on_event(event, ctx).await?,
            Message::InvalidTasks(statuses) => {
                for mut status in statuses {
                    status.timestamp = Some(ctx.clock().since_epoch().as_secs_f64());
                    let update = Some(event::Update { status: Some(Box::new(status)) });
                    self.send(Event { r#type: Some(event::Type::Update), update, ..Event::default() }, ctx).await?;
                }
            }
            Message::CheckIdle if !self.idle => {
                self.idle = true;
                ctx.after(IDLE_CHECK, "idle", Message::CheckIdle);
            }
            Message::CheckIdle | Message::Close => return Err(Exit::Normal),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "framework_id": self.framework, "events_sent": self.sent }))
    }
}

impl Stream {
    async fn on_event(&mut self, message: ToScheduler, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.idle = false;
        let Some(event) = convert::event(&message, Audience { master: self.master.as_deref(), ..self.format }) else {
            return Ok(());
        };
        match message {
            // The master repeats it when its term rises, which HTTP schedulers do not track.
            ToScheduler::Subscribed { .. } if self.framework.is_some() => Ok(()),
            ToScheduler::Subscribed { framework_id, .. } => {
                self.framework = Some(framework_id.clone());
                // Before the client can send its first call.
                self.api
                    .send(super::Message::Subscribed(ctx.me().address(), framework_id))
                    .await
                    .map_err(|_| Exit::Normal)?;
                self.send(event, ctx).await?;
                self.send(Event { r#type: Some(event::Type::Heartbeat), ..Event::default() }, ctx).await
            }
            ToScheduler::Error { .. } => self.send(event, ctx).await.and(Err(Exit::Normal)),
            _ => self.send(event, ctx).await,
        }
    }

    async fn send(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.sent += 1;
        let sending = self.records.send(&ctx.node(), &event);
        sending.await.map_err(|why| {
            tracing::info!(framework = ?self.framework, %why, "closing a scheduler's event stream");
            Exit::Normal
        })
    }
}
