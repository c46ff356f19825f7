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

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use libprocess::{Exit, collections::Collect};
use mesos_driver::state::{Store, Write};
use mesos_framework::table::{self, LoadError, Snapshot, batches};
use serde::{Deserialize, Serialize};

use crate::{
    app::{
        Target,
        instance::{Failure, Instance},
    },
    deployment::Record,
    model::{Definition, Id, Time},
};

/// Format 2 has tombstones that keep volumes. A reader of format 1 would destroy those volumes.
const FORMAT: u32 = 2;
const FIRST_FORMAT: u32 = 1;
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

/// The part of [`Head`] that every format has.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

impl Head {
    /// Raises the format. Until a change needs that, an instance of the last release can still take over.
    pub(crate) fn note_kept_volumes(&mut self) {
        self.format = FORMAT;
    }
}

impl Default for Head {
    fn default() -> Head {
        Head { format: FIRST_FORMAT, version: Time::default(), horizon: Time::default() }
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
        Some(value) => batches::put(key, value),
        None => Write::delete(key),
    }
}

/// Bytes that a definition takes in the store, with its key and the store's overhead.
pub(crate) fn size(definition: &Definition) -> usize {
    table::size(definition) + definition.id.as_str().len() + 100
}

/// Reads everything, and fails unless all of it is readable.
pub(crate) async fn load(store: &Store) -> Result<State, Exit> {
    let stored = Snapshot::from_iter(store.list("").await?);
    if let Some(Format { format }) = stored.model(HEAD)? {
        mesos_framework::table::check_format(HEAD, format, FORMAT)?;
    }
    let head: Head = stored.model(HEAD)?.unwrap_or_default();
    let (definitions, uncommitted): (Vec<_>, Vec<_>) = stored
        .models::<Arc<Definition>>("definition/")?
        .into_values()
        .partition(|definition| definition.version <= head.version);
    let deployments = stored.models("deployment/")?.into_values().collect();
    let apps = read_apps(&stored, &definitions)?;
    batches::commit(store, uncommitted.iter().map(|definition| Write::delete(definition_key(definition))).collect()).await?;
    Ok(State { head, definitions, deployments, apps })
}

fn read_apps(stored: &Snapshot, definitions: &[Arc<Definition>]) -> Result<BTreeMap<Id, AppState>, LoadError> {
    let defined: BTreeSet<&Id> = definitions.iter().map(|definition| &definition.id).collect_set();
    let mut apps = BTreeMap::new();
    for (rest, _) in stored.bytes("app/") {
        let error = |why: String| LoadError::new(format!("app/{rest}"), why);
        let id = Id::parse(rest.split(':').next().unwrap_or_default()).map_err(error)?;
        if !defined.contains(&id) {
            return Err(error(format!("{id} is deployed but has no definition")));
        }
        if let Entry::Vacant(entry) = apps.entry(id) {
            let state = AppState::read(stored, entry.key())?;
            entry.insert(state);
        }
    }
    Ok(apps)
}

impl AppState {
    pub(crate) async fn load(store: &Store, id: &Id) -> Result<AppState, Exit> {
        Ok(AppState::read(&Snapshot::from_iter(store.list(app_key(id, "")).await?), id)?)
    }

    fn read(stored: &Snapshot, id: &Id) -> Result<AppState, LoadError> {
        let mut state = AppState::default();
        for (item, _) in stored.bytes(&app_key(id, "")) {
            let key = app_key(id, item);
            match item {
                TARGET => state.target = stored.model(&key)?,
                FAILURE => state.failure = stored.model(&key)?,
                _ => state.instances.extend(stored.model(&key)?.map(|instance| (item.to_owned(), instance))),
            }
        }
        Ok(state)
    }
}
