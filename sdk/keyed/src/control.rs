//! Applies the scheduler's settings to the site, and reports the site's state in the sandbox.

#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::prelude::*;
use libprocess_keyed::Site;
use mesos_protocol::messages::task_nodes::keyed::{
    LEFT_FILE, MAX_INSTANCES, NEEDS_FILE, Needs, OUTDATED_FILE, READY_FILE, SETTINGS_FILE, Settings, WAITING_FILE,
};

use crate::revisions::Revisions;

pub(crate) const POLL_INTERVAL: Duration = secs(1);

/// A ready instance stays ready for this long while its site waits, which covers an election.
const ELECTION_GRACE: Duration = secs(6);

pub(crate) async fn read_settings(node: &Node, sandbox: &Path) -> io::Result<Settings> {
    let bytes = node.disk().read(&sandbox.join(SETTINGS_FILE)).await?;
    serde_json::from_slice(&bytes)
        .map_err(|why| io::Error::other(format!("{SETTINGS_FILE} in the sandbox is damaged: {why}; restart the instance")))
}

pub(crate) struct Control {
    node: Node,
    site: Site,
    sandbox: PathBuf,
    settings: Settings,
    ready_until: Duration,
    /// The content of [`WAITING_FILE`].
    reported: String,
    revisions: Revisions,
    /// The content of [`OUTDATED_FILE`].
    outdated: Option<(u64, String)>,
    /// The content of [`NEEDS_FILE`].
    needs: Needs,
}

impl Control {
    pub(crate) fn new(node: Node, site: Site, sandbox: PathBuf, settings: Settings, revisions: Revisions) -> Control {
        Control {
            node,
            site,
            sandbox,
            settings,
            ready_until: Duration::ZERO,
            reported: String::new(),
            revisions,
            outdated: None,
            needs: Needs::default(),
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            // The report comes first, so that the site has had an interval to act on the settings that it refers to.
            if let Err(error) = self.report().await {
                tracing::warn!(%error, "cannot write to the sandbox, so this instance will count as not ready");
            }
            if let Err(error) = self.apply_settings().await {
                tracing::warn!(%error, "cannot follow the service's number of instances");
            }
            if let Err(error) = self.check_revisions().await {
                tracing::warn!(%error, "cannot record which revisions can read the volume");
            }
            self.node.sleep(POLL_INTERVAL).await;
        }
    }

    async fn apply_settings(&mut self) -> Result<(), Exit> {
        let Settings { instances, revision, .. } = read_settings(&self.node, &self.sandbox).await?;
        self.settings.revision = revision;
        if instances != self.settings.instances {
            self.site.resize(instances)?;
            self.settings.instances = instances;
            tracing::info!(instances, "the service has been scaled");
        }
        Ok(())
    }

    async fn check_revisions(&mut self) -> io::Result<()> {
        let Some(revision) = self.settings.revision else { return Ok(()) };
        self.revisions.record(&self.node, revision, self.site.readable_versions()).await?;
        let outdated = self.revisions.last_outdated(&self.site.stored_versions());
        if outdated != self.outdated {
            let line = outdated.as_ref().map(|(revision, what)| format!("{revision} {what}")).unwrap_or_default();
            self.node.disk().write_atomic(&self.sandbox.join(OUTDATED_FILE), line.into_bytes()).await?;
            self.outdated = outdated;
        }
        Ok(())
    }

    /// With this, the scheduler can warn of a change before it makes it.
    async fn report_needs(&mut self) -> io::Result<()> {
        let mut needs = Needs::default();
        for instances in 1..=MAX_INSTANCES {
            let needed = self.site.needs(instances);
            needs.mem.push(needed.memory_bytes.div_ceil(1 << 20));
            needs.volume.push(needed.volume_bytes.div_ceil(1 << 20));
        }
        if needs != self.needs {
            self.node.disk().write_atomic(&self.sandbox.join(NEEDS_FILE), serde_json::to_vec(&needs)?).await?;
            self.needs = needs;
        }
        Ok(())
    }

    async fn report(&mut self) -> io::Result<()> {
        // This comes first, because the scheduler reads it as soon as the instance is ready.
        self.report_needs().await?;
        let now = self.node.clock().now();
        let waiting_for = self.site.waiting_for();
        let replicas = self.site.replicas();
        let is_leaving = self.settings.instance >= self.settings.instances;
        if waiting_for.is_none() {
            self.ready_until = now + ELECTION_GRACE;
        }
        self.mark(READY_FILE, now < self.ready_until).await?;
        if is_leaving {
            self.mark(LEFT_FILE, replicas == 0 && waiting_for.is_none()).await?;
        }

        let message = match waiting_for {
            Some(cause) => cause,
            None if is_leaving && replicas > 0 => format!("moving its replicas to the other instances; {replicas} left"),
            None => String::new(),
        };
        if message != self.reported {
            self.node.disk().write_atomic(&self.sandbox.join(WAITING_FILE), message.clone().into_bytes()).await?;
            self.reported = message;
        }
        Ok(())
    }

    async fn mark(&self, file: &str, is_set: bool) -> io::Result<()> {
        let path = self.sandbox.join(file);
        let disk = self.node.disk();
        if is_set { disk.write_atomic(&path, Vec::new()).await } else { disk.remove(&path).await }
    }
}
