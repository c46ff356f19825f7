//! The actor that keeps HAProxy in step with the snapshots. It has its own thread, and blocks while HAProxy starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use libprocess::{collections::Collect, prelude::*};
use serde_json::{Value, json};

use super::{
    Config,
    claims::Claims,
    fallback::{Contents, Fallback},
    haproxy, render,
    reporter::{Problems, problems_of},
    services::{self, Service, Warning},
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
    /// The routes of a framework's workloads that are not served.
    Problems(Kind, Reply<Problems>),
    /// HAProxy is to go on serving after the actor has stopped.
    KeepHaproxy(Reply<()>),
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
    /// The same certificates, at the last change that has caused a reload. A reload that fails is not repeated each second.
    attempted: Option<Stamps>,
    fallback: Fallback,
    /// The latest one of each framework.
    snapshots: BTreeMap<Option<Kind>, Value>,
    claims: Claims,
    warnings: BTreeSet<String>,
    problems: BTreeMap<Option<Kind>, Problems>,
    /// When unchanged snapshots are applied again, in case a taken port has become free.
    retry_at: Duration,
    keeps_haproxy: bool,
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
        let fallback = Fallback::new(&config.haproxy_config);
        Ok(Balancer {
            config,
            active: None,
            loaded: Stamps::default(),
            attempted: None,
            fallback,
            snapshots: BTreeMap::new(),
            claims,
            warnings: BTreeSet::new(),
            problems: BTreeMap::new(),
            retry_at: Duration::ZERO,
            keeps_haproxy: false,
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
            Message::Problems(kind, reply) => reply.send(self.problems.get(&Some(kind)).cloned().unwrap_or_default()),
            Message::KeepHaproxy(reply) => {
                self.keeps_haproxy = true;
                reply.send(());
            }
            Message::CheckDue => {
                if self.config.finds_acme_certificates() != self.config.has_acme_certificates {
                    self.update(now);
                }
                self.load_replaced_certificates(now);
                self.check_process();
            }
            Message::FrameworksLate => self.resume(),
        }
        Ok(())
    }

    async fn stop(&mut self, why: &Exit, _ctx: &mut Context<Self>) {
        if *why == Exit::Shutdown
            && !self.keeps_haproxy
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
    fn has_all_snapshots(&self) -> bool {
        self.snapshots.len() >= self.config.frameworks().count()
    }

    /// Makes HAProxy serve the latest snapshots.
    fn update(&mut self, now: Duration) {
        // Without the first snapshot of one framework, its workloads would lose their claims.
        if !self.has_all_snapshots() {
            return;
        }
        self.config = self.config.for_snapshots(self.snapshots.values());
        let apps = self.snapshots.values().flat_map(|snapshot| items(&snapshot["apps"]));
        let selection = services::select(apps, &self.config, &self.claims);
        let mut warnings = selection.warnings.iter().map(ToString::to_string).collect_set();
        self.claims = selection.claims;
        let mut unserved = selection.warnings;
        let exposed = Vec::from_iter(selection.services.iter().flat_map(|service| service.apps.clone()));
        let applied = self.apply(selection.services, &mut warnings, &mut unserved);
        for warning in warnings.difference(&self.warnings) {
            tracing::warn!("{warning}");
        }
        self.warnings = warnings;
        self.retry_at = now + super::REFRESH_PERIOD;
        if let Err(why) = applied {
            tracing::error!("cannot configure HAProxy: {why}");
            unserved.extend(exposed.iter().map(|app| Warning::new(app, format!("cannot configure HAProxy: {why}"))));
        }
        let problems = |snapshot| problems_of(snapshot, &unserved, self.config.has_users);
        self.problems = self.snapshots.iter().map(|(kind, snapshot)| (*kind, problems(snapshot))).collect_map();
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

    fn load_replaced_certificates(&mut self, now: Duration) {
        let Some(current) = self.loaded.changed().filter(|current| self.attempted.as_ref() != Some(current)) else { return };
        self.attempted = Some(current.clone());
        tracing::info!("a certificate file has changed");
        if self.has_all_snapshots() {
            self.update(now);
        } else if let Some(text) = self.active.clone()
            && let Err(why) = self.load(text, current)
        {
            tracing::error!("cannot load a replaced certificate, so HAProxy keeps the previous one: {why}");
        }
    }

    /// Serves the previous configuration, so that a restart during an outage of the control plane does not end the service.
    fn resume(&mut self) {
        if self.has_all_snapshots() {
            return;
        }
        let Some(text) = haproxy::previous(&self.config) else { return };
        let certificates = Stamps::of(self.config.for_snapshots([]).certificates());
        match self.load(text, certificates) {
            Ok(()) => tracing::warn!("a framework has not answered yet, so HAProxy runs with its previous configuration"),
            Err(why) => tracing::error!("a framework has not answered yet, and the previous configuration fails: {why}"),
        }
    }

    /// Leaves out each section that HAProxy rejects, so that one app's taken port cannot hold up the others. Before that, it
    /// tries the section with the earlier contents of its certificate files.
    fn apply(
        &mut self,
        mut services: Vec<Service>,
        warnings: &mut BTreeSet<String>,
        unserved: &mut BTreeSet<Warning>,
    ) -> Result<(), String> {
        let mut config = self.config.clone();
        let has_replaced_files = self.loaded.changed().is_some();
        let of_services = Vec::from_iter(services.iter().filter_map(|service| service.access.certificate.clone()));
        let stamps = Stamps::of(config.certificates().into_iter().chain(of_services.iter().map(PathBuf::from)).collect());
        let own_paths = config.ssl_certs.iter().chain(&of_services);
        let mut contents = own_paths.map(|path| (path.clone(), Contents::read(path))).collect_map();
        let mut substituted = BTreeSet::new();
        loop {
            let text = render::render(&services, &self.claims, &config);
            if self.active.as_ref() == Some(&text) && !has_replaced_files {
                return Ok(());
            }
            let Err(why) = self.load(text.clone(), stamps.clone()) else {
                tracing::info!(services = services.len(), "reloaded HAProxy");
                contents.retain(|path, _| !substituted.contains(path));
                self.fallback.record(contents, &substituted);
                return Ok(());
            };
            let section = haproxy::rejected_line(&why).and_then(|line| render::section_at(&text, line)).unwrap_or_default();
            let index = services.iter().position(|service| service.name == section);
            let paths = match index {
                Some(index) => services[index].access.certificate.as_mut_slice(),
                None if section == render::VIRTUAL_HOSTS => config.ssl_certs.as_mut_slice(),
                None => return Err(why),
            };
            if let Some(refused) = self.substitute_one(paths, &why)? {
                warnings.insert(format!("serving the previous certificate of {refused} until you correct it: {why}"));
                substituted.insert(refused);
                continue;
            }
            match index {
                Some(index) => {
                    let Service { apps, index, .. } = services.remove(index);
                    unserved.extend(apps.iter().map(|app| Warning::new(app, format!("port {index} is not exposed: {why}"))));
                }
                None if !config.dont_bind_http_https => {
                    config.dont_bind_http_https = true;
                    let apps =
                        services.iter().filter(|service| !service.routes.is_empty()).flat_map(|service| &service.apps);
                    unserved.extend(apps.map(|app| Warning::new(app, format!("no virtual host is served: {why}"))));
                }
                None => return Err(why),
            }
            warnings.insert(format!("not exposing {section}: {why}"));
        }
    }

    /// Points one path whose file was replaced at a copy of the earlier file, and returns the original path.
    fn substitute_one(&self, paths: &mut [String], alert: &str) -> Result<Option<String>, String> {
        // Most alerts name the file.
        let (named, others): (Vec<_>, Vec<_>) = paths.iter_mut().partition(|path| alert.contains(path.as_str()));
        for path in named.into_iter().chain(others) {
            let copy = self.fallback.substitute(path);
            if let Some(copy) =
                copy.map_err(|error| format!("{alert}; cannot write a copy of the previous file: {error}"))?
            {
                return Ok(Some(std::mem::replace(path, copy)));
            }
        }
        Ok(None)
    }
}
