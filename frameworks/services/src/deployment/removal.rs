//! The end of a stack's removal, once its instances have stopped. The stack keeps its services until it is complete.
//!
//! | Step | When |
//! |---|---|
//! | The masters tear its framework down | A service has `scheduler` or `teardown`, and the stack is not merely stopped. |
//! | Its volumes are destroyed | A user has asked to destroy its data. |
//! | The masters delete its framework's state, its generated secrets and its call tokens | The same |
//!
//! Each step can be repeated, so a new leader starts again with the first that is not stored as done.

use std::{sync::Arc, time::Duration};

use mesos_framework::{
    fetch::{Fetch, Fetched, Service as Server},
    prelude::*,
    replicas::Replicas,
    volumes::{Unknown, inventory::Ticket},
};
use serde_json::json;

use super::{Deployment, Phase};
use crate::{revision::Spec, service::Service};

/// The start of the key of a stack's timer, and of its request to the masters.
pub(crate) const KEY: &str = "removal:";
const RETRY_DELAY: Duration = secs(1);

/// The progress under this leader.
#[derive(Default)]
pub(crate) struct Removal {
    /// What the masters were last asked for.
    requested: Option<Request>,
    /// The list of volumes that it waits for.
    ticket: Option<Ticket>,
    has_destroyed_volumes: bool,
    has_destroyed_records: bool,
    /// What it waits for.
    pub(crate) message: Option<String>,
}

#[derive(Clone, Copy)]
enum Request {
    Teardown,
    Destroy,
}

impl Deployment {
    /// Of all revisions that it has, newest first.
    fn specs(&self) -> impl Iterator<Item = &Arc<Spec>> {
        self.revisions.values().rev().flat_map(|revision| revision.services.values())
    }

