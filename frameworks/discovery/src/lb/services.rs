//! Selects the services to expose, and settles their competing claims to ports and virtual hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    time::Duration,
};

use libprocess::collections::Collect;
use serde_json::Value;

use super::{
    Config,
    claims::{Claim, Claims, Grant, Route},
    labels::{AppPort, definitions, is_in_groups},
    render::FRONTEND_TEMPLATES,
};
use crate::text;

/// One service port of an app.
#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: String,
    /// The id of the app that defines it, then those of the others in its deployment group.
    pub(super) apps: Vec<String>,
    /// The port's index in the app.
    pub(super) index: usize,
    pub(super) deployment_group: String,
    pub(super) access: Access,
    /// Whether it has a listener of its own.
    pub(super) has_frontend: bool,
    pub(super) routes: BTreeSet<Route>,
    pub(super) is_exclusive: bool,
    /// `EXCLUSIVE` is explicitly false, so members of other roles may claim longer paths on its hosts.
    pub(super) admits_other_roles: bool,
    /// The group of the role whose members can change the app.
    pub(super) member_group: Option<String>,
    pub(super) is_http: bool,
    /// The port of JSON calls to actors.
    pub(super) serves_calls: bool,
    /// It is in HTTP mode, and its instances are actor nodes, which serve `/health`.
    pub(super) has_actors: bool,
    /// How long an instance may be silent during a response.
    pub(super) server_timeout: Option<Duration>,
    /// How long a WebSocket, or a connection in TCP mode, may be idle.
    pub(super) tunnel_timeout: Option<Duration>,
    pub(super) balance: String,
    /// Removed from the path of requests. It has no trailing slash.
    pub(super) stripped_prefix: Option<String>,
    pub(super) sticky: bool,
    pub(super) hsts: bool,
    pub(super) check: Option<Check>,
    pub(super) servers: BTreeSet<Server>,
    /// Empty unless the operator allows them.
    pub(super) overrides: BTreeMap<String, String>,
}

/// Everything that limits who can reach a service.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) bind: SocketAddr,
    /// The clients' networks. Empty allows all.
    pub(super) networks: BTreeSet<String>,
    pub(super) auth: Option<Auth>,
    pub(super) certificate: Option<String>,
    pub(super) redirects_to_https: bool,
    /// The overrides that may restrict access.
    pub(super) templates: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Auth {
    pub(super) realm: Option<String>,
    pub(super) user: String,
    /// From crypt(3).
    pub(super) hash: String,
}

#[derive(Debug)]
pub(super) struct Check {
    pub(super) path: Option<String>,
    pub(super) interval: u64,
    pub(super) timeout: u64,
    pub(super) fall: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    /// It is starting, and gets requests only if all other servers are down.
    pub(super) is_backup: bool,
}

/// A label that is ignored, or a port or route that is not exposed.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Warning {
    pub(super) app: String,
    pub(super) message: String,
    /// The cause, if it is another app's claim.
    pub(super) conflict: Option<Conflict>,
}

/// A port or a route that an app does not get, because another app has claimed it first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Conflict {
    /// The id of the other app.
    pub rival: String,
    /// A description, such as `the virtual host shop.example.com`.
    pub claim: String,
}

impl Warning {
    pub(super) fn new(app: &str, message: String) -> Warning {
        Warning { app: app.to_owned(), message, conflict: None }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "app {:?}: {}", self.app, self.message)
    }
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// In the order of their apps' ids.
    pub(super) services: Vec<Service>,
    pub(super) claims: Claims,
    pub(super) warnings: BTreeSet<Warning>,
}

impl Service {
    /// Whether raw configuration restricts the service port. The other ways in would bypass it.
    pub(super) fn is_guarded_by_frontend(&self) -> bool {
        FRONTEND_TEMPLATES.iter().any(|name| self.access.templates.contains_key(*name))
    }

    fn claims(&self) -> Vec<Claim> {
        let port = self.has_frontend.then_some(Claim::Port(self.access.bind));
        port.into_iter().chain(self.routes.iter().cloned().map(Claim::Route)).collect()
    }

    fn give_up(&mut self, claim: &Claim) {
        match claim {
            Claim::Port(_) => self.has_frontend = false,
            Claim::Route(route) => drop(self.routes.remove(route)),
        }
    }
}

/// Apps keep their `previous` claims. Of two new claims, that of the older definition wins.
pub(super) fn select<'a>(apps: impl IntoIterator<Item = &'a Value>, config: &Config, previous: &Claims) -> Selection {
    let holders = previous.grants().map(|grant| grant.app.as_str()).collect_set();
    let leaders = previous.grants().filter(|grant| !grant.is_follower).map(|grant| grant.app.as_str()).collect_set();
    let mut apps: Vec<_> = apps.into_iter().collect();
    apps.sort_by_cached_key(|&app| {
        let changed = app["versionInfo"]["lastConfigChangeAt"].as_str().unwrap_or(text(&app["version"]));
        let id = text(&app["id"]);
        (!leaders.contains(id), !holders.contains(id), changed, id)
    });
    let mut selection = Selection::default();
    let invalid_apps = selection.read_labels(&apps, config);
    selection.merge_deployment_groups();
    // A mistake in a label must not hand an app's traffic to another app.
    let reserved = previous.grants().filter(|grant| invalid_apps.contains(grant.app.as_str()));
    selection.settle_claims(previous, reserved.cloned().collect());
    selection.services.retain(|service| service.has_frontend || !service.routes.is_empty());
    selection.services.sort_by_cached_key(|service| (service.apps[0].clone(), service.index));
    let mut uses = BTreeMap::new();
    for service in &mut selection.services {
        let count = uses.entry(service.name.clone()).and_modify(|count| *count += 1).or_insert(1);
        if *count > 1 {
            // No id has a colon.
            service.name += &format!(":{count}");
        }
    }
    selection
}

