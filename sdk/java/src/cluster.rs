//! Starts the node of a Java scheduler or state, and finds the leading master.

use std::{
    net::{IpAddr, SocketAddr, TcpStream},
    str::FromStr,
    time::Duration,
};

use libprocess::{
    Node,
    http::Credential,
    os::blocking,
    time::{millis, secs},
};
use mesos_detector::{Detector, Error};
use mesos_driver::Flags;
use mesos_node::identity::NodeIdentity;

const SEARCH_PAUSE: Duration = millis(500);
const WARNING_INTERVAL: Duration = secs(30);
const PROBE_TIMEOUT: Duration = secs(2);

/// What a Java program says about its cluster.
#[derive(Clone, Default)]
pub(crate) struct Address {
    /// `None` means the masters of the current login, or of this host.
    pub(crate) master: Option<String>,
    pub(crate) credential: Option<mesos_v1::Credential>,
}

pub(crate) struct Cluster {
    pub(crate) node: Node,
    detector: Detector,
}

/// An empty variable counts as unset.
pub(crate) fn variable<T: FromStr<Err: std::fmt::Display>>(name: &str) -> Result<Option<T>, String> {
    let Some(text) = std::env::var(name).ok().filter(|text| !text.is_empty()) else { return Ok(None) };
    text.parse().map(Some).map_err(|error| format!("{name} is {text:?}, which is invalid: {error}"))
}

/// Turns the forms that Mesos' drivers accept into a value of `--master`.
fn masters(text: &str) -> Result<String, String> {
    let text = match text.trim().strip_prefix("file://") {
        Some(path) => std::fs::read_to_string(path).map_err(|error| format!("cannot read the master in {path}: {error}"))?,
        None => text.to_owned(),
    };
    match text.trim_start_matches('\u{feff}').trim() {
        "local" => Err("the master \"local\" is not supported; start `mesos local`, and use 127.0.0.1:5050".to_owned()),
        text => Ok(text.strip_prefix("mesos://").unwrap_or(text).to_owned()),
    }
}

impl Cluster {
    /// Only a scheduler's node uses the ports that the environment names, because a program can have several nodes.
    pub(crate) async fn connect(address: &Address, is_scheduler: bool) -> Result<Cluster, String> {
        let mut identity = NodeIdentity::from_environment().map_err(|error| error.to_string())?;
        identity.insecure = variable("MESOS_INSECURE")?.unwrap_or(false);
        if let Some(mesos_v1::Credential { principal, secret }) = &address.credential {
            let (principal, secret) = (principal.as_deref().unwrap_or_default(), secret.as_deref().unwrap_or_default());
            identity.credential = Some(Credential::new(principal, secret)?);
        }
        let master = address.master.as_deref().map(masters).transpose()?;
        if let Some(master) = &master {
            // Choosing a login would report a wrong address as a master that cannot be verified.
            Detector::new(master).and_then(|detector| detector.route()).map_err(|error| error.to_string())?;
        }
        let master = identity
            .select(master.as_deref())
            .map_err(|error| error.to_string())?
            .ok_or("no cluster is selected; set MESOS_MASTER")?;

        let mut builder = Node::builder().minimal();
        let mut port = 0;
        if is_scheduler {
            port = variable("LIBPROCESS_PORT")?.unwrap_or(0);
            if let Some(advertised) = advertised_address(port)? {
                builder = builder.advertise(advertised);
            }
        }
        let ip = variable::<IpAddr>("LIBPROCESS_IP")?.filter(|ip| !ip.is_unspecified() || is_scheduler);
        let detector = Detector::new(&master).map_err(|error| error.to_string())?;
        let node = identity.start(builder, &master, ip, port).await.map_err(|error| error.to_string())?;
        let cluster = Cluster { node, detector };
        match mesos_driver::join(&cluster.node, Flags::of_master(master)).await {
            Ok(()) => Ok(cluster),
            Err(why) => {
                cluster.leave().await;
                Err(describe(&why))
            }
        }
    }

    pub(crate) async fn leave(self) {
        self.node.shut_down(secs(1)).await;
    }

    /// Waits until a master leads, and logs why none is found. Fails if the masters refuse this node.
    pub(crate) async fn wait_for_leader(&self) -> Result<(), String> {
        let mut next_warning = Duration::ZERO;
        loop {
            let Err(error) = self.detector.find(&self.node).await else { return Ok(()) };
            if error.is_refusal() {
                return Err(format!("{error}, run `mesos login`, or give the framework a principal and its secret"));
            }
            let now = self.node.clock().now();
            if now >= next_warning {
                next_warning = now + WARNING_INTERVAL;
                let cause = self.explain(error).await;
                tracing::warn!(%cause, "no leading master was found; retrying");
            }
            self.node.sleep(SEARCH_PAUSE).await;
        }
    }

    /// Mesos' own library needs only TCP, so a firewall that was set up for it blocks this one.
    async fn explain(&self, error: Error) -> String {
        let Error::Unreachable { .. } = error else { return error.to_string() };
        let detector = self.detector.clone();
        let accepts_tcp = |master: &SocketAddr| TcpStream::connect_timeout(master, PROBE_TIMEOUT).is_ok();
        match blocking::run(move || Ok(detector.addresses().unwrap_or_default().into_iter().find(accepts_tcp))).await {
            Ok(Some(master)) => format!(
                "{master} answers on TCP, but not on UDP; check that it is a master of this Mesos, and open UDP port {} in \
                 firewalls and port mappings",
                master.port()
            ),
            _ => error.to_string(),
        }
    }
}

fn advertised_address(port: u16) -> Result<Option<SocketAddr>, String> {
    let advertised_port = variable("LIBPROCESS_ADVERTISE_PORT")?;
    match (variable("LIBPROCESS_ADVERTISE_IP")?, advertised_port.unwrap_or(port)) {
        (None, _) if advertised_port.is_none() => Ok(None),
        (None, _) => Err("LIBPROCESS_ADVERTISE_PORT is set; set LIBPROCESS_ADVERTISE_IP too".to_owned()),
        (Some(_), 0) => Err("LIBPROCESS_ADVERTISE_IP is set; set LIBPROCESS_PORT too".to_owned()),
        (Some(ip), port) => Ok(Some(SocketAddr::new(ip, port))),
    }
}

pub(crate) fn describe(exit: &libprocess::Exit) -> String {
    match exit {
        libprocess::Exit::Failed(why) => why.to_string(),
        other => other.to_string(),
    }
}
