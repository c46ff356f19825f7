//! The layout of Marathon's state in the masters' replicated store. All values are JSON.
//!
//! | Key | Value | Writer |
//! |---|---|---|
//! | `head` | [`Head`] | registry |
//! | `definition/VERSION/ID` | [`Definition`] | registry |
//! | `deployment/VERSION` | [`Record`] | registry |
//! | `app/ID:target`, `app/ID:failure`, `app/ID:INSTANCE` | [`Target`], [`Failure`], [`Instance`] | the app's actor |
//! | `destroy/INSTANCE` | A [request to destroy volumes](mesos_framework::volumes::requests) | the app's actor, or the API |
//!
//! A change may need several batches. Writing `head` commits it, and loading discards definitions that are newer.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::Exit;
use mesos_driver::state::{Entry, Store, Write};
use mesos_framework::table;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    app::{
        Target,
        instance::{Failure, Instance},
    },
    deployment::Record,
    model::{Definition, Id, Time},
};

const FORMAT: u32 = 1;
pub(crate) const HEAD: &str = "head";
pub(crate) const TARGET: &str = "target";
pub(crate) const FAILURE: &str = "failure";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Head {
    format: u32,
    /// The last committed change.
    pub(crate) version: Time,
    /// Before this version, the history lacks removed apps.
    pub(crate) horizon: Time,
}

impl Default for Head {
    fn default() -> Head {
        Head { format: FORMAT, version: Time::default(), horizon: Time::default() }
    }
}

/// What one app's actor stores.
#[derive(Default)]
pub(crate) struct AppState {
    pub(crate) target: Option<Target>,
    pub(crate) failure: Option<Failure>,
    pub(crate) instances: BTreeMap<String, Instance>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) head: Head,
    /// Oldest first.
    pub(crate) definitions: Vec<Arc<Definition>>,
    pub(crate) deployments: Vec<Record>,
    pub(crate) apps: BTreeMap<Id, AppState>,
}

pub(crate) fn definition_key(definition: &Definition) -> String {
    format!("definition/{}{}", definition.version, definition.id)
}

pub(crate) fn deployment_key(record: &Record) -> String {
    format!("deployment/{}", record.version)
}

pub(crate) fn app_key(id: &Id, item: &str) -> String {
    format!("app{id}:{item}")
}

pub(crate) fn put_or_delete(key: String, value: Option<&impl Serialize>) -> Write {
    match value {
        Some(value) => table::put(key, value),
        None => Write::delete(key),
    }
}

/// Bytes that a definition takes in the store, with its key and the store's overhead.
pub(crate) fn size(definition: &Definition) -> usize {
    table::size(definition) + definition.id.as_str().len() + 100
}

pub(crate) fn damaged(what: impl std::fmt::Display) -> Exit {
    Exit::failed(format!("Marathon's stored state is damaged: {what}; no task was touched; restore a backup of the masters"))
}

fn decode<T: DeserializeOwned>(entry: &Entry) -> Result<T, Exit> {
    serde_json::from_slice(&entry.value).map_err(|error| damaged(format!("cannot read {}: {error}", entry.key)))
}

/// Reads everything, and fails unless all of it is readable.
pub(crate) async fn load(store: &Store) -> Result<State, Exit> {
    let (entries, mut state) = (store.list("").await?, State::default());
    if let Some(entry) = entries.iter().find(|entry| entry.key == HEAD) {
        let format = &decode::<Value>(entry)?["format"];
        if *format != FORMAT {
            return Err(Exit::failed(format!(
                "Marathon's state has format {format}, but this release reads {FORMAT}; upgrade it"
            )));
        }
        state.head = decode(entry)?;
    }
    let mut uncommitted = Vec::new();
    for entry in entries {
        match entry.key.split_once('/') {
            Some(("definition", _)) => match decode::<Definition>(&entry)? {
                definition if definition.version <= state.head.version => state.definitions.push(Arc::new(definition)),
                _ => uncommitted.push(Write::delete(&entry.key)),
            },
            Some(("deployment", _)) => state.deployments.push(decode(&entry)?),
            Some(("app", rest)) => {
                let id = Id::parse(rest.split(':').next().unwrap_or_default()).map_err(damaged)?;
                state.apps.entry(id).or_default().read(&entry)?;
            }
            _ => {}
        }
    }
    let defined: std::collections::BTreeSet<&Id> = state.definitions.iter().map(|definition| &definition.id).collect();
    if let Some(id) = state.apps.keys().find(|id| !defined.contains(id)) {
        return Err(damaged(format!("{id} is deployed but has no definition")));
    }
    table::commit(store, uncommitted).await?;
    Ok(state)
}

impl AppState {
    pub(crate) async fn load(store: &Store, id: &Id) -> Result<AppState, Exit> {
        let mut state = AppState::default();
        store.list(app_key(id, "")).await?.iter().try_for_each(|entry| state.read(entry))?;
        Ok(state)
    }

    fn read(&mut self, entry: &Entry) -> Result<(), Exit> {
        match entry.key.rsplit(':').next().unwrap_or_default() {
            TARGET => self.target = Some(decode(entry)?),
            FAILURE => self.failure = Some(decode(entry)?),
            instance => drop(self.instances.insert(instance.to_owned(), decode(entry)?)),
        }
        Ok(())
    }
}
