//! `mesos events`: publishes and prints events, and runs the nodes of the event service.

mod nodes;

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, IsTerminal, Read, Write},
};

use clap::{Args, Subcommand};
use futures_util::future::try_join_all;
use libprocess::{Exit, Node, Pid, os::blocking, time::secs};
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
    output,
    table::printable,
};
use mesos_daemon::{DaemonFlags, LogFlags, TlsFlags, announce, run_until_stopped};
use serde_json::json;

use self::nodes::{Nodes, ServiceFlags};
use crate::{
    Event, MAX_BATCH_BYTES, MAX_BATCH_EVENTS, MAX_EVENT_BYTES, Payload, api, backend,
    client::{Client, Reader, Start},
};

pub const COMMANDS: Commands =
    Commands { main: Some(Subcommands::of::<Main>()), start: Some("events api"), ..Commands::NONE };

/// The names of the daemons.
const API: &str = "events-api";
const BACKEND: &str = "events-backend";

#[derive(Subcommand, Debug)]
enum Main {
    /// Publish and read events, or run a node of the event service.
    #[command(subcommand)]
    Events(EventsCommand),
}

impl Run for Main {
    fn run(self: Box<Self>, shown: BTreeMap<String, String>, as_json: bool) -> Result<(), Failure> {
        let Main::Events(command) = *self;
        run(command, shown, as_json)
    }

    fn daemon_log(&self) -> Option<(&LogFlags, &'static str)> {
        match self {
            Main::Events(EventsCommand::Api { daemon, .. }) => Some((&daemon.log, API)),
            Main::Events(EventsCommand::Backend { daemon, .. }) => Some((&daemon.log, BACKEND)),
            Main::Events(_) => None,
        }
    }
}

#[derive(Subcommand, Debug)]
enum EventsCommand {
    /// Publish each line of stdin as an event, and wait until Kafka has them all.
    #[command(after_help = "Example:\n  echo paid | mesos events publish orders --key customer-7")]
    Publish(PublishArgs),
    /// Print a topic's last events, and follow it.
    #[command(after_help = "Examples:\n  mesos events tail orders\n  mesos events tail orders --all --no-follow --json")]
    Tail(TailArgs),
    /// Run an API node. The package `events` does that for you.
    #[command(
        after_help = "Example:\n  mesos events api --port 7100 --backends b1:7101,b2:7101 --payload_key file:///etc/events.key"
    )]
    Api {
        #[command(flatten)]
        daemon: DaemonFlags,
        #[command(flatten)]
        config: api::Config,
    },
    /// Run a back end. The package `events` does that for you.
    #[command(after_help = "Example:\n  mesos events backend --port 7101 --kafka k1:9092,k2:9092")]
    Backend {
        #[command(flatten)]
        daemon: DaemonFlags,
        #[command(flatten)]
        config: backend::Config,
    },
}

#[derive(Args, Debug)]
struct PublishArgs {
    /// The topic, which is created if it is missing.
    topic: String,
    /// Events with the same key go to the same partition, and keep their order.
    #[arg(long = "key", id = "event_key", value_name = "KEY", default_value = "")]
    key: String,
    #[command(flatten)]
    service: ServiceFlags,
}

#[derive(Args, Debug)]
struct TailArgs {
    /// The topic.
    topic: String,
    /// Start this many records before the end of each partition.
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 10)]
    last: u64,
    /// Start with the oldest events.
    #[arg(long, conflicts_with = "last")]
    all: bool,
    /// Exit at the end that the topic has now.
    #[arg(long = "no-follow")]
    no_follow: bool,
    #[command(flatten)]
    service: ServiceFlags,
}

fn failure(error: crate::Error) -> Failure {
    Failure::new(printable(&error.message))
}

fn run(command: EventsCommand, shown: BTreeMap<String, String>, as_json: bool) -> Result<(), Failure> {
    match command {
        EventsCommand::Publish(args) => nodes::with(&args.service, async |client| publish(client, &args, as_json).await),
        EventsCommand::Tail(args) => nodes::with(&args.service, async |client| tail(client, &args, as_json).await),
        EventsCommand::Api { daemon, config } => {
            serve(API, daemon, shown, as_json, async |node, masters| api::start(node, masters, config).await)
        }
        EventsCommand::Backend { daemon, config } => {
            serve(BACKEND, daemon, shown, as_json, async |node, masters| backend::start(node, masters, config).await)
        }
    }
}

