//! A job's `announce`, which gives ports further names or fixed numbers.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

const MAX_ALIASES: usize = 64;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Announce {
    primary_port: Option<String>,
    /// A value is another name, or a number.
    portmap: Option<BTreeMap<String, String>>,
    zk_path: Option<String>,
}

impl Announce {
    pub(super) fn primary_port(&self) -> &str {
        self.primary_port.as_deref().unwrap_or("http")
    }

    /// Validates it, and follows each alias to its end.
    pub(super) fn aliases(&self) -> Result<Aliases, String> {
        if self.zk_path.is_some() {
            return Err("announce.zk_path is not supported; remove it, and find the tasks through Mesos-DNS".into());
        }
        let portmap = self.portmap.clone().unwrap_or_else(|| [("aurora".into(), self.primary_port().into())].into());
        if portmap.len() > MAX_ALIASES {
            return Err(format!("announce.portmap has {} names, and the limit is {MAX_ALIASES}", portmap.len()));
        }
        let mut aliases = BTreeMap::new();
        for name in portmap.keys() {
            let mut chain = std::iter::successors(Some(name), |link| portmap.get(*link)).take(MAX_ALIASES + 1);
            let end = chain.find(|link| !portmap.contains_key(*link));
            let end = end.ok_or_else(|| format!("announce.portmap has a cycle at {name:.80}; map it to another port"))?;
            aliases.insert(name.clone(), end.clone());
        }
        Ok(Aliases(aliases))
    }
}

/// For each alias, a number or the name of a port that the scheduler assigns.
#[derive(Clone, Debug, Default)]
pub(super) struct Aliases(BTreeMap<String, String>);

impl Aliases {
    /// The ports that must be assigned so that these names have numbers.
    pub(super) fn needed_for(&self, names: BTreeSet<String>) -> BTreeSet<String> {
        let needed = |name: String| match self.0.get(&name) {
            Some(target) if target.parse::<u16>().is_ok() => None,
            Some(target) => Some(target.clone()),
            None => Some(name),
        };
        names.into_iter().filter_map(needed).collect()
    }

    /// As in Aurora, an assigned port keeps its number, and the alias of a port that is not assigned is left out.
    pub(super) fn add_to(&self, ports: &mut BTreeMap<String, u16>) {
        for (name, target) in &self.0 {
            if let Some(number) = target.parse().ok().or(ports.get(target).copied()) {
                ports.entry(name.clone()).or_insert(number);
            }
        }
    }
}
