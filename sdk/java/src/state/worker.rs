//! Runs the operations of one state object in order, on a thread that ends when the object is finalized.

use std::sync::{
    Arc,
    mpsc::{Receiver, SyncSender, sync_channel},
};

use libprocess::os::blocking;
use mesos_driver::state::{Error, StateError, Store, Write};

use super::future::Future;
use crate::{
    cluster::{self, Cluster},
    scheduler::LAST_ADDRESS,
};

const MAX_WAITING: usize = 10_000;

pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: Vec<u8>,
    /// The version that was read, or 0 if the key did not exist.
    pub(super) version: u64,
}

pub(super) enum Operation {
    Fetch(String),
    Store(Arc<Variable>),
    Expunge(Arc<Variable>),
    Names,
}

#[derive(Clone)]
pub(super) enum Outcome {
    /// `None` if another writer came first.
    Variable(Option<Arc<Variable>>),
    Expunged(bool),
    Names(Arc<[String]>),
}

pub(super) struct State {
    operations: SyncSender<(Operation, Arc<Future>)>,
}

impl State {
    pub(super) fn open(namespace: String) -> std::io::Result<State> {
        let (operations, waiting) = sync_channel(MAX_WAITING);
        std::thread::Builder::new().name("libmesos-state".into()).spawn(move || serve(&namespace, &waiting))?;
        Ok(State { operations })
    }

    pub(super) fn begin(&self, operation: Operation) -> Arc<Future> {
        let future = Arc::new(Future::default());
        if self.operations.try_send((operation, future.clone())).is_err() {
            future.complete(Err(format!("{MAX_WAITING} operations on this state are waiting; wait for their futures")));
        }
        future
    }
}

/// It connects at the first operation, because a program may create its driver after its state.
fn serve(namespace: &str, operations: &Receiver<(Operation, Arc<Future>)>) {
    let mut cluster = None;
    let mut store = None;
    for (operation, future) in operations {
        if future.begin() {
            future.complete(blocking::wait(async {
                let store = match &mut store {
                    Some(store) => store,
                    None => store.insert(open(&mut cluster, namespace).await?),
                };
                apply(store, operation).await.map_err(|error| error.to_string())
            }));
        }
    }
    if let Some(cluster) = cluster {
        blocking::wait(cluster.leave());
    }
}

async fn open(cluster: &mut Option<Cluster>, namespace: &str) -> Result<Store, String> {
    let cluster = match cluster {
        Some(cluster) => cluster,
        None => {
            let mut address = LAST_ADDRESS.lock().clone().unwrap_or_default();
            address.master = cluster::variable("MESOS_MASTER")?.or(address.master);
            cluster.insert(Cluster::connect(&address, false).await?)
        }
    };
    Store::joined(&cluster.node, namespace).await.map_err(|error| error.to_string())
}

async fn apply(store: &Store, operation: Operation) -> Result<Outcome, Error> {
    match operation {
        Operation::Fetch(name) => {
            let entry = store.get(&name).await?;
            let (value, version) = entry.map_or((Vec::new(), 0), |entry| (entry.value.to_vec(), entry.version));
            Ok(Outcome::Variable(Some(Arc::new(Variable { name, value, version }))))
        }
        Operation::Store(variable) => {
            let put = Write::put(&variable.name, &variable.value);
            let stored = match store.commit(vec![put.clone().if_version(variable.version)]).await {
                // As in Mesos, a variable that was expunged can be stored again.
                Err(Error::Rejected(StateError::Conflict { actual: 0, .. })) => store.commit(vec![put.if_absent()]).await,
                other => other,
            };
            let with_version = |version| Variable { name: variable.name.clone(), value: variable.value.clone(), version };
            Ok(Outcome::Variable(unless_conflict(stored)?.map(with_version).map(Arc::new)))
        }
        Operation::Expunge(variable) if variable.version == 0 => Ok(Outcome::Expunged(false)),
        Operation::Expunge(variable) => {
            let deleted = store.commit(vec![Write::delete(&variable.name).if_version(variable.version)]).await;
            Ok(Outcome::Expunged(unless_conflict(deleted)?.is_some()))
        }
        Operation::Names => Ok(Outcome::Names(store.list("").await?.into_iter().map(|entry| entry.key).collect())),
    }
}

fn unless_conflict(result: Result<u64, Error>) -> Result<Option<u64>, Error> {
    match result {
        Err(Error::Rejected(StateError::Conflict { .. })) => Ok(None),
        other => other.map(Some),
    }
}
