//! The actor `certificates`. In each round it installs the certificates that the masters have, starts an order if one is due,
//! and reports the state of this balancer's certificates. It has its own thread, and blocks while it uses files.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::prelude::*;
use mesos_access::balancers::{CertificateStatus, MAX_ITEMS, Report};
use serde_json::json;

use super::{
    Error, MAX_DOMAINS,
    authority::Authority,
    directory::Directory,
    masters::Masters,
    orders::Orderer,
    records::{Attempt, Attempts, Names, next_order},
    validity::{Validity, date},
};
use crate::lb::{Config, balancer, fallback, stamps::files_of};

pub(super) const ROUND_PERIOD: Duration = secs(3);
const ROUND: &str = "round";
/// Until then, HAProxy may be waiting for the first snapshots.
const START_GRACE: Duration = secs(15);

const REFUSED: &str = "HAProxy refuses the file, and serves its previous certificate; see the load balancer's log";
const NOT_LISTENING: &str = "HAProxy does not serve --http-port; see the load balancer's log";

#[derive(Clone)]
pub(in crate::lb) struct Args {
    masters: Masters,
    /// `None` without ACME.
    orderer: Option<Orderer>,
    directory: Directory,
    /// `--ssl-certs`.
    files: Vec<String>,
    haproxy_config: PathBuf,
    /// This balancer's name in reports.
    name: String,
}

impl Args {
    /// Checks the settings, and prepares the directory. `None` if there is nothing to keep or to report.
    pub(in crate::lb) fn prepare(node: &Node, config: &Config) -> Result<Option<Args>, Error> {
        let (flags, directory) = (&config.acme, config.certificate_directory());
        let Some(masters) = &config.masters else { return Ok(None) };
        if !flags.is_enabled() && config.ssl_certs.is_empty() {
            return Ok(None);
        }
        let masters = Masters::new(node, masters)?;
        let name = SocketAddr::new(node.address().ip(), config.https_port).to_string();
        let mut orderer = None;
        if let Some(url) = &flags.acme_directory {
            let mut domains = flags.acme_domains.clone();
            domains.sort();
            domains.dedup();
            if domains.len() > MAX_DOMAINS {
                return Err(Error::TooManyDomains);
            }
            let authority = Authority::new(node, url.clone(), flags.acme_ca_file.as_deref())?;
            directory.prepare(&domains)?;
            let (node, masters, holder) = (node.clone(), masters.clone(), name.clone());
            orderer = Some(Orderer { node, masters, authority, names: Names::new(url), domains, holder });
        }
        Ok(Some(Args {
            masters,
            orderer,
            directory,
            files: config.ssl_certs.clone(),
            haproxy_config: config.haproxy_config.clone(),
            name,
        }))
    }
}

#[derive(Debug)]
pub(in crate::lb) enum Message {
    RoundDue,
    OrderEnded(Result<(), Error>),
}

pub(in crate::lb) struct Keeper {
    args: Args,
    balancer: Pid<balancer::Message>,
    started: Duration,
    is_ordering: bool,
    /// Why the last order could not even be recorded.
    order_error: Option<String>,
    /// An error is logged once.
    last_error: Option<String>,
    statuses: Vec<CertificateStatus>,
}

/// What a round has learnt about the orders.
#[derive(Default)]
struct Progress {
    attempts: Attempts,
    /// What keeps this balancer from getting any certificate.
    obstacle: Option<String>,
}

