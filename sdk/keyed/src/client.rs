//! Finds a keyed type by its stable name.

use std::fmt::Debug;

use libprocess::Wire;
use libprocess_keyed::{KeyedName, Keys};
use mesos_protocol::messages::task_nodes::split_name;
use mesos_task::{Client, Error};

/// The keys of the type `name` in `stack`, which is `STACK` or `STACK.SERVICE`.
///
/// The result and its PIDs keep working when the service's instances restart or move.
///
/// # Errors
/// No master answers, or this client may reach no such service. The type is first contacted by a call.
pub async fn connect_to<M: Wire + Debug>(client: &Client, stack: &str, name: KeyedName<M>) -> Result<Keys<M>, Error> {
    if stack.contains('/') {
        return Err(Error::NotDelivered(format!("{stack:?} is not the name of a stack; leave out the / and what follows")));
    }
    connect(client, &format!("{stack}/{name}")).await
}

/// Like [`connect_to`], with the stack and the type in one string: `STACK/TYPE` or `STACK.SERVICE/TYPE`, such as `bank/account`.
pub async fn connect<M: Wire + Debug>(client: &Client, name: &str) -> Result<Keys<M>, Error> {
    let Some((_, type_name)) = split_name(name) else {
        return Err(Error::NotDelivered(format!("{name:?} does not name a keyed type; write it like bank/account")));
    };
    let named = client.actor::<M>(name).await?;
    let look_up = move || {
        let named = named.clone();
        async move { Vec::from_iter(named.pids().await.iter().map(|pid| pid.address().node)) }
    };
    let keys = Keys::connect_with(client.node(), type_name, look_up).await;
    keys.map_err(|why| Error::NotDelivered(format!("cannot reach {name}: {why}")))
}
