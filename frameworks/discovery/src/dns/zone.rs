//! Derives the records from the master's state. Names are in lower case and end with a dot.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use libprocess::collections::Collect;
use serde_json::Value;

use super::{
    config::{Config, IpSource},
    owners::Owners,
};
use crate::{items, port, text};

/// Limits the SRV records of a task that holds a large port range.
const MAX_PORTS: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum Data {
    Alias(String),
    Address(IpAddr),
    Service { target: String, port: u16 },
}

type Records = Vec<(String, Data)>;

/// The master lists an unreachable task for weeks, even if its framework has given it up. Its records stay for this long.
const UNREACHABLE_SECONDS: u64 = 24 * 3600;

#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) framework: String,
    pub(super) id: String,
    pub(super) name: String,
    agent_id: String,
    /// Describes its app. Only tasks with the same owner share a name.
    owner: Arc<str>,
    /// In seconds since the epoch.
    started: u64,
    pub(super) records: Records,
}

#[derive(Debug, Default)]
pub(super) struct Zone {
    pub(super) serial: u32,
    /// The parents of a name are present too, if only without records, because NXDOMAIN would deny all names below them.
    pub(super) names: BTreeMap<String, BTreeSet<Data>>,
    pub(super) tasks: Vec<Task>,
    pub(super) owners: Owners,
}

/// The addresses of host names.
pub(super) type Hosts = BTreeMap<String, Vec<IpAddr>>;

/// What the master's state does not say.
pub(super) struct Environment {
    pub(super) masters: Vec<SocketAddr>,
    pub(super) own_ip: IpAddr,
    /// For the names of [`scheduler_hosts`].
    pub(super) hosts: Hosts,
    /// In seconds since the epoch.
    pub(super) now: u64,
}

/// The host names of the schedulers that use HTTP. They have no PID.
pub(super) fn scheduler_hosts(state: &Value) -> BTreeSet<String> {
    let without_pid = items(&state["frameworks"]).iter().filter(|framework| address(&framework["pid"]).is_none());
    without_pid.map(|framework| text(&framework["hostname"]).to_owned()).filter(|host| !host.is_empty()).collect_set()
}

/// The agents and ids of a framework's unreachable tasks that have no running task with their name.
fn unreplaced_tasks(framework: &Value, now: u64) -> impl Iterator<Item = (&str, &str)> {
    let running = items(&framework["tasks"]).iter().filter(|task| task["state"] == "TASK_RUNNING");
    let names = running.map(|task| text(&task["name"])).collect_set();
    let is_kept = move |task: &&Value| {
        let since = items(&task["statuses"]).last().map_or(now, |status| seconds(&status["timestamp"]));
        task["state"] == "TASK_UNREACHABLE"
            && !names.contains(text(&task["name"]))
            && now.saturating_sub(since) < UNREACHABLE_SECONDS
    };
    items(&framework["unreachable_tasks"]).iter().filter(is_kept).map(|task| (text(&task["slave_id"]), text(&task["id"])))
}

fn seconds(time: &Value) -> u64 {
    time.as_f64().map_or(u64::MAX, |time| time as u64)
}

fn node_records(host: &str, service: &str, domain: &str, node: SocketAddr) -> Records {
    let data = Data::Service { target: host.to_owned(), port: node.port() };
    let services = ["tcp", "udp"].map(|protocol| (format!("_{service}._{protocol}.{domain}."), data.clone()));
    [(host.to_owned(), Data::Address(node.ip()))].into_iter().chain(services).collect()
}

/// The address in a PID such as `slave(1)@10.0.0.7:5051`.
fn address(pid: &Value) -> Option<SocketAddr> {
    text(pid).rsplit('@').next()?.parse().ok()
}

