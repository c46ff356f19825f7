//! Why nothing runs: what was asked for, what is there, what to change.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_protocol::resources::{Name, Resources};
use serde_json::Value;

use crate::{
    commands::{list, text},
    failure::Failure,
    remote::Remote,
};

/// Maximum agents listed. The rest are only counted.
const LISTED_MAX: usize = 10;

/// The kinds of resources that `mesos run` asks for, with the flag that says how much.
const KINDS: [(&str, &str); 3] = [("cpus", "--cpus"), ("mem", "--mem"), ("disk", "--disk")];

/// The master's responses that an explanation needs.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    /// `/master/slaves`.
    agents: Value,
    /// `/master/offers`.
    offers: Value,
    /// `/master/state-summary`, for the names of frameworks.
    summary: Value,
}

impl Cluster {
    pub(super) async fn read(remote: Remote) -> Result<Cluster, Failure> {
        let agents = remote.json(remote.master, "/master/slaves").await?;
        // The rest only refines the advice.
        let offers = remote.json(remote.master, "/master/offers").await.unwrap_or_default();
        let summary = remote.json(remote.master, "/master/state-summary").await.unwrap_or_default();
        Ok(Cluster { agents, offers, summary })
    }

    /// The other frameworks that have offers on these agents, as `name (id)`.
    fn holders(&self, agents: &BTreeSet<&str>, own_id: Option<&str>) -> Vec<String> {
        let offers = list(&self.offers, "offers").filter(|offer| agents.contains(text(offer, "slave_id").as_str()));
        let ids: BTreeSet<&str> =
            offers.filter_map(|offer| offer["framework_id"].as_str()).filter(|id| Some(*id) != own_id).collect_set();
        let describe = |id: &str| match list(&self.summary, "frameworks").find(|framework| framework["id"] == id) {
            Some(framework) => format!("{:?} ({id})", text(framework, "name")),
            None => id.to_owned(),
        };
        ids.into_iter().take(LISTED_MAX).map(describe).collect()
    }
}

/// `own_id` is the id of this command's framework, once it has subscribed.
pub(super) fn explain(needs: &Resources, own_id: Option<&str>, cluster: &Cluster) -> String {
    let agents: Vec<Agent> = list(&cluster.agents, "slaves").filter_map(Agent::read).collect();
    let mut text = format!("nothing runs yet: each instance asks for {needs}");
    if agents.is_empty() {
        text += "\n  agent  no agent is registered\n  fix    start one: mesos agent --master=HOST:PORT --work_dir=/var/lib/mesos";
        return text;
    }
    for agent in agents.iter().take(LISTED_MAX) {
        text += &format!(
            "\n  agent  {}: {} free of {}{}",
            agent.name,
            amounts(&agent.free),
            amounts(&agent.total),
            agent.state()
        );
    }
    if agents.len() > LISTED_MAX {
        text += &format!("\n  agent  and {} more agents", agents.len() - LISTED_MAX);
    }
    text += &format!("\n  fix    {}", advice(needs, &agents, own_id, cluster));
    text
}

/// Amounts in the order of [`KINDS`].
type Amounts = [f64; KINDS.len()];

struct Agent {
    id: String,
    name: String,
    active: bool,
    total: Amounts,
    free: Amounts,
}

impl Agent {
    fn read(agent: &Value) -> Option<Agent> {
        let of = |field: &str| KINDS.map(|(kind, _)| agent[field][kind].as_f64().unwrap_or(0.0));
        let (total, used) = (of("resources"), of("used_resources"));
        let free = std::array::from_fn(|at| (total[at] - used[at]).max(0.0));
        let (id, name) = (text(agent, "id"), agent["hostname"].as_str()?.to_owned());
        Some(Agent { id, name, active: agent["active"] != false, total, free })
    }

    fn state(&self) -> &'static str {
        if self.active { "" } else { ", not connected" }
    }
}

fn amounts(amounts: &Amounts) -> String {
    let each = KINDS.iter().zip(amounts).map(|((kind, _), amount)| format!("{kind}:{}", round(*amount)));
    each.collect::<Vec<_>>().join("; ")
}

/// Thousandths are the smallest part of a resource.
fn round(amount: f64) -> f64 {
    (amount * 1000.0).round() / 1000.0
}

fn advice(needs: &Resources, agents: &[Agent], own_id: Option<&str>, cluster: &Cluster) -> String {
    let wanted = KINDS.map(|(kind, _)| needs.scalar(&kind.into()).map_or(0.0, |amount| amount.as_f64()));
    if let Some(advice) = lacks_gpus_or_ports(needs, cluster) {
        return advice;
    }
    let fits = |has: &Amounts| wanted.iter().zip(has).all(|(wanted, has)| wanted <= has);
    let suitable: BTreeSet<&str> =
        agents.iter().filter(|agent| agent.active && fits(&agent.free)).map(|agent| agent.id.as_str()).collect_set();
    let holders = cluster.holders(&suitable, own_id);
    if !holders.is_empty() {
        return format!(
            "the free resources are offered to {}; make frameworks decline the offers that they do not use, or start the \
             masters with --offer_timeout=30secs",
            holders.join(", ")
        );
    }
    let is_excluded = |agent: &&Value| agent["unhealthy"] == true && suitable.contains(text(agent, "id").as_str());
    if !suitable.is_empty() && list(&cluster.agents, "slaves").filter(is_excluded).count() == suitable.len() {
        return "the agents with enough resources are unhealthy; `mesos status` names the causes".into();
    }
    if !suitable.is_empty() {
        let id = own_id.unwrap_or("ID");
        return format!("enough is free, but none of it was offered; while this waits, run `mesos why framework {id}`");
    }
    if agents.iter().any(|agent| fits(&agent.total)) {
        return "wait for other tasks to finish, kill some (mesos tasks, mesos kill), or add an agent".into();
    }
    let largest: Amounts = std::array::from_fn(|at| agents.iter().map(|agent| agent.total[at]).fold(0.0, f64::max));
    let short = KINDS.iter().zip(wanted.iter().zip(largest)).filter(|(_, (wanted, has))| *wanted > has);
    let less: Vec<String> = short.map(|((_, flag), (_, has))| format!("{flag} {}", round(has))).collect();
    if less.is_empty() {
        return "ask for less of each, or add an agent that has enough of every resource".into();
    }
    format!("ask for at most {}, or add an agent with more", less.join(" "))
}

