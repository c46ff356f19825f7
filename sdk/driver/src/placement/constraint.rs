//! The placement constraints of Marathon and Chronos.

use std::{collections::BTreeMap, fmt};

use mesos_protocol::{
    agent::Domain,
    attributes::{AttributeValue, Attributes},
    offer::Offer,
};
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

const HOSTNAME: &str = "@hostname";
const MAX_REGEX_BYTES: usize = 1 << 20;

/// What constraints can see of an agent: `@hostname`, `@region`, `@zone` and its attributes. Serialises as a map of strings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Location(BTreeMap<String, String>);

impl Location {
    /// The location of an offer's agent.
    pub fn of(offer: &Offer) -> Location {
        Location::of_agent(&offer.hostname, &offer.attributes, offer.domain.as_ref())
    }

    /// The location of an agent that the master lists.
    pub fn of_agent(hostname: &str, attributes: &Attributes, domain: Option<&Domain>) -> Location {
        let Location(mut fields) = Location::of_host(hostname);
        if let Some(domain) = domain {
            fields.extend([("@region".to_owned(), domain.region.clone()), ("@zone".to_owned(), domain.zone.clone())]);
        }
        for attribute in attributes {
            fields.entry(attribute.name().to_owned()).or_insert_with(|| match attribute.value() {
                AttributeValue::Scalar(number) => rounded(number.as_f64()).to_string(),
                AttributeValue::Ranges(ranges) => ranges.to_string().replace(' ', ""),
                AttributeValue::Text(text) => text.to_string(),
            });
        }
        Location(fields)
    }

    /// The location of an agent of which only the host name is known.
    pub fn of_host(hostname: &str) -> Location {
        Location(BTreeMap::from([(HOSTNAME.to_owned(), hostname.to_owned())]))
    }

    /// The agent's name for messages. The agents of `mesos local` share a host name, and differ in the attribute `name`.
    pub fn display_name(&self) -> &str {
        match (self.hostname(), self.get("name")) {
            ("localhost", Some(name)) => name,
            (hostname, _) => hostname,
        }
    }

    /// The agent's host name.
    pub fn hostname(&self) -> &str {
        self.get(HOSTNAME).unwrap_or_default()
    }

    /// Whether the agent is in another region than the masters, and none of these fields of constraints asks for that.
    #[doc(hidden)]
    pub fn is_too_remote<'a>(&self, mut fields: impl Iterator<Item = &'a str>) -> bool {
        self.0.contains_key(Offer::MASTER_REGION) && !fields.any(|field| field == "@region" || field == "@zone")
    }

    /// A field's value. `hostname` is the host name, unless the agent has such an attribute.
    pub fn get(&self, field: &str) -> Option<&str> {
        let field = if field == "hostname" && !self.0.contains_key(field) { HOSTNAME } else { field };
        self.0.get(field).map(String::as_str)
    }
}

fn rounded(number: f64) -> f64 {
    (number * 1000.0).round_ties_even() / 1000.0
}

/// `[field, operator]` or `[field, operator, value]`, which is also its serialised form.
///
/// | Operator | The agent's value of the field |
/// |---|---|
/// | `IS`, `EQUALS` | equals the value; `IS` compares numbers to three decimals |
/// | `LIKE`, `UNLIKE` | matches the whole regular expression, or does not |
/// | `CLUSTER` | equals the value, or without one, that of the placed tasks |
/// | `UNIQUE`, `MAX_PER` | has no placed task, or fewer than the value |
/// | `GROUP_BY` | has the fewest placed tasks; the optional value is the number of groups to expect |
///
/// An agent that lacks the field satisfies only `UNLIKE`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct Constraint {
    parts: Vec<String>,
    rule: Rule,
}

#[derive(Clone, Debug)]
enum Rule {
    Equals(String),
    Number(f64),
    Like(Regex),
    Unlike(Regex),
    Cluster,
    MaxPer(usize),
    GroupBy(usize),
}

/// Why a constraint is malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidConstraint(String);

impl Constraint {
    /// Parses two or three parts. The operator may be in any case.
    pub fn new(parts: impl IntoIterator<Item = impl Into<String>>) -> Result<Constraint, InvalidConstraint> {
        let mut parts: Vec<String> = parts.into_iter().map(Into::into).collect();
        if !(2..=3).contains(&parts.len()) {
            return Err(InvalidConstraint("Each constraint must have either 2 or 3 fields".into()));
        }
        if parts[0].is_empty() {
            return Err(InvalidConstraint("The field of a constraint must not be empty".into()));
        }
        parts[1].make_ascii_uppercase();
        let rule = Rule::parse(&parts[1], parts.get(2).map_or("", String::as_str)).map_err(InvalidConstraint)?;
        Ok(Constraint { parts, rule })
    }

    /// The field that it tests.
    pub fn field(&self) -> &str {
        &self.parts[0]
    }

    /// Its operator, in upper case.
    pub fn operator(&self) -> &str {
        &self.parts[1]
    }

