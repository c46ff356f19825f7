//! The JSON of `--rate_limits`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use serde::Deserialize;

/// The capacity of a queue that states none.
const DEFAULT_CAPACITY: usize = 100_000;

/// Limits on the calls of frameworks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RateLimits {
    /// By principal. `None` is explicitly unlimited.
    pub principals: BTreeMap<String, Option<Limit>>,
    /// Shared by all other frameworks.
    pub aggregate: Option<Limit>,
}

/// One limit.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limit {
    /// The time between two calls.
    pub interval: Duration,
    /// The number of calls that may wait.
    pub capacity: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    limits: Vec<Entry>,
    aggregate_default_qps: Option<f64>,
    aggregate_default_capacity: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    principal: String,
    qps: Option<f64>,
    capacity: Option<usize>,
}

fn limit(qps: Option<f64>, capacity: Option<usize>) -> Result<Option<Limit>, String> {
    match qps {
        None => Ok(None),
        Some(qps) if qps >= 1e-6 => {
            Ok(Some(Limit { interval: Duration::from_secs_f64(1.0 / qps), capacity: capacity.unwrap_or(DEFAULT_CAPACITY) }))
        }
        Some(qps) => Err(format!("qps is {qps}, but must be at least 0.000001; omit it for no limit")),
    }
}

impl FromStr for RateLimits {
    type Err = String;

    fn from_str(text: &str) -> Result<RateLimits, String> {
        let file: File = serde_json::from_str(text)
            .map_err(|error| format!(r#"{error}; write {{"limits": [{{"principal": "ada", "qps": 50}}]}}"#))?;
        let mut principals = BTreeMap::new();
        for Entry { principal, qps, capacity } in file.limits {
            if principals.insert(principal.clone(), limit(qps, capacity)?).is_some() {
                return Err(format!("the principal {principal:?} is listed twice"));
            }
        }
        Ok(RateLimits { principals, aggregate: limit(file.aggregate_default_qps, file.aggregate_default_capacity)? })
    }
}
