//! The client's side of a session of the agent API: a command that runs in a task's container.

use libprocess::http::Request;
use mesos_protocol::container::{ContainerInfo, ContainerKind, TtyInfo};
use mesos_protocol::ids::ContainerId;
use mesos_protocol::task::CommandInfo;
use mesos_v1::agent::call::{self, AttachContainerInput, attach_container_input};
use mesos_v1::agent::process_io::{self, Control, Data, control, data};
use mesos_v1::agent::{Call, ProcessIo};
use mesos_v1::{Encoding, pb, record_io};
use serde_json::Value;

/// The container of a task from `/master/tasks`, given that of its executor.
pub fn task_container(task: &Value, executor: ContainerId) -> ContainerId {
    // An executor can put any id into a status, so it counts only inside the executor's own container.
    reported_container(task).filter(|id| id.parent().as_ref() == Some(&executor)).unwrap_or(executor)
}

fn reported_container(task: &Value) -> Option<ContainerId> {
    let id =
        task["statuses"].as_array()?.iter().rev().find_map(|status| status.pointer("/container_status/container_id"))?;
    mesos_v1::json::decode::<mesos_v1::ContainerId>(id.to_string().as_bytes()).ok()?.try_into().ok()
}

/// The request for a call whose response is in protobuf.
pub fn request(kind: call::Type, call: Call) -> Request {
    let protobuf = Encoding::Protobuf.media_type();
    post([("content-type", protobuf), ("accept", protobuf)], pb::encode(&Call { r#type: Some(kind), ..call }))
}

/// The request that starts a session. Its response streams the output.
pub fn launch(id: &ContainerId, command: &CommandInfo, tty: Option<TtyInfo>) -> Request {
    let mut container = ContainerInfo::new(ContainerKind::Mesos);
    container.tty = tty;
    let launch_nested_container_session = Some(call::LaunchNestedContainerSession {
        container_id: Some(id.into()),
        command: Some(Box::new(command.into())),
        container: Some(Box::new((&container).into())),
    });
    request(call::Type::LaunchNestedContainerSession, Call { launch_nested_container_session, ..Call::default() })
}

/// Standard input. Empty data means its end.
pub fn stdin(bytes: &[u8]) -> ProcessIo {
    let data = Some(Data { r#type: Some(data::Type::Stdin), data: Some(bytes.to_vec()) });
    ProcessIo { r#type: Some(process_io::Type::Data), data, control: None }
}

/// A change of the terminal's rows and columns.
pub fn resize(window: Option<(u16, u16)>) -> ProcessIo {
    let tty_info = Some((&TtyInfo { window }).into());
    let control = Some(Control { r#type: Some(control::Type::TtyInfo), tty_info, heartbeat: None });
    ProcessIo { r#type: Some(process_io::Type::Control), data: None, control }
}

/// The request that delivers a batch of input. Request bodies are not streamed over QUIC, so each batch attaches anew.
pub fn input(id: &ContainerId, batch: impl IntoIterator<Item = ProcessIo>) -> Request {
    use attach_container_input::Type;
    let first = AttachContainerInput { r#type: Some(Type::ContainerId), container_id: Some(id.into()), process_io: None };
    let record = |io| AttachContainerInput { r#type: Some(Type::ProcessIo), container_id: None, process_io: Some(io) };
    let mut body = Vec::new();
    for input in [first].into_iter().chain(batch.into_iter().map(record)) {
        let attach_container_input = Some(Box::new(input));
        let call = Call { r#type: Some(call::Type::AttachContainerInput), attach_container_input, ..Call::default() };
        record_io::encode(&pb::encode(&call), &mut body);
    }
    post([("content-type", "application/recordio"), ("message-content-type", Encoding::Protobuf.media_type())], body)
}

fn post(headers: [(&str, &str); 2], body: Vec<u8>) -> Request {
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Request { method: "POST".into(), headers, body, ..Request::get("/api/v1") }
}
