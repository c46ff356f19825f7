//! Resolves and contacts seeds.

use std::io;

use super::*;
use crate::runtime::os::{blocking, names};

/// All seeds, with the resolution state of host names.
#[derive(Default)]
pub(super) struct Seeds(BTreeMap<Seed, Looked>);

/// The resolution state of a host name.
#[derive(Default)]
struct Looked {
    /// The addresses from the last successful lookup.
    found: Vec<SocketAddr>,
    /// A lookup is in progress.
    looking: bool,
    /// The last lookup's error.
    failed: Option<String>,
}

impl Seeds {
    pub(super) fn add(&mut self, seeds: Vec<Seed>, me: SocketAddr) {
        for seed in seeds.into_iter().filter(|seed| *seed != Seed::At(me)) {
            self.0.entry(seed).or_default();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn all(&self) -> Vec<Seed> {
        self.0.keys().cloned().collect()
    }

    /// Takes over a failed incarnation's seeds. Its pending lookups will never report a result.
    pub(super) fn of_former_incarnation(mut self) -> Seeds {
        self.0.values_mut().for_each(|looked| looked.looking = false);
        self
    }

    /// The seeds that are not currently members.
    pub(super) fn absent(&self, is_present: impl Fn(&SocketAddr) -> bool) -> impl Iterator<Item = Seed> {
        let absent = self.0.iter().filter(move |(seed, looked)| match seed {
            Seed::At(address) => !is_present(address),
            Seed::Host { .. } => !looked.found.iter().any(&is_present),
        });
        absent.map(|(seed, _)| seed.clone())
    }
}

impl Membership {
    /// Pings a seed, resolving its name first if necessary.
    pub(super) fn try_seed(&mut self, seed: Seed, ctx: &mut Context<Self>) {
        match &seed {
            Seed::At(address) => self.ping(*address),
            Seed::Host { name, port } => {
                let Some(looked) = self.seeds.0.get_mut(&seed) else { return };
                // One lookup at a time, in case the resolver hangs.
                if std::mem::replace(&mut looked.looking, true) {
                    return;
                }
                let (name, port) = (name.clone(), *port);
                let found = blocking::run(move || names::addresses_of(&name, port));
                ctx.pipe(found, move |found| Message::Found(seed, found));
            }
        }
    }

    /// Pings all resolved addresses, since any of them will do.
    pub(super) fn on_found(&mut self, seed: Seed, found: io::Result<Vec<SocketAddr>>) {
        let Some(looked) = self.seeds.0.get_mut(&seed) else { return };
        looked.looking = false;
        match found {
            Ok(found) => {
                looked.failed = None;
                looked.found = found.clone();
                found.into_iter().filter(|node| !self.view.is_present(node)).for_each(|node| self.ping(node));
            }
            Err(error) => {
                let why = error.to_string();
                // Log only when the error changes: the lookup is retried every few seconds.
                if looked.failed.as_ref() != Some(&why) {
                    tracing::warn!(%seed, why, "cannot resolve seed node; will retry");
                    looked.failed = Some(why);
                }
            }
        }
    }
}