impl Actor for Keeper {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let balancer = ctx.node().find(balancer::NAME).ok_or(Exit::NoSuchActor)?;
        ctx.after(Duration::ZERO, ROUND, Message::RoundDue);
        let started = ctx.clock().now();
        Ok(Keeper { args, balancer, started, is_ordering: false, order_error: None, last_error: None, statuses: Vec::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::RoundDue => {
                self.round(ctx).await;
                ctx.after(ROUND_PERIOD, ROUND, Message::RoundDue);
            }
            Message::OrderEnded(outcome) => {
                self.is_ordering = false;
                self.order_error = outcome.err().map(|error| error.to_string());
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({ "certificates": self.statuses, "ordering": self.is_ordering, "error": self.last_error }))
    }
}

impl Keeper {
    async fn round(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().since_epoch().as_secs();
        let (mut statuses, mut error) = (Vec::new(), None);
        if let Some(orderer) = self.args.orderer.clone() {
            let progress = match self.keep(&orderer, now, ctx).await {
                Ok(progress) => progress,
                Err(error) => Progress { obstacle: Some(error.to_string()), ..Progress::default() },
            };
            for domain in &orderer.domains {
                let failure = progress.attempts.get(&orderer.names.attempt(domain)).and_then(describe_failure);
                let validity = self.args.directory.read(domain).map(|certificate| certificate.validity);
                statuses.push(domain_status(domain.to_string(), validity, progress.obstacle.clone().or(failure), now));
            }
            error = progress.obstacle;
        }
        for path in &self.args.files {
            let copy = fallback::directory_for(&self.args.haproxy_config, path);
            if copy.exists() {
                let expires = file_statuses(&copy, now).iter().filter_map(|status| status.expires).min();
                statuses.push(CertificateStatus { name: path.clone(), expires, problem: Some(REFUSED.to_owned()) });
            } else {
                statuses.extend(file_statuses(Path::new(path), now));
            }
        }
        // Those with a problem must not be cut off.
        statuses.sort_by_key(|status| status.problem.is_none());
        statuses.truncate(MAX_ITEMS);

        let report = Report { balancer: self.args.name.clone(), certificates: statuses };
        if let Err(failure) = self.args.masters.report(&report).await {
            error.get_or_insert_with(|| format!("cannot report their state: {failure}"));
        }
        if error != self.last_error
            && let Some(error) = &error
        {
            tracing::warn!("certificates: {error}");
        }
        self.last_error = error;
        self.statuses = report.certificates;
    }

    async fn keep(&mut self, orderer: &Orderer, now: u64, ctx: &mut Context<Self>) -> Result<Progress, Error> {
        let Orderer { masters, names, domains, .. } = orderer;
        let shared = masters.shared(names, domains).await?;
        for (domain, certificate) in &shared.certificates {
            self.args.directory.install(domain, certificate, now)?;
        }
        let thumbprint = shared.account.as_ref().map(|account| account.thumbprint.clone());
        let is_listening = self.balancer.ask(|reply| balancer::Message::Account(thumbprint, reply), mins(1)).await;
        if !domains.iter().any(|domain| shared.is_due(domain, now)) {
            return Ok(Progress::default());
        }
        let attempts = masters.attempts().await?;
        if !is_listening.unwrap_or(false) {
            let is_late = ctx.clock().now() > self.started + START_GRACE;
            return Ok(Progress { attempts, obstacle: is_late.then(|| NOT_LISTENING.to_owned()) });
        }
        if !self.is_ordering && next_order(domains, names, &shared, &attempts, now).is_some() {
            self.is_ordering = true;
            ctx.pipe(orderer.clone().order_next(), Message::OrderEnded);
        }
        Ok(Progress { attempts, obstacle: self.order_error.take() })
    }
}

fn describe_failure(attempt: &Attempt) -> Option<String> {
    Some(format!("{}; the next attempt is at {}", attempt.failure.as_ref()?, date(attempt.next)))
}

/// `failure` matters only while the certificate is missing or due.
pub(super) fn domain_status(
    name: String,
    validity: Option<Validity>,
    failure: Option<String>,
    now: u64,
) -> CertificateStatus {
    let problem = match (validity, failure) {
        (None, Some(failure)) => Some(format!("it has no certificate: {failure}")),
        (Some(validity), Some(failure)) if validity.is_due(now) => {
            Some(format!("its certificate {}, and cannot be renewed: {failure}", validity.describe_expiry(now)))
        }
        (Some(validity), None) if validity.is_expiring(now) => {
            Some(format!("its certificate {}, and has not been renewed yet", validity.describe_expiry(now)))
        }
        _ => None,
    };
    CertificateStatus { name, expires: validity.map(|validity| validity.expires), problem }
}

/// `path` is a file or a directory of `--ssl-certs`. Files without a certificate, such as keys, are left out.
pub(super) fn file_statuses(path: &Path, now: u64) -> Vec<CertificateStatus> {
    let statuses = files_of(path).into_iter().filter_map(|file| {
        let validity = Validity::of(&fs::read(&file).ok()?)?;
        let problem = format!("the certificate {}; replace the file", validity.describe_expiry(now));
        let problem = validity.is_expiring(now).then_some(problem);
        Some(CertificateStatus { name: file.display().to_string(), expires: Some(validity.expires), problem })
    });
    statuses.collect()
}
