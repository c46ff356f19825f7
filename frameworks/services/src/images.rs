//! Keeps each revision to the images that its tags meant when it was deployed.
//!
//! | Tag | Resolved by |
//! |---|---|
//! | New to the stack | The agent of the first task that runs it |
//! | In a stored revision | An agent that is [asked](lookup) at the deploy, so that instances restart only if the tag has moved |

pub(crate) mod lookup;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::collections::Collect;
use mesos_framework::{container::with_image, prelude::*, replicas::index_of};
use mesos_protocol::{
    container::ContainerInfo,
    images::{ImageDigest, fresh_container, is_tag},
};
use serde::{Deserialize, Serialize};

use crate::{
    deployment::Deployment,
    model::UpRequest,
    revision::{Revision, Spec},
    service::{Part, Service},
    storage,
};

/// The image that a tag stands for in a revision. Two revisions share a service's instances only if their pins are equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Pin {
    /// No agent has reported a digest since the revision with this number was deployed.
    PendingSince(u64),
    Digest(ImageDigest),
}

/// By tag. The revisions of release 0.6.0 have none, and run what each agent has cached.
pub(crate) type Pins = BTreeMap<String, Pin>;

impl UpRequest {
    /// Whether it only starts the stack as it is.
    fn keeps_revision(&self) -> bool {
        self.source.is_none() && self.package.is_none() && self.options.is_empty()
    }
}

impl Spec {
    fn tag(&self) -> Option<&String> {
        Some(&self.program.image).filter(|name| !name.is_empty() && is_tag(name))
    }

    /// The container of its tasks, if they have an image.
    pub(crate) fn image_container(&self) -> Option<ContainerInfo> {
        let name = &self.program.image;
        match &self.pin {
            _ if name.is_empty() => None,
            None => Some(with_image(name.clone(), false, None)),
            Some(Pin::PendingSince(_)) => Some(fresh_container(name)),
            Some(Pin::Digest(digest)) => {
                let mut container = fresh_container(name);
                digest.pin(&mut container);
                Some(container)
            }
        }
    }

    /// Whether a task's status shows another image than its pin. Archives may differ between agents, so they never count.
    pub(crate) fn has_other_image_than(&self, status: &TaskStatus) -> bool {
        match (&self.pin, ImageDigest::reported_in(status)) {
            (Some(Pin::Digest(pinned)), Some(reported)) => {
                pinned.is_pullable() && reported.is_pullable() && *pinned != reported
            }
            _ => false,
        }
    }

    /// Why the instances of `before` are updated, if the same tag stands for another image.
    pub(crate) fn describe_moved_tag(&self, before: &Spec) -> Option<String> {
        let tag = &self.program.image;
        if *tag != before.program.image || self.pin == before.pin {
            return None;
        }
        Some(match (&before.pin, &self.pin) {
            (Some(Pin::Digest(_)), Some(Pin::Digest(digest))) => format!("to run {tag} as {digest}"),
            (_, Some(Pin::Digest(digest))) => format!("to run {tag} as {digest}, since the digest that they run is unknown"),
            (_, Some(Pin::PendingSince(_))) => {
                format!("to run what {tag} means now, since no agent has reported its digest")
            }
            (_, None) => format!("to run {tag} as their agents have cached it"),
        })
    }
}

/// The pins for the stack's next revision. `draft` is that revision without pins, and `number` is unused so far.
pub(crate) fn choose(stack: &Deployment, draft: &Revision, number: u64, request: &UpRequest) -> Pins {
    let current =
        stack.revisions.get(&stack.state.revision).map(|current| current.record.images.clone()).unwrap_or_default();
    if request.keeps_revision() {
        return current;
    }
    let pin = |tag: &String| match (request.images.get(tag), current.get(tag)) {
        (Some(Some(digest)), _) => Pin::Digest(digest.clone()),
        (None, Some(pending @ Pin::PendingSince(_))) => pending.clone(),
        _ => Pin::PendingSince(number),
    };
    let tags: BTreeSet<&String> = draft.services.values().filter_map(|spec| spec.tag()).collect_set();
    tags.into_iter().map(|tag| (tag.clone(), pin(tag))).collect_map()
}

impl Service {
    /// The specification of an instance's or a run's task, unless the task is known to be running.
    fn spec_of_starting(&self, task: &Task) -> Option<&Arc<Spec>> {
        match Part::of(&task.owner) {
            Part::Instance => {
                let replica = self.replicas.all().get(&index_of(&task.owner)?)?;
                let run = replica.runs().find(|run| run.task == task.id && !run.is_running)?;
                Some(self.spec_of(run.version))
            }
            Part::Run => {
                let run = self.run_of(&task.owner).filter(|run| run.view.task.as_ref() == Some(&task.id))?;
                Some(self.spec_of_run(run))
            }
            Part::StandIn => None,
        }
    }
}

impl Deployment {
    /// Records the first digest that is reported for a tag, and stops an instance that has got another image meanwhile. Call
    /// it before the service gets the status.
    pub(crate) fn note_image(&mut self, service: &str, task: &Task, status: &TaskStatus, step: &mut Step) {
        let Some(digest) = ImageDigest::reported_in(status) else { return };
        let Some(service) = self.services.get_mut(service) else { return };
        let Some(spec) = service.spec_of_starting(task).cloned() else { return };
        if let Some(pending @ Pin::PendingSince(_)) = &spec.pin {
            self.resolve_tag(&spec.program.image, pending, &digest, step);
        } else if spec.has_other_image_than(status) && Part::of(&task.owner) == Part::Instance {
            service.replicas.stop(task, step);
        }
    }

    fn resolve_tag(&mut self, tag: &str, pending: &Pin, digest: &ImageDigest, step: &mut Step) {
        let identity = &self.state.identity;
        for (number, revision) in &mut self.revisions {
            if revision.record.images.get(tag) != Some(pending) {
                continue;
            }
            let mut record = revision.record.clone();
            record.images.insert(tag.to_owned(), Pin::Digest(digest.clone()));
            storage::put(step, storage::revision(&identity.name, number), &record);
            *revision = Revision::new(identity, *number, record).expect("only a pin has changed");
        }
        self.link_specs();
    }
}