    /// The member of the stack file by which it runs a framework that goes with it.
    pub(crate) fn own_framework(&self) -> Option<&'static str> {
        let spec = self.specs().find(|spec| spec.service.scheduler || spec.service.teardown)?;
        Some(if spec.service.scheduler { "scheduler" } else { "framework" })
    }

    /// Whether the masters may have framework state, generated secrets or call tokens for it.
    fn may_have_records(&self) -> bool {
        self.own_framework().is_some()
            || self.specs().any(|spec| spec.security.is_some() || spec.service.actors || spec.service.keyed)
    }

    /// The secrets that its tasks name.
    pub(crate) fn used_secrets(&self) -> impl Iterator<Item = &String> {
        let services = self.services.values().map(|service| &service.spec.service);
        services.flat_map(|service| service.secrets.values().chain(service.secret_files.values()))
    }

    /// Whether a step of its removal is left.
    pub(crate) fn is_being_removed(&self) -> bool {
        self.state.awaits_teardown || (self.state.phase == Phase::Destroying && !self.removal.has_destroyed_records)
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.services.values().all(Service::has_stopped)
    }

    fn removal_key(&self) -> String {
        format!("{KEY}{}", self.name())
    }

    /// Call it once it [has stopped](Self::has_stopped). `kept_secrets` are those that other stacks use.
    pub(crate) fn advance_removal(&mut self, masters: Option<Arc<dyn Server>>, kept_secrets: &[String], step: &mut Step) {
        let key = self.removal_key();
        if step.is_fetching(&key) {
            return;
        }
        let (request, route) = if self.state.awaits_teardown {
            (Request::Teardown, "/master/stacks/teardown")
        } else if !self.destroy_volumes(step) {
            return;
        } else if self.may_have_records() {
            (Request::Destroy, "/master/stacks/destroy")
        } else {
            self.removal.has_destroyed_records = true;
            return;
        };
        let identity = &self.state.identity;
        let mut fetch = Fetch::new("POST", route);
        fetch.service = masters;
        fetch.body = Some(json!({
            "name": identity.name,
            "role": identity.role,
            "user": identity.user,
            "runs": self.own_framework(),
            "kept_secrets": kept_secrets,
        }));
        step.fetch(key, fetch);
        self.removal.requested = Some(request);
    }

    /// `result` has the masters' response, or why there is none. Returns whether a step has ended.
    pub(crate) fn on_removal_reply(&mut self, result: Result<Fetched, String>, step: &mut Step) -> bool {
        let why = match result {
            Ok(response) if response.is_success() => None,
            Ok(response) if response.status == 404 => Some("they are recovering, or older than 0.7.0".to_owned()),
            Ok(response) => Some(format!("{:.500}", response.body.trim())),
            Err(why) => Some(why),
        };
        self.removal.message = None;
        match (self.removal.requested.take(), why) {
            // The stack has been started or stopped since the request.
            (None, _) => {}
            (Some(Request::Teardown), None) => {
                self.state.awaits_teardown = false;
                self.save(step);
            }
            (Some(Request::Destroy), None) => self.removal.has_destroyed_records = true,
            (Some(request), Some(why)) => {
                let action = match request {
                    Request::Teardown => "remove its framework",
                    Request::Destroy => "delete its state, secrets and tokens",
                };
                self.removal.message = Some(format!("waiting for the masters to {action}: {why}"));
                step.wake_at(self.removal_key(), step.now() + RETRY_DELAY);
                return false;
            }
        }
        true
    }

    /// Returns whether the master lists none of its volumes. Those on hosts that are away are destroyed when they return.
    fn destroy_volumes(&mut self, step: &mut Step) -> bool {
        if self.removal.has_destroyed_volumes || self.specs().all(|spec| spec.service.volume.is_none()) {
            return true;
        }
        for service in self.services.values_mut() {
            service.destroy_volumes(step);
        }
        let ticket = *self.removal.ticket.get_or_insert_with(|| step.list_volumes());
        if !step.await_volumes(&self.removal_key(), ticket) {
            self.removal.message.get_or_insert_with(|| "waiting for the master to list its volumes".to_owned());
            return false;
        }
        self.removal.ticket = None;

        let unowned = Vec::from_iter(step.unknown_volumes().into_iter().filter(|volume| self.has_made(volume)));
        for volume in &unowned {
            step.destroy_volume(&volume.reserved.owner, &volume.offer.role);
        }
        let undestroyed = step.undestroyed_volumes().iter().filter(|volume| self.has_made(volume));
        self.removal.message = undestroyed.chain(&unowned).next().map(|volume| {
            let (id, host) = (&volume.reserved.owner, &volume.offer.hostname);
            format!("waiting for {host} to destroy the volume {id}; if this lasts, reactivate its agent, or mark it gone")
        });
        self.removal.has_destroyed_volumes = self.removal.message.is_none();
        if !self.removal.has_destroyed_volumes {
            step.wake_at(self.removal_key(), step.now() + RETRY_DELAY);
        }
        self.removal.has_destroyed_volumes
    }

    /// Whether a volume's labels prove that it is this stack's, and not that of another with its name.
    fn has_made(&self, volume: &Unknown) -> bool {
        let identity = &self.state.identity;
        volume.reserved.data_set() == Some(&identity.id)
            && volume.reserved.owner.split('.').next() == Some(&identity.name)
            && volume.offer.role == identity.role
            && volume.reserved.framework_id == volume.offer.framework_id.as_str()
    }
}

impl Service {
    /// Requests the destruction of the volumes that its instances have, or had before they were replaced.
    fn destroy_volumes(&mut self, step: &mut Step) {
        if !self.replicas.all().is_empty() {
            std::mem::replace(&mut self.replicas, Replicas::new(&self.spec.group())).remove(true, step);
        }
        for id in &self.state.replaced_volumes {
            step.destroy_volume(id, &self.spec.stack.role);
        }
        self.change(step, |state| state.replaced_volumes.clear());
    }
}