fn serve(
    name: &str,
    mut daemon: DaemonFlags,
    shown: BTreeMap<String, String>,
    as_json: bool,
    start: impl AsyncFnOnce(&Node, &str) -> Result<Pid, Exit>,
) -> Result<(), Failure> {
    let enrolment = daemon.enrol_task_in_group()?;
    let node = daemon.start_node(&[], shown, TlsFlags::apply)?;
    mesos_http::daemon::serve_version(&node);
    let top = blocking::wait(start(&node, &daemon.master))?;
    if let Some(enrolment) = &enrolment {
        blocking::wait(enrolment.join_group(&node))?;
    }
    announce(as_json, name, &node).map_err(output::gone)?;
    Ok(run_until_stopped(name, &node, &top)?)
}

async fn publish(client: &Client<Nodes<'_>>, args: &PublishArgs, as_json: bool) -> Result<(), Failure> {
    let mut writer = client.writer(&args.topic, Some(&args.key)).await.map_err(failure)?;
    let mut input = BufReader::with_capacity(MAX_BATCH_BYTES - MAX_EVENT_BYTES, io::stdin());
    let mut published = 0;
    loop {
        let failed = |why: String| Failure::new(format!("{why}; the first {published} lines were published"));
        let batch = read_batch(&mut input).map_err(failed)?;
        let count = batch.len();
        if count == 0 {
            break;
        }
        writer.publish(batch).await.map_err(|error| failed(printable(&error.message)))?;
        published += count;
    }
    let partition = writer.partition();
    // The events are stored, and the session would expire anyway.
    let _ = writer.dispose().await;
    match as_json {
        true => output::json(&json!({ "topic": args.topic, "partition": partition, "events": published })),
        false => output::line(format!("published to partition {partition} of {}: {published}", args.topic)),
    }
}

/// Waits for one line, and adds those that have arrived already. It is empty at the end of the input.
fn read_batch(input: &mut BufReader<impl Read>) -> Result<Vec<Payload>, String> {
    let mut batch = Vec::new();
    while batch.is_empty() || batch.len() < MAX_BATCH_EVENTS && input.buffer().contains(&b'\n') {
        let mut line = Vec::new();
        let read = input.by_ref().take(MAX_EVENT_BYTES as u64 + 2).read_until(b'\n', &mut line);
        if read.map_err(|error| format!("cannot read stdin: {error}"))? == 0 {
            break;
        }
        if line.pop_if(|byte| *byte == b'\n').is_some() {
            line.pop_if(|byte| *byte == b'\r');
        }
        if line.len() > MAX_EVENT_BYTES {
            return Err("a line has more than 256 KiB, the limit of an event".to_owned());
        }
        batch.push(Payload(line));
    }
    Ok(batch)
}

async fn tail(client: &Client<Nodes<'_>>, args: &TailArgs, as_json: bool) -> Result<(), Failure> {
    let readers =
        client.readers(&args.topic, if args.all { Start::Oldest } else { Start::Last(args.last) }).await.map_err(failure)?;
    let follow = async |(partition, (mut reader, end)): (usize, (Reader<'_, _>, u64))| -> Result<(), Failure> {
        while !args.no_follow || reader.offset().is_none_or(|offset| offset < end) {
            let events = reader.read(secs(if args.no_follow { 0 } else { 10 })).await.map_err(failure)?;
            print(partition, &events, as_json).map_err(output::gone)?;
        }
        reader.dispose().await.map_err(failure)
    };
    try_join_all(readers.into_iter().enumerate().map(follow)).await.map(drop)
}

fn print(partition: usize, events: &[Event], as_json: bool) -> io::Result<()> {
    let is_terminal = io::stdout().is_terminal();
    let mut text = Vec::new();
    for Event { offset, data, .. } in events {
        if as_json {
            write!(text, "{}", json!({ "partition": partition, "offset": offset, "data": data }))?;
        } else if is_terminal {
            text.extend(printable(&String::from_utf8_lossy(&data.0)).bytes());
        } else {
            text.extend(&data.0);
        }
        text.push(b'\n');
    }
    io::stdout().write_all(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_batches_within_the_limits() {
        let text = format!("a\r\n\n{}{}\nlast", "b\n".repeat(1000), "c".repeat(MAX_EVENT_BYTES));
        let mut input = BufReader::with_capacity(MAX_BATCH_BYTES - MAX_EVENT_BYTES, text.as_bytes());
        let batches = Vec::from_iter(std::iter::from_fn(|| read_batch(&mut input).ok().filter(|batch| !batch.is_empty())));
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [1000, 2, 1, 1]);
        assert_eq!([&batches[0][0].0[..], &batches[0][1].0, &batches[3][0].0], [&b"a"[..], b"", b"last"]);
        assert!(read_batch(&mut BufReader::new(io::repeat(b'x'))).unwrap_err().contains("256 KiB"));
    }
}
