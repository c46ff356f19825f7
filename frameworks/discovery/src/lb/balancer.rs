//! The actor that keeps HAProxy in step with the snapshots. It has its own thread, and blocks while HAProxy starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use libprocess::{internal::collections::Collect, prelude::*};
use serde_json::{Value, json};

use super::{
    Config,
    claims::Claims,
    haproxy, render,
    services::{self, Service},
    stamps::Stamps,
};
use crate::{items, upstream::Kind, watcher::Snapshot};

pub(super) const NAME: &str = "balancer";

/// How long a new load balancer waits for its frameworks, before it uses its previous configuration.
const RESUME_DELAY: Duration = secs(5);

#[derive(Debug)]
pub(super) enum Message {
    Snapshot(Snapshot),
    /// The thumbprint of the ACME account, if there is one. The reply tells whether HAProxy answers its challenges.
    Account(Option<String>, Reply<bool>),
    CheckDue,
    FrameworksLate,
}

impl From<Snapshot> for Message {
    fn from(snapshot: Snapshot) -> Message {
        Message::Snapshot(snapshot)
    }
}

pub(super) struct Balancer {
    config: Config,
    /// The configuration that HAProxy runs with.
    active: Option<String>,
    /// The certificates of `active`, as HAProxy has loaded them.
    loaded: Stamps,
    /// The same certificates, as HAProxy has last refused them.
    refused: Option<Stamps>,
    /// The latest one of each framework.
    snapshots: BTreeMap<Option<Kind>, Value>,
    claims: Claims,
    warnings: BTreeSet<String>,
    /// When unchanged snapshots are applied again, in case a taken port has become free.
    retry_at: Duration,
}

impl Actor for Balancer {
    type Args = Config;
    type Message = Message;