impl Zone {
    /// A new leader knows no tasks of agents that have yet to reregister, so those are taken from `previous`. So are
    /// unreachable tasks, which may still answer.
    pub(super) fn build(state: &Value, environment: &Environment, previous: &Zone, config: &Config) -> Zone {
        let Environment { masters, own_ip, hosts, now } = environment;
        let mut zone = Zone { serial: *now as u32, owners: previous.owners.at(*now), ..Zone::default() };
        let domain = &config.domain;
        zone.insert(format!("{}.", config.soamname.to_lowercase()), Data::Address(*own_ip));
        let agents = items(&state["slaves"]).iter().filter_map(|agent| Some((text(&agent["id"]), address(&agent["pid"])?)));
        let agents: BTreeMap<&str, SocketAddr> = agents.collect_map();
        let leader = Vec::from_iter(address(&state["leader"]));
        let masters = masters.iter().chain(&leader).copied().collect_set();
        for (number, master) in masters.iter().enumerate() {
            zone.insert(format!("master{number}.{domain}."), Data::Address(master.ip()));
        }
        for (role, nodes) in
            [("leader", leader), ("master", Vec::from_iter(masters)), ("slave", agents.values().copied().collect())]
        {
            let records = nodes.into_iter().flat_map(|node| node_records(&format!("{role}.{domain}."), role, domain, node));
            for (name, data) in records {
                zone.insert(name, data);
            }
        }
        let mut schedulers = Vec::new();
        let mut unreplaced = BTreeSet::new();
        for framework in items(&state["frameworks"]) {
            let labels = text(&framework["name"]).split('.').map(|part| label(part, config)).filter(|part| !part.is_empty());
            let name = labels.collect::<Vec<_>>().join(".");
            // A framework's name must not add addresses to the cluster's own records.
            if ["", "leader", "master", "slave", "ns"].contains(&name.trim_end_matches(|c: char| c.is_ascii_digit())) {
                continue;
            }
            let (host, owner) =
                (format!("{name}.{domain}."), Arc::<str>::from(format!("the framework {}", framework["name"])));
            let records: Vec<_> = match address(&framework["pid"]) {
                Some(node) => node_records(&host, "framework", &format!("{name}.{domain}"), node),
                None => {
                    let ips = hosts.get(text(&framework["hostname"])).into_iter().flatten();
                    ips.map(|ip| (host.clone(), Data::Address(*ip))).collect()
                }
            };
            for task in items(&framework["tasks"]).iter().filter(|task| task["state"] == "TASK_RUNNING") {
                let agent = agents.get(text(&task["slave_id"]));
                zone.tasks.extend(agent.and_then(|agent| Task::of(task, &name, &owner, agent.ip(), config)));
            }
            unreplaced.extend(unreplaced_tasks(framework, *now));
            schedulers.push((seconds(&framework["registered_time"]), owner, records));
        }
        let recovering = items(&state["recovered_slaves"]).iter().map(|agent| text(&agent["id"])).collect_set();
        let is_kept = |task: &&Task| {
            recovering.contains(task.agent_id.as_str()) || unreplaced.contains(&(task.agent_id.as_str(), task.id.as_str()))
        };
        zone.tasks.extend(previous.tasks.iter().filter(is_kept).cloned());
        zone.publish(schedulers);
        zone
    }

    /// Inserts the records of the schedulers and tasks. A name that has no owner yet goes to the one that started first.
    fn publish(&mut self, mut schedulers: Vec<(u64, Arc<str>, Records)>) {
        let mut tasks = std::mem::take(&mut self.tasks);
        let mut claims: Vec<_> = tasks.iter_mut().map(|task| (task.started, &task.owner, &mut task.records)).collect();
        claims.extend(schedulers.iter_mut().map(|(registered, owner, records)| (*registered, &*owner, records)));
        claims.sort_by_key(|(started, owner, _)| (*started, *owner));
        for (_, owner, records) in claims {
            records.retain(|(name, _)| self.owners.claim(name, owner));
            for (name, data) in records.iter() {
                self.insert(name.clone(), data.clone());
            }
        }
        self.tasks = tasks;
    }

    fn insert(&mut self, name: String, data: Data) {
        for (dot, _) in name.match_indices('.') {
            self.names.entry(name[dot + 1..].to_owned()).or_default();
        }
        self.names.entry(name).or_default().insert(data);
    }

    pub(super) fn get<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Data> + use<'a> {
        self.names.get(name).into_iter().flatten()
    }

    pub(super) fn addresses<'a>(&'a self, name: &str) -> impl Iterator<Item = IpAddr> + use<'a> {
        self.get(name).filter_map(|data| if let Data::Address(ip) = data { Some(*ip) } else { None })
    }
}

impl Task {
    fn of(task: &Value, framework: &str, scheduler: &str, agent: IpAddr, config: &Config) -> Option<Task> {
        let names = [&task["discovery"]["name"], &task["name"]].map(|given| (text(given), label(text(given), config)));
        let (given_name, name) = names.into_iter().find(|(_, name)| !name.is_empty())?;
        let (id, agent_id) = (text(&task["id"]), text(&task["slave_id"]));
        // Marathon names the tasks of `/a/b` and `/b.a` alike, but their ids start with that of the app.
        let app = id.split_once(".instance-").map_or(given_name, |(app, _)| app);
        let owner = format!("{app:?} of {scheduler}").into();
        let started = seconds(&task["statuses"][0]["timestamp"]);
        let agent_number = label(agent_id.rsplit('-').next()?, config);
        let unique = format!("{name:.42}-{:08x}-{agent_number:.10}", crc32fast::hash(id.as_bytes()));
        let host_ports: Vec<_> =
            host_ports(task).flat_map(|port| ["tcp", "udp"].map(|protocol| (port, protocol, ""))).collect();
        let declared: Vec<_> = declared_ports(task).collect();
        let views = [
            (
                format!("{framework}.{}.", config.domain),
                task_ips(task, agent, config),
                if declared.is_empty() { &host_ports } else { &declared },
            ),
            (format!("{framework}.slave.{}.", config.domain), vec![agent], &host_ports),
        ];
        let mut records = Vec::new();
        for (domain, ips, ports) in views {
            let target = format!("{unique}.{domain}");
            for ip in ips {
                records.extend([format!("{name}.{domain}"), target.clone()].map(|host| (host, Data::Address(ip))));
            }
            for &(port, protocol, port_name) in ports {
                let (service, data) =
                    (format!("_{name:.62}._{protocol}.{domain}"), Data::Service { target: target.clone(), port });
                if !port_name.is_empty() {
                    records.push((format!("_{:.62}.{service}", label(port_name, config)), data.clone()));
                }
                records.push((service, data));
            }
        }
        Some(Task {
            framework: framework.to_owned(),
            id: id.to_owned(),
            name,
            agent_id: agent_id.to_owned(),
            owner,
            started,
            records,
        })
    }
}