impl Selection {
    fn warn(&mut self, app: &str, message: String) {
        self.warnings.insert(Warning::new(app, message));
    }

    /// Returns the ids of the apps that have a port with invalid labels.
    fn read_labels<'a>(&mut self, apps: &[&'a Value], config: &Config) -> BTreeSet<&'a str> {
        let mut invalid_apps = BTreeSet::new();
        for &app in apps {
            let (id, ports) = (text(&app["id"]), definitions(app).len());
            if ports == 0 && app["labels"]["HAPROXY_GROUP"].as_str().is_some_and(|groups| is_in_groups(groups, config)) {
                self.warn(id, "not exposed: it has no ports".into());
            }
            for index in 0..ports {
                let service = AppPort { app, index }.service(config, &mut |message| self.warn(id, message));
                match service {
                    Ok(service) => self.services.extend(service),
                    Err(why) => {
                        self.warn(id, format!("port {index} is not exposed: {why}"));
                        invalid_apps.insert(id);
                    }
                }
            }
        }
        invalid_apps
    }

    /// A deployment group is local to a Marathon group, so that joining it takes the right to deploy there.
    fn merge_deployment_groups(&mut self) {
        let mut firsts = BTreeMap::new();
        for mut service in std::mem::take(&mut self.services) {
            let (app, index) = (service.apps[0].clone(), service.index);
            let parent = app.rsplit_once('/').map_or("", |(parent, _)| parent).to_owned();
            // Several ports of one app can share the port of the virtual hosts.
            let port = (service.access.bind, (!service.has_frontend).then_some(index));
            let key = (parent, service.member_group.clone(), service.deployment_group.clone(), port);
            let position = *firsts.entry(key).or_insert(self.services.len());
            let first = self.services.get_mut(position);
            let Some(first) = first.filter(|first| !first.deployment_group.is_empty() && !first.apps.contains(&app)) else {
                self.services.push(service);
                continue;
            };
            let other = first.apps[0].clone();
            if first.access != service.access {
                let why = "only the first app of a deployment group is exposed until they match";
                self.warn(&app, format!("port {index} and that of {other} have different access restrictions; {why}"));
                continue;
            }
            first.servers.append(&mut service.servers);
            first.apps.push(app.clone());
            // The configuration must not change with the order of their updates.
            first.apps[1..].sort();
            if first.routes != service.routes {
                let why = "a deployment group uses those of its first app";
                self.warn(&app, format!("port {index} and that of {other} have different virtual hosts; {why}"));
            }
        }
    }

    /// `reserved` are claims without a service.
    fn settle_claims(&mut self, previous: &Claims, reserved: Vec<Grant>) {
        let (mut held, mut new) = (Vec::new(), Vec::new());
        for (position, service) in self.services.iter().enumerate() {
            for claim in service.claims() {
                let is_held = previous.conflicts(&claim).any(|old| old.claim == claim && service.apps.contains(&old.app));
                if is_held { held.push((position, claim)) } else { new.push((position, claim)) }
            }
        }
        // The app's other ports may still use a reserved claim, so it is not in `self.claims` yet.
        let mut reservations = Claims::default();
        for grant in &reserved {
            reservations.add(grant.clone());
        }
        let mut holders = BTreeMap::new();
        let sharing = self.services.iter().filter(|service| service.admits_other_roles);
        let sharing: BTreeSet<String> = sharing.flat_map(|service| service.apps.clone()).collect_set();
        let requests =
            held.into_iter().map(|request| (request, false)).chain(new.into_iter().map(|request| (request, true)));
        for ((position, claim), is_new) in requests {
            let service = &self.services[position];
            // Overlapping routes of one service are no conflict.
            let taken = self.claims.conflicts(&claim).find(|grant| holders.get(&grant.claim) != Some(&position));
            let is_of_other_role = |grant: &&Grant| {
                service.member_group.as_ref().is_some_and(|group| !grant.app.starts_with(group))
                    && !sharing.contains(&grant.app)
            };
            let on_host = reservations.narrowed_on_host(&claim).chain(self.claims.narrowed_on_host(&claim));
            let protected = reservations
                .conflicts(&claim)
                .chain(reservations.narrowed(&claim))
                .chain(self.claims.narrowed(&claim))
                .chain(on_host.filter(is_of_other_role))
                .find(|grant| is_new && !service.apps.contains(&grant.app));
            let rival = taken.or(protected).map(|grant| grant.app.clone());
            let (apps, index, is_exclusive) = (service.apps.clone(), service.index, service.is_exclusive);
            if let Some(rival) = rival {
                self.services[position].give_up(&claim);
                let message = format!("port {index} conflicts with {rival} over {claim}; the earlier claim is served");
                let conflict = Some(Conflict { rival, claim: claim.to_string() });
                for app in &apps {
                    self.warnings.insert(Warning { conflict: conflict.clone(), ..Warning::new(app, message.clone()) });
                }
            } else {
                holders.insert(claim.clone(), position);
                for (rank, app) in apps.into_iter().enumerate() {
                    self.claims.add(Grant { app, claim: claim.clone(), is_exclusive, is_follower: rank > 0 });
                }
            }
        }
        for grant in reserved {
            if !holders.contains_key(&grant.claim) {
                self.claims.add(grant);
            }
        }
    }
}