    /// Whether it depends on where the other tasks are.
    pub fn counts_tasks(&self) -> bool {
        matches!(self.rule, Rule::Cluster | Rule::MaxPer(_) | Rule::GroupBy(_))
    }

    /// Whether one more task may run at `location`.
    pub fn allows(&self, location: &Location, placed: &Placed) -> bool {
        let Some(value) = location.get(self.field()) else { return matches!(self.rule, Rule::Unlike(_)) };
        let (here, groups) = (placed.count(self.field(), location), placed.0.get(self.field()));
        match &self.rule {
            Rule::Equals(wanted) => value == wanted,
            Rule::Number(wanted) => value.parse().is_ok_and(|number| rounded(number) == *wanted),
            Rule::Like(pattern) => pattern.is_match(value),
            Rule::Unlike(pattern) => !pattern.is_match(value),
            Rule::Cluster => here > 0 || groups.is_none_or(BTreeMap::is_empty),
            Rule::MaxPer(limit) => here < *limit,
            Rule::GroupBy(expected) => {
                here == 0 || groups.is_some_and(|groups| groups.len() >= *expected && groups.values().all(|n| here <= *n))
            }
        }
    }
}

impl Rule {
    fn parse(operator: &str, value: &str) -> Result<Rule, String> {
        let pattern = || {
            // Compiled alone first, so that `a)|(b` cannot escape the anchors.
            let compile = |text: &str| RegexBuilder::new(text).size_limit(MAX_REGEX_BYTES).build().ok();
            let is_valid = !value.is_empty() && compile(value).is_some();
            let anchored = if is_valid { compile(&format!("^(?:{value})$")) } else { None };
            anchored.ok_or(
                "LIKE and UNLIKE require a non-empty, regular expression value, without look-around or backreferences",
            )
        };
        Ok(match (operator, value) {
            ("UNIQUE", "") => Rule::MaxPer(1),
            ("UNIQUE", _) => return Err("UNIQUE does not accept a value".into()),
            ("CLUSTER", "") => Rule::Cluster,
            ("IS" | "EQUALS", "") => return Err(format!("{operator} requires a value")),
            ("CLUSTER" | "EQUALS", _) => Rule::Equals(value.to_owned()),
            ("IS", _) => match value.parse::<f64>() {
                Ok(number) if number.is_finite() => Rule::Number(rounded(number)),
                _ => Rule::Equals(value.to_owned()),
            },
            ("GROUP_BY", "") => Rule::GroupBy(0),
            ("GROUP_BY", _) => {
                Rule::GroupBy(value.parse().map_err(|_| "GROUP BY must define an integer value or else no value at all")?)
            }
            ("MAX_PER", _) => Rule::MaxPer(value.parse().map_err(|_| "MAX_PER requires an integer value")?),
            ("LIKE", _) => Rule::Like(pattern()?),
            ("UNLIKE", _) => Rule::Unlike(pattern()?),
            _ => {
                return Err(format!(
                    "unknown operator {operator:?}; use UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER, IS or EQUALS"
                ));
            }
        })
    }
}

impl PartialEq for Constraint {
    fn eq(&self, other: &Constraint) -> bool {
        self.parts == other.parts
    }
}

impl Eq for Constraint {}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.parts.join(":"))
    }
}

impl TryFrom<Vec<String>> for Constraint {
    type Error = InvalidConstraint;

    fn try_from(parts: Vec<String>) -> Result<Constraint, InvalidConstraint> {
        Constraint::new(parts)
    }
}

impl From<Constraint> for Vec<String> {
    fn from(constraint: Constraint) -> Vec<String> {
        constraint.parts
    }
}

/// Counts the tasks of one service or job by each field that its constraints name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placed(BTreeMap<String, BTreeMap<String, usize>>);

impl Placed {
    /// Counts the tasks at `locations`.
    pub fn new<'a>(constraints: &[Constraint], locations: impl IntoIterator<Item = &'a Location>) -> Placed {
        let mut placed = Placed(constraints.iter().map(|one| (one.field().to_owned(), BTreeMap::new())).collect());
        if !constraints.is_empty() {
            for location in locations {
                placed.add(location);
            }
        }
        placed
    }

    /// Counts one more task.
    pub fn add(&mut self, location: &Location) {
        for (field, groups) in &mut self.0 {
            if let Some(value) = location.get(field) {
                *groups.entry(value.to_owned()).or_default() += 1;
            }
        }
    }

    /// Counts one task less.
    pub fn remove(&mut self, location: &Location) {
        for (field, groups) in &mut self.0 {
            if let Some((value, count @ 2..)) = location.get(field).and_then(|value| groups.remove_entry(value)) {
                groups.insert(value, count - 1);
            }
        }
    }

    /// The number of tasks that share `location`'s value of a field. To stay balanced, scale down where it is highest.
    pub fn count(&self, field: &str, location: &Location) -> usize {
        location.get(field).and_then(|value| self.0.get(field)?.get(value)).copied().unwrap_or(0)
    }
}
