//! `/portForward/…`. Each TCP connection has a stream for data, one for errors, and a session in the pod's network.

use std::{collections::BTreeMap, io};

use futures_util::{StreamExt, stream};
use mesos_http::session::stdin;
use mesos_protocol::task::CommandInfo;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::{
    session::Session,
    spdy::{Frame, Reader, Writer},
    target::Target,
    until,
};

pub(super) const PROTOCOL: &str = "portforward.k8s.io";
/// The agent connects the streams of such a session to a port.
const COMMAND: &str = "mesos:forward";
const MAX_TUNNELS: usize = 128;
const QUEUED_FRAMES: usize = 4;

struct Tunnel {
    port: String,
    data: u32,
    errors: u32,
    /// An empty piece ends the input. The channel closes when the client resets the stream.
    input: Receiver<Vec<u8>>,
}

pub(super) async fn serve(target: &Target, reader: Reader, writer: &Writer) -> io::Result<()> {
    let (opened, mut tunnels) = channel::<Tunnel>(1);
    let running = stream::poll_fn(|context| tunnels.poll_recv(context)).for_each_concurrent(None, |tunnel| async move {
        // `dispatch` notices that the client has gone.
        let _ = tunnel.run(target, writer).await;
    });
    until(running, dispatch(reader, writer, opened)).await.unwrap_or(Ok(()))
}

async fn dispatch(mut reader: Reader, writer: &Writer, opened: Sender<Tunnel>) -> io::Result<()> {
    // The first stream of each pair, by its request id.
    let mut unpaired = BTreeMap::new();
    let mut inputs = BTreeMap::<u32, Sender<Vec<u8>>>::new();
    loop {
        match reader.next(writer).await? {
            Frame::Open { stream, mut headers } => {
                let request = headers.remove("requestid");
                if unpaired.len() > MAX_TUNNELS {
                    return Err(io::Error::other("the client opens too many streams"));
                }
                let Some(first) = unpaired.remove(&request) else {
                    unpaired.insert(request, stream);
                    continue;
                };
                let is_data = headers.get("streamtype").is_some_and(|kind| kind == "data");
                let (data, errors) = if is_data { (stream, first) } else { (first, stream) };
                let (sender, input) = channel(QUEUED_FRAMES);
                let tunnel = Tunnel { port: headers.remove("port").unwrap_or_default(), data, errors, input };
                inputs.retain(|_, input| !input.is_closed());
                if inputs.len() >= MAX_TUNNELS {
                    tunnel
                        .finish(Err(io::Error::other(format!("{MAX_TUNNELS} connections are open; use fewer"))), writer)
                        .await?;
                } else if opened.send(tunnel).await.is_ok() {
                    inputs.insert(data, sender);
                }
            }
            Frame::Data { stream, bytes, is_last } => {
                // Sending fails if the server has closed the connection.
                let Some(input) = inputs.get(&stream) else { continue };
                if !bytes.is_empty() {
                    let _ = input.send(bytes).await;
                }
                if is_last {
                    let _ = input.send(Vec::new()).await;
                }
            }
            Frame::Reset { stream } => drop(inputs.remove(&stream)),
            Frame::Ping(_) | Frame::Other => {}
        }
    }
}

impl Tunnel {
    async fn run(mut self, target: &Target, writer: &Writer) -> io::Result<()> {
        let result = self.copy(target, writer).await;
        self.finish(result, writer).await
    }

    async fn copy(&mut self, target: &Target, writer: &Writer) -> io::Result<()> {
        // The executor's container lasts through the restarts of the others.
        let session = Session::launch(target, &target.executor, &CommandInfo::program(COMMAND, [&self.port]), None).await?;
        let input = async {
            while let Some(bytes) = self.input.recv().await {
                session.send(stdin(&bytes)).await?;
            }
            Ok(())
        };
        super::first(session.copy_output(writer, Some(self.data), None), input).await
    }

    async fn finish(self, result: io::Result<()>, writer: &Writer) -> io::Result<()> {
        drop(self.input);
        if let Err(error) = result {
            writer.send(self.errors, error.to_string().as_bytes()).await?;
        }
        writer.close(self.data).await?;
        writer.close(self.errors).await
    }
}
