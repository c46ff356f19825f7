//! The actor that keeps HAProxy in step with the snapshots. It has its own thread, and blocks while HAProxy starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{internal::collections::Collect, prelude::*};
use serde_json::{Value, json};

use super::{
    Config,
    claims::Claims,
    haproxy, render,
    services::{self, Service},
};
use crate::{items, upstream::Kind, watcher::Snapshot};

#[derive(Debug)]
pub(super) enum Message {
    Snapshot(Snapshot),
    CheckProcess,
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
        if config.command.is_none() {
            ctx.every(secs(1), "check", || Message::CheckProcess);
        }
        let claims = Claims::load(&config.haproxy_config);
        Ok(Balancer {
            config,
            active: None,
            snapshots: BTreeMap::new(),
            claims,
            warnings: BTreeSet::new(),
            retry_at: Duration::ZERO,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Snapshot(Snapshot(snapshot, reply, kind)) => {
                // A framework that is polled mostly reports the same.
                let now = ctx.clock().now();
                let is_same = kind.is_some_and(Kind::is_polled) && self.snapshots.get(&kind) == Some(&snapshot);
                self.snapshots.insert(kind, snapshot);
                // Without the first snapshot of one framework, its workloads would lose their claims.
                if self.snapshots.len() < self.config.frameworks().count() || (is_same && now < self.retry_at) {
                    reply.send(());
                    return Ok(());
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
                reply.send(());
            }
            Message::CheckProcess => {
                if let (Some(text), Ok(None)) = (&self.active, haproxy::running(&self.config)) {
                    let result = haproxy::load(&self.config, text);
                    tracing::warn!(?result, "HAProxy had exited; starting it again");
                }
            }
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
    /// Leaves out each section that HAProxy rejects, so that one app's taken port cannot hold up the others.
    fn apply(&mut self, mut services: Vec<Service>, warnings: &mut BTreeSet<String>) -> Result<(), String> {
        let mut config = self.config.clone();
        loop {
            let text = render::render(&services, &self.claims, &config);
            if self.active.as_ref() == Some(&text) {
                return Ok(());
            }
            let Err(why) = haproxy::load(&config, &text) else {
                tracing::info!(services = services.len(), "reloaded HAProxy");
                self.active = Some(text);
                return Ok(());
            };
            let section = haproxy::rejected_line(&why).and_then(|line| render::section_at(&text, line)).unwrap_or_default();
            match services.iter().position(|service| service.name == section) {
                Some(index) => drop(services.remove(index)),
                None if section == render::VIRTUAL_HOSTS && !config.dont_bind_http_https => {
                    config.dont_bind_http_https = true
                }
                None => return Err(why),
            }
            warnings.insert(format!("not exposing {section}: {why}"));
        }
    }
}