/// Reads `[31000-31001, 31005-31005]`.
fn host_ports(task: &Value) -> impl Iterator<Item = u16> {
    let ranges = text(&task["resources"]["ports"]).trim_matches(['[', ']']).split(',');
    let bounds = ranges.filter_map(|range| range.trim().split_once('-'));
    bounds.filter_map(|(first, last)| Some(first.parse::<u16>().ok()?..=last.parse().ok()?)).flatten().take(MAX_PORTS)
}

/// Number, protocol and name.
fn declared_ports(task: &Value) -> impl Iterator<Item = (u16, &str, &str)> {
    items(&task["discovery"]["ports"]["ports"]).iter().take(MAX_PORTS).flat_map(|declared| {
        let protocols = text(&declared["protocol"]).to_lowercase();
        let protocols = ["tcp", "udp"].into_iter().filter(move |one| protocols.is_empty() || protocols.contains(one));
        protocols.filter_map(move |protocol| Some((port(&declared["number"])?, protocol, text(&declared["name"]))))
    })
}

fn task_ips(task: &Value, agent: IpAddr, config: &Config) -> Vec<IpAddr> {
    let networks = items(&task["statuses"]).iter().rev().map(|status| items(&status["container_status"]["network_infos"]));
    let addresses = networks
        .filter(|networks| !networks.is_empty())
        .take(1)
        .flatten()
        .flat_map(|network| items(&network["ip_addresses"]));
    let container: Vec<IpAddr> = addresses.filter_map(|address| text(&address["ip_address"]).parse().ok()).collect();
    // An address on Docker's bridge is reachable only from its own host, and does not match the task's host ports.
    let is_routable = !container.is_empty() && task["container"]["docker"]["network"] != "BRIDGE";
    if is_routable && config.ip_sources.first().is_some_and(|source| *source != IpSource::Host) {
        container
    } else {
        vec![agent]
    }
}

