//! Members of a stack file that can be written in several ways.

use std::{borrow::Cow, collections::BTreeMap, fmt, num::ParseIntError, str::FromStr, time::Duration};

use mesos_protocol::units::parse_duration;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};

use crate::template::is_template;

const MAX_TIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Text. A number or a boolean is taken as it is written.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Text(pub(crate) String);

impl JsonSchema for Text {
    fn schema_name() -> Cow<'static, str> {
        "Text".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "number", "boolean"] })
    }
}

/// A duration with a unit, such as 500ms, 5s or 10mins.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Time(pub(crate) Duration);

impl Time {
    pub(crate) const fn secs(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    /// An optional member's duration.
    pub(crate) fn or(time: Option<Time>, default_seconds: u64) -> Duration {
        time.unwrap_or(Time::secs(default_seconds)).0
    }
}

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Time, String> {
        let duration = parse_duration(&text)?;
        if duration > MAX_TIME { Err("a duration is at most 30 days".to_owned()) } else { Ok(Time(duration)) }
    }
}

impl From<Time> for String {
    fn from(time: Time) -> String {
        mesos_protocol::units::display_duration(time.0)
    }
}

/// A number of instances, or every_agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Instances {
    /// One on each agent that satisfies the constraints.
    #[default]
    EveryAgent,
    #[serde(untagged)]
    Count(u32),
}

impl FromStr for Instances {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Instances, ParseIntError> {
        if text == "every_agent" { Ok(Instances::EveryAgent) } else { text.parse().map(Instances::Count) }
    }
}

/// A value, or a template of the options that gives one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "{T}_or_template")]
pub(crate) enum Param<T> {
    Value(T),
    Template(String),
}

/// What a [`Param`] can hold.
pub(crate) trait Scalar: Copy + Default + FromStr {
    const EXPECTED: &str;

    fn parse(text: &str) -> Result<Self, String> {
        text.trim().parse().map_err(|_| format!("expected {}, found {text:.40?}", Self::EXPECTED))
    }
}

impl Scalar for bool {
    const EXPECTED: &str = "true or false";
}

impl Scalar for u16 {
    const EXPECTED: &str = "a port number";
}

impl Scalar for u32 {
    const EXPECTED: &str = "a whole number that is not negative";
}

impl Scalar for Instances {
    const EXPECTED: &str = "a whole number that is not negative, or every_agent";
}

impl Scalar for f64 {
    const EXPECTED: &str = "a number without a unit";
}

impl<T: Scalar> Param<T> {
    /// The value. Templates are replaced before anything reads it.
    pub(crate) fn get(&self) -> T {
        match self {
            Param::Value(value) => *value,
            Param::Template(_) => T::default(),
        }
    }
}

impl<T: Default> Default for Param<T> {
    fn default() -> Param<T> {
        Param::Value(T::default())
    }
}

impl<'de, T: Scalar> Deserialize<'de> for Param<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Param<T>, D::Error> {
        let text = String::deserialize(deserializer)?;
        if is_template(&text) { Ok(Param::Template(text)) } else { T::parse(&text).map(Param::Value).map_err(Error::custom) }
    }
}

/// A host port.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PortDetails {
    /// Its name in templates and variables.
    pub(crate) name: String,
    /// A fixed number. The default, 0, is any free port.
    #[serde(default)]
    pub(crate) number: Param<u16>,
    /// The port on which the load balancer serves it.
    #[serde(default)]
    pub(crate) service_port: Param<u16>,
}

/// A port's name, or its details.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct Port(pub(crate) PortDetails);

impl JsonSchema for Port {
    fn schema_name() -> Cow<'static, str> {
        "Port".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [{ "type": "string" }, generator.subschema_for::<PortDetails>()] })
    }
}

// An untagged enum would lose the line and the cause of an error.
impl<'de> Deserialize<'de> for Port {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Port, D::Error> {
        deserializer.deserialize_any(PortVisitor)
    }
}

struct PortVisitor;

impl<'de> Visitor<'de> for PortVisitor {
    type Value = Port;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a port's name, or {name: NAME, number: NUMBER}")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Port, E> {
        Ok(Port(PortDetails { name: name.to_owned(), number: Param::default(), service_port: Param::default() }))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Port, A::Error> {
        PortDetails::deserialize(MapAccessDeserializer::new(map)).map(Port)
    }
}

/// Aliases, each with a service. In a list, the aliases are empty until they are resolved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dependencies(pub(crate) Vec<(String, String)>);

impl Serialize for Dependencies {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(alias, service)| (alias, service)))
    }
}

impl JsonSchema for Dependencies {
    fn schema_name() -> Cow<'static, str> {
        "Dependencies".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["array", "object"], "items": { "type": "string" }, "additionalProperties": { "type": "string" } })
    }
}

impl<'de> Deserialize<'de> for Dependencies {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Dependencies, D::Error> {
        deserializer.deserialize_any(DependenciesVisitor)
    }
}

struct DependenciesVisitor;

impl<'de> Visitor<'de> for DependenciesVisitor {
    type Value = Dependencies;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of services, or a map from aliases to services")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Dependencies, A::Error> {
        let mut found = Vec::new();
        while let Some(service) = list.next_element()? {
            found.push((String::new(), service));
        }
        Ok(Dependencies(found))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Dependencies, A::Error> {
        Ok(Dependencies(BTreeMap::deserialize(MapAccessDeserializer::new(map))?.into_iter().collect()))
    }
}
