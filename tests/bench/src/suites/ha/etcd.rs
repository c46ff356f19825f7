//! Three members of etcd with default settings, and gRPC calls to their leader.

use std::{path::Path, process::Command, time::Duration};

use libprocess::time::{millis, secs};
use mesos_http_client::Proxy;
use prost::Message;

use super::{
    daemons::{Outcome, Process},
    writes,
};
use crate::suites::{durable, isolation};

pub(crate) const ROUND: &str = "etcd_writes";

const MEMBERS: u16 = 3;
/// A gRPC message follows a compression flag and its length.
const PREFIX_BYTES: usize = 5;

#[derive(Message)]
struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes, tag = "2")]
    value: Vec<u8>,
}

/// The reply to `Status`. That to `Put` has only the header.
#[derive(Message)]
struct Response {
    #[prost(message, required, tag = "1")]
    header: Header,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

fn client_url(member: u16) -> String {
    format!("http://127.0.0.1:{}", 2379 + 2 * member)
}

fn peer_url(member: u16) -> String {
    format!("http://127.0.0.1:{}", 2380 + 2 * member)
}

pub(super) fn round(duration: Duration) -> Outcome<Vec<f64>> {
    isolation::require()?;
    let directory = durable::folder()?;
    let mut members = (0..MEMBERS).map(|member| start(directory.path(), member)).collect::<Outcome<Vec<_>>>()?;
    let result = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(measure(duration));
    members.iter_mut().for_each(Process::kill);
    result
}

fn start(directory: &Path, member: u16) -> Outcome<Process> {
    let cluster = Vec::from_iter((0..MEMBERS).map(|member| format!("{member}={}", peer_url(member)))).join(",");
    let mut etcd = Command::new("etcd");
    etcd.current_dir(directory).args(["--name", &member.to_string(), "--initial-cluster", &cluster]);
    etcd.args(["--listen-client-urls", &client_url(member), "--advertise-client-urls", &client_url(member)]);
    etcd.args(["--listen-peer-urls", &peer_url(member), "--initial-advertise-peer-urls", &peer_url(member)]);
    Process::spawn(&mut etcd)
}

async fn measure(duration: Duration) -> Outcome<Vec<f64>> {
    let http = mesos_http_client::builder(Proxy::None).http2_prior_knowledge().timeout(secs(10)).build()?;
    let leader = find_leader(&http).await?;
    let put = async |client: usize| {
        call(&http, leader, "KV/Put", Put { key: client.to_string(), value: writes::VALUE.into() }).await.map(drop)
    };
    writes::measure(duration, put).await
}

async fn find_leader(http: &reqwest::Client) -> Outcome<u16> {
    for member in (0..MEMBERS).cycle().take(300) {
        if call(http, member, "Maintenance/Status", ()).await.is_ok_and(|status| status.leader == status.header.member) {
            return Ok(member);
        }
        tokio::time::sleep(millis(100)).await;
    }
    Err("etcd has elected no leader".into())
}

async fn call(http: &reqwest::Client, member: u16, method: &str, request: impl Message) -> Outcome<Response> {
    let mut body = vec![0];
    body.extend((request.encoded_len() as u32).to_be_bytes());
    request.encode(&mut body)?;
    let url = format!("{}/etcdserverpb.{method}", client_url(member));
    let reply = http.post(url).header("content-type", "application/grpc").body(body).send().await?.bytes().await?;
    // A failed call has no message.
    Ok(Response::decode(reply.get(PREFIX_BYTES..).ok_or_else(|| format!("etcd refused {method}"))?)?)
}
