//! What all instances have of removed types, and the deletion of one.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use libprocess::prelude::*;

use super::{Kept, Listing, NAME, ToKeeper};
use crate::Site;

const TIMEOUT: Duration = secs(2);

/// Why the data of a keyed type was not deleted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteTypeError {
    /// Nothing was deleted.
    #[error("instance {instance} runs the keyed type {name}; deploy a program that does not start it first")]
    Running {
        /// The type's stored name.
        name: String,
        /// One of the instances that run it.
        instance: u32,
    },
    /// These instances may still run the type. Nothing was deleted.
    #[error("instances {0:?} do not answer; start them, and try again")]
    Silent(Vec<u32>),
    /// No instance has data under this name.
    #[error("no instance has data of a removed keyed type {0:.100?}; `mesos status` names such types")]
    NotFound(String),
    /// Other instances may have deleted their data.
    #[error("instance {instance} has not deleted its data: {cause}; repeat the request")]
    Incomplete {
        /// The first instance that has failed.
        instance: u32,
        /// Its error.
        cause: String,
    },
}

#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) answers: Vec<(Pid<ToKeeper>, Listing)>,
    /// The instances that have not answered.
    pub(crate) silent: Vec<u32>,
}

impl Survey {
    pub(crate) async fn take(site: &Site) -> Survey {
        let node = &site.node;
        let ask = async |at| {
            let keeper: Pid<ToKeeper> = node.pid(&Address::new(NAME, at));
            let listing = keeper.ask(ToKeeper::List, TIMEOUT).await.ok()?.ok()?;
            Some((keeper, listing))
        };
        let answers = Vec::from_iter(join_all(site.peer_nodes().into_iter().map(ask)).await.into_iter().flatten());
        let mut silent = Vec::from_iter(0..site.config.lock().instances);
        silent.retain(|instance| answers.iter().all(|(_, listing)| listing.instance != *instance));
        Survey { answers, silent }
    }

    pub(crate) fn instance_running(&self, name: &str) -> Option<u32> {
        self.answers.iter().find(|(_, listing)| listing.started.contains(name)).map(|(_, listing)| listing.instance)
    }

    pub(crate) fn removed_names(&self) -> BTreeSet<&str> {
        self.answers.iter().flat_map(|(_, listing)| listing.removed.keys()).map(String::as_str).collect()
    }

    /// A removed type of which all instances have only a note.
    pub(crate) fn lost_name(&self) -> Option<&str> {
        let has_data = |listing: &Listing, name: &str| {
            listing.started.contains(name) || listing.removed.get(name).is_some_and(|kept| !matches!(kept, Kept::Elsewhere))
        };
        let is_lost =
            |name: &&str| self.silent.is_empty() && !self.answers.iter().any(|(_, listing)| has_data(listing, name));
        self.removed_names().into_iter().find(is_lost)
    }
}

pub(crate) async fn delete(site: &Site, name: &str, caller: &str) -> Result<(), DeleteTypeError> {
    let survey = Survey::take(site).await;
    if let Some(instance) = survey.instance_running(name) {
        return Err(DeleteTypeError::Running { name: name.to_owned(), instance });
    }
    if !survey.silent.is_empty() {
        return Err(DeleteTypeError::Silent(survey.silent));
    }
    if !survey.removed_names().contains(name) {
        return Err(DeleteTypeError::NotFound(name.to_owned()));
    }
    let ask = async |(keeper, listing): &(Pid<ToKeeper>, Listing)| {
        let request = |reply| ToKeeper::Delete { name: name.to_owned(), caller: caller.to_owned(), reply };
        let result = keeper.ask(request, TIMEOUT).await.unwrap_or_else(|cause| Err(cause.to_string()));
        result.map_err(|cause| DeleteTypeError::Incomplete { instance: listing.instance, cause })
    };
    join_all(survey.answers.iter().map(ask)).await.into_iter().collect()
}