    async fn start(config: Config, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.every(secs(1), "check", || Message::CheckDue);
        if config.command.is_none() {
            ctx.after(RESUME_DELAY, "resume", Message::FrameworksLate);
        }
        let claims = Claims::load(&config.haproxy_config);
        Ok(Balancer {
            config,
            active: None,
            loaded: Stamps::default(),
            refused: None,
            snapshots: BTreeMap::new(),
            claims,
            warnings: BTreeSet::new(),
            retry_at: Duration::ZERO,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let now = ctx.clock().now();
        match message {
            Message::Snapshot(Snapshot(snapshot, reply, kind)) => {
                // A framework that is polled mostly reports the same.
                let is_same = kind.is_some_and(Kind::is_polled) && self.snapshots.get(&kind) == Some(&snapshot);
                self.snapshots.insert(kind, snapshot);
                if !is_same || now >= self.retry_at {
                    self.update(now);
                }
                reply.send(());
            }
            Message::Account(thumbprint, reply) => {
                if thumbprint != self.config.thumbprint {
                    self.config.thumbprint = thumbprint;
                    self.update(now);
                }
                reply.send(self.answers_challenges());
            }
            Message::CheckDue => {
                if self.config.finds_acme_certificates() != self.config.has_acme_certificates {
                    self.update(now);
                }
                self.check_process();
                self.load_replaced_certificates();
            }
            Message::FrameworksLate => self.resume(),
        }
        Ok(())
    }

    async fn stop(&mut self, why: &Exit, _ctx: &mut Context<Self>) {
        if *why == Exit::Shutdown
            && self.config.command.is_none()
            && let Ok(Some(process)) = haproxy::running(&self.config)
        {
            haproxy::drain(process);
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({ "configured": self.active.is_some(), "warnings": self.warnings }))
    }
}

impl Balancer {
    /// Makes HAProxy serve the latest snapshots.
    fn update(&mut self, now: Duration) {
        // Without the first snapshot of one framework, its workloads would lose their claims.
        if self.snapshots.len() < self.config.frameworks().count() {
            return;
        }
        self.config = self.config.for_snapshots(self.snapshots.values());
        let apps = self.snapshots.values().flat_map(|snapshot| items(&snapshot["apps"]));
        let selection = services::select(apps, &self.config, &self.claims);
        let mut warnings = selection.warnings.iter().map(ToString::to_string).collect_set();
        self.claims = selection.claims;
        let applied = self.apply(selection.services, &mut warnings);
        for warning in warnings.difference(&self.warnings) {
            tracing::warn!("{warning}");
        }
        self.warnings = warnings;
        self.retry_at = now + super::REFRESH_PERIOD;
        if let Err(why) = applied {
            tracing::error!("cannot configure HAProxy: {why}");
        }
    }

    fn serves_virtual_hosts(&self) -> bool {
        self.active.as_ref().is_some_and(|text| render::has_section(text, render::VIRTUAL_HOSTS))
    }

    fn answers_challenges(&self) -> bool {
        let has_thumbprint = match (&self.config.thumbprint, &self.active) {
            (Some(thumbprint), Some(text)) => text.contains(thumbprint),
            _ => true,
        };
        self.serves_virtual_hosts() && has_thumbprint
    }

    /// `certificates` must be taken first, so that a file which is replaced during the reload is loaded again.
    fn load(&mut self, text: String, certificates: Stamps) -> Result<(), String> {
        haproxy::load(&self.config, &text)?;
        self.active = Some(text);
        self.loaded = certificates;
        self.refused = None;
        Ok(())
    }

    fn check_process(&self) {
        if self.config.command.is_none()
            && let (Some(text), Ok(None)) = (&self.active, haproxy::running(&self.config))
        {
            let result = haproxy::load(&self.config, text);
            tracing::warn!(?result, "HAProxy had exited; starting it again");
        }
    }

    fn load_replaced_certificates(&mut self) {
        let Some(current) = self.loaded.changed().filter(|current| self.refused.as_ref() != Some(current)) else { return };
        let Some(text) = self.active.clone() else { return };
        match self.load(text, current.clone()) {
            Ok(()) => tracing::info!("reloaded HAProxy for a replaced certificate"),
            Err(why) => {
                tracing::error!("cannot load a replaced certificate, so HAProxy keeps the previous one: {why}");
                self.refused = Some(current);
            }
        }
    }

    /// Serves the previous configuration, so that a restart during an outage of the control plane does not end the service.
    fn resume(&mut self) {
        if self.snapshots.len() >= self.config.frameworks().count() {
            return;
        }
        let Some(text) = haproxy::previous(&self.config) else { return };
        let certificates = Stamps::of(self.config.for_snapshots([]).certificates());
        match self.load(text, certificates) {
            Ok(()) => tracing::warn!("a framework has not answered yet, so HAProxy runs with its previous configuration"),
            Err(why) => tracing::error!("a framework has not answered yet, and the previous configuration fails: {why}"),
        }
    }

    /// Leaves out each section that HAProxy rejects, so that one app's taken port cannot hold up the others.
    fn apply(&mut self, mut services: Vec<Service>, warnings: &mut BTreeSet<String>) -> Result<(), String> {
        let mut config = self.config.clone();
        loop {
            let text = render::render(&services, &self.claims, &config);
            let has_replaced_files = self.loaded.changed().is_some();
            if self.active.as_ref() == Some(&text) && !has_replaced_files {
                return Ok(());
            }
            let Err(why) = self.load(text.clone(), certificates_of(&services, &config)) else {
                tracing::info!(services = services.len(), "reloaded HAProxy");
                return Ok(());
            };
            let section = haproxy::rejected_line(&why).and_then(|line| render::section_at(&text, line)).unwrap_or_default();
            match services.iter().position(|service| service.name == section) {
                Some(index) => drop(services.remove(index)),
                // The running process has a good certificate, so the virtual hosts must not be given up for a bad one.
                None if has_replaced_files && self.serves_virtual_hosts() => return Err(why),
                None if section == render::VIRTUAL_HOSTS && !config.dont_bind_http_https => {
                    config.dont_bind_http_https = true
                }
                None => return Err(why),
            }
            warnings.insert(format!("not exposing {section}: {why}"));
        }
    }
}

fn certificates_of(services: &[Service], config: &Config) -> Stamps {
    let of_services = services.iter().filter_map(|service| service.access.certificate.as_ref()).map(PathBuf::from);
    Stamps::of(config.certificates().into_iter().chain(of_services).collect())
}