/// Few tasks ask for these, so the list of agents leaves them out.
fn lacks_gpus_or_ports(needs: &Resources, cluster: &Cluster) -> Option<String> {
    let totals = || list(&cluster.agents, "slaves").map(|agent| &agent["resources"]);
    let most = totals().filter_map(|total| total["gpus"].as_f64()).fold(0.0, f64::max);
    if needs.scalar(&Name::GPUS).is_some_and(|wanted| wanted.as_f64() > most) {
        return Some(format!("ask for at most --gpus {most}, or add an agent with GPUs and --isolation=gpu/nvidia"));
    }
    let wanted = needs.ranges(&Name::PORTS);
    let offered = totals().filter_map(|total| format!("ports:{}", total["ports"].as_str()?).parse::<Resources>().ok());
    let offered: Vec<_> = offered.map(|resources| resources.ranges(&Name::PORTS)).collect();
    if wanted.is_empty() || offered.iter().any(|ports| ports.contains(&wanted)) {
        return None;
    }
    let example = offered.first().map(|ports| format!(", such as one in {ports}")).unwrap_or_default();
    Some(format!("--publish a host port that an agent offers{example}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mesos_protocol::values::MiB;
    use serde_json::json;

    fn needs() -> Resources {
        Resources::none().cpus(8).mem(MiB(64))
    }

    fn explain(needs: &Resources, agents: &Value) -> String {
        super::explain(needs, Some("own"), &Cluster { agents: agents.clone(), ..Cluster::default() })
    }

    fn agents(totals: &[(f64, f64, f64)]) -> Value {
        let agent = |(cpus, mem, used): &(f64, f64, f64)| {
            let used = json!({ "cpus": used, "mem": 0 });
            json!({ "id": format!("a{cpus}"), "hostname": "db-7", "active": true, "resources": { "cpus": cpus, "mem": mem }, "used_resources": used })
        };
        json!({ "slaves": totals.iter().map(agent).collect::<Vec<_>>() })
    }

    #[test]
    fn missing_gpus_and_ports_are_named() {
        let agents = json!({ "slaves": [{ "hostname": "db-7", "resources": { "gpus": 1, "ports": "[31000-32000]" } }] });
        assert!(explain(&"gpus:2".parse().unwrap(), &agents).contains("at most --gpus 1"));
        assert!(explain(&"ports:[80-80]".parse().unwrap(), &agents).ends_with("such as one in [31000-32000]"));
    }

    #[test]
    fn it_says_what_was_asked_what_is_there_and_what_to_change() {
        let text = explain(&needs(), &agents(&[(2.0, 1024.0, 0.5)]));
        assert_eq!(
            text,
            "nothing runs yet: each instance asks for cpus:8; mem:64\n  agent  db-7: cpus:1.5; mem:1024; disk:0 free of \
             cpus:2; mem:1024; disk:0\n  fix    ask for at most --cpus 2, or add an agent with more"
        );
    }

    #[test]
    fn only_other_holders_of_a_suitable_agent_are_named() {
        let advice = |offers: &[(&str, &str)]| {
            let offers: Vec<_> = offers.iter().map(|(id, agent)| json!({ "framework_id": id, "slave_id": agent })).collect();
            let cluster = Cluster {
                agents: agents(&[(16.0, 1024.0, 0.0), (2.0, 1024.0, 0.0)]),
                offers: json!({ "offers": offers }),
                summary: json!({ "frameworks": [{ "id": "f1", "name": "spark" }] }),
            };
            super::explain(&needs(), Some("own"), &cluster)
        };
        assert!(advice(&[("f1", "a16"), ("f2", "a2")]).contains("offered to \"spark\" (f1); make"));
        assert!(advice(&[("own", "a16"), ("f2", "a2")]).ends_with("`mesos why framework own`"));
    }

    #[test]
    fn a_full_cluster_is_waited_for_and_an_empty_one_needs_an_agent() {
        assert!(explain(&needs(), &agents(&[(16.0, 1024.0, 12.0)])).ends_with("or add an agent"));
        assert!(explain(&needs(), &agents(&[])).contains("no agent is registered"));
        assert!(explain(&needs(), &json!({})).contains("mesos agent"));
        assert!(explain(&needs(), &agents(&[(16.0, 32.0, 0.0), (2.0, 64.0, 0.0)])).contains("enough of every resource"));
        assert!(explain(&needs(), &agents(&[(1.0, 1.0, 0.0); 12])).contains("and 2 more agents"));
    }
}
