//! The event service on one Kafka broker: its rate beside the Kafka client alone, and the memory of an idle session.

use std::{collections::BTreeMap, fs, net::TcpStream, process::Command, thread::sleep, time::Instant};

use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use libprocess::time::secs;
use mesos_conformance::ports;
use mesos_events::{
    Payload,
    client::{Client, Http, Start},
};
use mesos_http_client::Proxy;
use rskafka::{
    client::{
        ClientBuilder,
        partition::{Compression, UnknownTopicHandling},
    },
    record::Record,
};

use super::ha::daemons::{Cluster, Outcome, Process, resident_bytes, wait_for, wait_within};
use crate::figure::{Figure, Goal, median};

/// Each has a topic of its own, and one batch in flight.
const WRITERS: usize = 4;
const BATCH: usize = 100;
const EVENT_BYTES: usize = 1000;

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let cluster = Cluster::start(1)?;
    let (_kafka, broker) = start_kafka(&cluster)?;
    let (backend_port, api_port) = (ports::free(), ports::free());
    let start = |layer: &str, port: u16, flags: &[&str]| {
        cluster.spawn(layer, &[&["--master", cluster.list(), &format!("--port={port}")], flags].concat())
    };
    let backend =
        start("events backend", backend_port, &["--kafka", &broker, "--partitions=1", "--session_timeout_secs=600"])?;
    let backends = format!("--backends=127.0.0.1:{backend_port}");
    let _api = start("events api", api_port, &[&backends, "--payload_key", &"k".repeat(32)])?;
    wait_for("the API node", || TcpStream::connect(("127.0.0.1", api_port)).ok())?;

    let http = mesos_http_client::builder(Proxy::None).build()?;
    let client = Client::new(Http::new(http, [format!("http://127.0.0.1:{api_port}")]));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut figures = Vec::new();
        // First, because memory that the other figure has freed would be reused.
        if "session_bytes".starts_with(only) {
            figures.push(session_bytes(&client, &backend, if quick { 500 } else { 10_000 }).await?);
        }
        if "events_rate".starts_with(only) {
            figures.push(rate(&client, &broker, if quick { 20 } else { 300 }).await?);
        }
        Ok(figures)
    })
}

fn start_kafka(cluster: &Cluster) -> Outcome<(Process, String)> {
    let (port, controller) = (ports::free(), ports::free());
    let settings = format!(
        "node.id=0\nlog.dirs=kafka\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
         controller.quorum.voters=0@127.0.0.1:{controller}\n"
    );
    fs::write(cluster.path("kafka.properties"), settings)?;
    let start = |script: &str, arguments: &[&str]| {
        let mut command = Command::new(script);
        // The options turn the optimising compiler on, which the tests' scripts leave off.
        command.env("KAFKA_JVM_PERFORMANCE_OPTS", "-XX:TieredStopAtLevel=4").env("KAFKA_HEAP_OPTS", "-Xmx1g");
        Process::spawn(command.current_dir(cluster.path("")).args(arguments))
            .map_err(|error| format!("cannot run {script}: {error}; put Kafka's bin directory on PATH"))
    };
    start("kafka-storage.sh", &["format", "-t", "YmVuY2htYXJrLWNsdXN0ZQ", "-c", "kafka.properties"])?.succeed()?;
    let kafka = start("kafka-server-start.sh", &["kafka.properties"])?;
    wait_within(secs(120), "Kafka", || TcpStream::connect(("127.0.0.1", port)).ok())?;
    Ok((kafka, format!("127.0.0.1:{port}")))
}

/// Half of the sessions have written an event, and half have read one.
async fn session_bytes(client: &Client<Http>, backend: &Process, sessions: usize) -> Outcome<Figure> {
    let open_two = async |_| {
        client.writer("idle", None).await?.publish(vec![Payload(vec![0; EVENT_BYTES])]).await?;
        client.reader("idle", 0, Start::Last(1)).await?.read(secs(0)).await.map(drop)
    };
    open_two(0).await?;
    let before = resident_bytes(backend.id())?;
    stream::iter(0..sessions / 2).map(open_two).buffer_unordered(4).try_collect::<()>().await?;
    // Readers free their buffers after 5 s.
    sleep(secs(10));
    let each = (resident_bytes(backend.id())? - before) / sessions as f64;
    Ok(Figure::new("session_bytes", each / 1e3, "KB").goal(Goal::AtMost(20.0)))
}

async fn rate(client: &Client<Http>, broker: &str, batches: usize) -> Outcome<Figure> {
    let kafka = ClientBuilder::new(vec![broker.to_owned()]).build().await?;
    let (mut writers, mut partitions) = (Vec::new(), Vec::new());
    for topic in (0..WRITERS).map(|number| format!("rate-{number}")) {
        writers.push(client.writer(&topic, None).await?);
        partitions.push(kafka.partition_client(topic, 0, UnknownTopicHandling::Retry).await?);
    }
    let per_second = |begun: Instant| (WRITERS * batches * BATCH) as f64 / begun.elapsed().as_secs_f64();
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..7 {
        let begun = Instant::now();
        try_join_all(writers.iter_mut().map(async |writer| {
            for _ in 0..batches {
                writer.publish(vec![Payload(vec![7; EVENT_BYTES]); BATCH]).await?;
            }
            Outcome::Ok(())
        }))
        .await?;
        ours.push(per_second(begun));

        let begun = Instant::now();
        try_join_all(partitions.iter().map(async |partition| {
            for _ in 0..batches {
                let timestamp = chrono::DateTime::from(std::time::SystemTime::now());
                let record = Record { key: None, value: Some(vec![7; EVENT_BYTES]), headers: BTreeMap::new(), timestamp };
                partition.produce(vec![record; BATCH], Compression::NoCompression).await?;
            }
            Outcome::Ok(())
        }))
        .await?;
        theirs.push(per_second(begun));
    }
    // The first two rounds warm the broker up.
    let (ours, theirs) = (median(ours.split_off(2)), median(theirs.split_off(2)));
    Ok(Figure::new("events_rate", ours, "/s").beside("rskafka", theirs).goal(Goal::TimesPeer(0.35)))
}
