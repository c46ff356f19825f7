//! Reads the files of a backup whose parts a restore has spread over the instances.

use std::{collections::BTreeMap, io, time::Duration};

use futures_util::future::join_all;
use libprocess::prelude::*;
use parking_lot::Mutex;

use super::{PULL_TIMEOUT, depot::NAME, flatten, protocol::ToDepot};
use crate::{Site, protocol::POLL_TIMEOUT};

/// How long a restore waits for an instance to start, or to start again.
const TIMEOUT: Duration = mins(10);
const RETRY_INTERVAL: Duration = secs(1);

pub(crate) struct Holders {
    site: Site,
    name: String,
    backup: String,
    /// A depot for each file that was found.
    known: Mutex<BTreeMap<u32, Pid<ToDepot>>>,
}

impl Holders {
    pub(super) fn new(site: &Site, name: &str, backup: String) -> Holders {
        Holders { site: site.clone(), name: name.to_owned(), backup, known: Mutex::default() }
    }

    pub(super) async fn read_at(&self, number: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let node = &self.site.node;
        let deadline = node.clock().now() + TIMEOUT;
        loop {
            let known = self.known.lock().get(&number).cloned();
            let cause = match known {
                Some(depot) => {
                    let read =
                        |reply| ToDepot::Read { name: self.name.clone(), number, offset, length: length as u32, reply };
                    match flatten(depot.ask(read, PULL_TIMEOUT).await) {
                        Ok(bytes) => return Ok(bytes.into_vec()),
                        Err(cause) => {
                            self.known.lock().remove(&number);
                            format!("{} does not send it: {cause}", depot.address().node)
                        }
                    }
                }
                None => {
                    let silent = self.locate().await;
                    if self.known.lock().contains_key(&number) {
                        continue;
                    }
                    if silent.is_empty() {
                        return Err(io::Error::new(io::ErrorKind::NotFound, "no instance has it"));
                    }
                    format!("instances {silent:?} do not answer, and no other has it")
                }
            };
            if node.clock().now() >= deadline {
                return Err(io::Error::other(cause));
            }
            node.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns the instances that do not answer.
    async fn locate(&self) -> Vec<u32> {
        let node = &self.site.node;
        let ask = async |at| {
            let depot: Pid<ToDepot> = node.pid(&Address::new(NAME, at));
            let held = depot.ask(|reply| ToDepot::List { name: self.name.clone(), reply }, POLL_TIMEOUT).await.ok()?.ok()?;
            Some((depot, held))
        };
        let answers = join_all(self.site.peer_nodes().into_iter().map(ask)).await;
        let mut silent = Vec::from_iter(0..self.site.config.lock().instances);
        for (depot, held) in answers.into_iter().flatten() {
            silent.retain(|instance| *instance != held.instance);
            if held.backup.as_ref() == Some(&self.backup) {
                self.known.lock().extend(held.numbers.into_iter().map(|number| (number, depot.clone())));
            }
        }
        silent
    }
}
