//! Finds the API nodes of an event service.

use std::{cell::RefCell, net::SocketAddr, time::Duration};

use clap::Args;
use libprocess::{Node, os::blocking};
use mesos_client::{failure::Failure, remote::node_at, rest::Rest};
use mesos_services::commands::{self as services, SchedulerFlags};

use crate::{
    Error,
    client::{Client, Quic, Transport},
};

/// Any member can name a stack `events`, but only in a role of its own.
const TRUSTED_ROLE: &str = "services";

#[derive(Args, Debug)]
pub(crate) struct ServiceFlags {
    /// The API nodes, separated by commas [default: those of --stack].
    #[arg(long, value_name = "HOST:PORT")]
    events: Option<String>,
    /// The stack of the package `events` [default: events, if it is in the role services].
    #[arg(long, env = "MESOS_EVENTS_STACK", value_name = "NAME", conflicts_with = "events")]
    stack: Option<String>,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

/// The API nodes. Those of a stack are looked up again after each failure, because an update replaces them.
pub(super) struct Nodes<'a> {
    node: Node,
    stack: Option<(&'a services::Client, &'a ServiceFlags)>,
    /// With the turn for which they were looked up.
    addresses: RefCell<(usize, Vec<SocketAddr>)>,
}

pub(super) fn with(
    flags: &ServiceFlags,
    act: impl AsyncFnOnce(&Client<Nodes<'_>>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Some(list) = &flags.events else {
        return services::Client::with(&flags.scheduler, async |scheduler| {
            let addresses = RefCell::new((0, of_stack(scheduler, flags).await?));
            let node = scheduler.cluster().node.clone();
            act(&Client::new(Nodes { node, stack: Some((scheduler, flags)), addresses })).await
        });
    };
    let addresses = list.split(',').map(|address| node_at(address.trim())).collect::<Result<_, _>>()?;
    blocking::wait(async {
        let connection =
            Rest::open("events", "events", Some(list), mesos_driver::MASTER_PORT, &flags.scheduler.remote).await?;
        let nodes = Nodes { node: connection.cluster.node.clone(), stack: None, addresses: RefCell::new((0, addresses)) };
        connection.run(act(&Client::new(nodes))).await
    })
}

async fn of_stack(scheduler: &services::Client, flags: &ServiceFlags) -> Result<Vec<SocketAddr>, Failure> {
    let name = flags.stack.as_deref().unwrap_or("events");
    let advice = "run `mesos package install events`, or name the API nodes with --events";
    let stack = scheduler.stack(name).await.map_err(|failure| Failure::new(format!("{}; {advice}", failure.why)))?;
    if flags.stack.is_none() && stack.role != TRUSTED_ROLE {
        return Err(Failure::new(format!("the stack events belongs to the role {}; to use it, set --stack", stack.role)));
    }
    let instances = stack.services.iter().filter(|service| service.name == "api").flat_map(|service| &service.instances);
    let ready = instances.filter(|instance| instance.state == "ready").filter_map(|instance| instance.addresses.get("http"));
    let addresses = ready.map(|address| node_at(address)).collect::<Result<Vec<_>, _>>()?;
    if addresses.is_empty() {
        return Err(Failure::new(format!("{name}.api has no ready instance; see `mesos service ps {name}`")));
    }
    Ok(addresses)
}

impl Transport for Nodes<'_> {
    async fn post(&self, turn: usize, path: &str, body: Vec<u8>) -> Result<(u16, Vec<u8>), Error> {
        let looked_up_at = std::mem::replace(&mut self.addresses.borrow_mut().0, turn);
        if let Some((scheduler, flags)) = self.stack
            && looked_up_at != turn
            && let Ok(addresses) = of_stack(scheduler, flags).await
        {
            self.addresses.borrow_mut().1 = addresses;
        }
        let quic = Quic::new(self.node.clone(), self.addresses.borrow().1.clone());
        quic.post(turn, path, body).await
    }

    async fn sleep(&self, time: Duration) {
        self.node.sleep(time).await;
    }
}