fn label(name: &str, config: &Config) -> String {
    let mut label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    label.retain(|c| c.is_ascii_alphanumeric() || c == '-');
    let label = label.trim_start_matches(|c: char| c == '-' || (config.enforce_rfc952 && c.is_ascii_digit()));
    label[..label.len().min(if config.enforce_rfc952 { 24 } else { 63 })].trim_end_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::owners::HOLD_SECONDS, *};

    fn build(state: &Value, previous: &Zone, now: u64) -> Zone {
        let (masters, own_ip) = (vec!["10.0.0.2:5050".parse().unwrap()], [127, 0, 0, 1].into());
        let hosts = [("driver.test".to_owned(), vec![[10, 0, 3, 1].into()])].into();
        Zone::build(state, &Environment { masters, own_ip, hosts, now }, previous, &Config::default())
    }

    fn answers(zone: &Zone, name: &str) -> String {
        let answer = |data: &Data| match data {
            Data::Address(ip) => ip.to_string(),
            Data::Alias(target) => answers(zone, target),
            Data::Service { target, port } => format!("{}:{port}", answers(zone, target)),
        };
        zone.get(name).map(answer).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn records_follow_mesos_dns_and_survive_a_failover() {
        let state = json!({
            "leader": "master@10.0.0.1:5050",
            "slaves": [{"id": "c-S1", "pid": "slave(1)@10.0.1.1:5051"}],
            "frameworks": [{"name": "leader", "pid": "a@10.9.9.9:1"}, {"name": "spark", "hostname": "driver.test"},
                           {"name": "marathon", "pid": "a@10.0.2.1:8080", "tasks": [
                {"id": "1", "name": "web.Prod", "slave_id": "c-S1", "state": "TASK_RUNNING", "resources": {"ports": "[31000-31001]"},
                 "discovery": {"ports": {"ports": [{"number": 80, "protocol": "tcp", "name": "http"}]}},
                 "statuses": [{"container_status": {"network_infos": [{"ip_addresses": [{"ip_address": "10.5.0.2"}]}]}}]},
                {"id": "2", "name": "new", "slave_id": "c-S1", "state": "TASK_STAGING"},
            ]}],
        });
        let zone = build(&state, &Zone::default(), 0);
        for (name, expected) in [
            ("web-prod.marathon.mesos.", "10.5.0.2"),
            ("_http._web-prod._tcp.marathon.mesos.", "10.5.0.2:80"),
            ("_web-prod._udp.marathon.mesos.", ""),
            ("_web-prod._tcp.marathon.slave.mesos.", "10.0.1.1:31000 10.0.1.1:31001"),
            ("new.marathon.mesos.", ""),
            ("_leader._tcp.mesos.", "10.0.0.1:5050"),
            ("master.mesos.", "10.0.0.1 10.0.0.2"),
            ("slave.mesos.", "10.0.1.1"),
            ("spark.mesos.", "10.0.3.1"),
            ("_framework._tcp.marathon.mesos.", "10.0.2.1:8080"),
        ] {
            assert_eq!(answers(&zone, name), expected, "{name}");
        }
        let recovering = build(&json!({"recovered_slaves": [{"id": "c-S1"}]}), &zone, 0);
        assert_eq!(answers(&recovering, "web-prod.marathon.mesos."), "10.5.0.2");
        assert!(build(&json!({}), &zone, 0).tasks.is_empty());
    }

    #[test]
    fn unreachable_task_keeps_its_records_until_it_is_replaced() {
        let task = |agent: u8, state: &str| {
            json!({"id": format!("db.{agent}"), "name": "db", "slave_id": format!("S{agent}"), "state": state,
                   "statuses": [{"timestamp": 0}]})
        };
        let state = |running: &[u8], unreachable: &[u8]| {
            let agents = running.iter().map(|n| json!({"id": format!("S{n}"), "pid": format!("s@10.0.1.{n}:5051")}));
            let tasks = |agents: &[u8], state| Vec::from_iter(agents.iter().map(|agent| task(*agent, state)));
            let framework = json!({"name": "services", "tasks": tasks(running, "TASK_RUNNING"),
                                   "unreachable_tasks": tasks(unreachable, "TASK_UNREACHABLE")});
            json!({"slaves": Vec::from_iter(agents), "frameworks": [framework]})
        };
        let zone = build(&state(&[1], &[]), &Zone::default(), 0);
        for (running, now, expected) in [(&[][..], 90, "10.0.1.1"), (&[2], 90, "10.0.1.2"), (&[], UNREACHABLE_SECONDS, "")] {
            assert_eq!(answers(&build(&state(running, &[1]), &zone, now), "db.services.mesos."), expected);
        }
    }

    #[test]
    fn name_stays_with_its_first_app() {
        // Each task runs on the agent with its start time as the number.
        let state = |tasks: &[(&str, &str, u8)]| {
            let agents = tasks.iter().map(|(.., n)| json!({"id": format!("S{n}"), "pid": format!("s@10.0.1.{n}:5051")}));
            let tasks = tasks.iter().map(|(app, name, n)| {
                json!({"id": format!("{app}.instance-{n}"), "name": name, "slave_id": format!("S{n}"), "state": "TASK_RUNNING",
                       "statuses": [{"timestamp": n}], "resources": {"ports": "[80-80]"}})
            });
            json!({"slaves": Value::from_iter(agents), "frameworks": [
                {"name": "b-a.marathon", "pid": "a@10.9.9.9:1", "registered_time": 50},
                {"name": "marathon", "tasks": Value::from_iter(tasks)},
            ]})
        };
        let rivals = [("b-a", "b-a", 3), ("b.a", "b.a", 4)];
        let both = |zone: &Zone| ["b-a.marathon.mesos.", "_b-a._tcp.marathon.mesos."].map(|name| answers(zone, name));
        let zone = build(&state(&[rivals[0], rivals[1], ("a_b", "b.a", 1)]), &Zone::default(), 100);
        assert_eq!(both(&zone), ["10.0.1.1", "10.0.1.1:80"]);
        assert_eq!(zone.owners.conflicts.len(), 3);
        let restarting = build(&state(&rivals), &zone, 110);
        assert_eq!(both(&restarting), ["", ""]);
        let restarted = build(&state(&[rivals[0], rivals[1], ("a_b", "b.a", 9)]), &restarting, 120);
        assert_eq!(both(&restarted), ["10.0.1.9", "10.0.1.9:80"]);
        assert_eq!(both(&build(&state(&rivals), &restarted, 121 + HOLD_SECONDS)), ["10.0.1.3", "10.0.1.3:80"]);
    }
}
