//! The JSON of a report's conditions. Masters and commands of release 0.6.0 refuse a report with a `kind` that they do not know.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::management::conditions::{Condition, Kind};

#[derive(Serialize, Deserialize)]
struct Reported {
    /// A kind that release 0.6.0 knows.
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    exact_kind: Option<Kind>,
    message: String,
}

pub(super) fn serialize<S: Serializer>(conditions: &[Condition], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(conditions.iter().map(|condition| {
        let kind = match condition.kind {
            Kind::MemoryLow | Kind::TypeRemoved => Kind::StorageLow,
            Kind::TypeDefective => Kind::MessagesStuck,
            kind => kind,
        };
        Reported { kind, exact_kind: (kind != condition.kind).then_some(condition.kind), message: condition.message.clone() }
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Condition>, D::Error> {
    let reported = Vec::<Reported>::deserialize(deserializer)?.into_iter();
    Ok(reported.map(|one| Condition::new(one.exact_kind.unwrap_or(one.kind), one.message)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_0_6_0_knows_each_reported_kind() {
        let conditions = Kind::ALL.map(|kind| Condition::new(kind, "why".to_owned()));
        let json = serialize(&conditions, serde_json::value::Serializer).unwrap();
        assert_eq!(deserialize(&json).unwrap(), conditions);
        let as_released = Vec::<Condition>::deserialize(&json).unwrap();
        assert!(as_released.iter().all(|condition| Kind::ALL[..13].contains(&condition.kind)), "{json}");
    }
}
