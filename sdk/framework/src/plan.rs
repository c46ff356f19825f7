//! The effects of a change, which a scheduler returns before it applies the change.
//!
//! A command gets the plan, asks for the consent that the plan needs, and sends the change with the plan's
//! [digest](Plan::digest). The scheduler applies the change only if it would still have the same effects.
//!
//! # Example
//! ```
//! use mesos_framework::plan::{Action, Consent, Effect, Plan};
//!
//! let mut plan = Plan::default();
//! plan.push(Effect::named(Action::Stop, "db", "stop db"));
//! assert!(!plan.needs(Consent::Yes));
//! plan.push(Effect::implied(Action::Break, "web", "leave web without its database"));
//! assert!(plan.needs(Consent::Yes));
//! ```

use libprocess::http::Request;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::http::ApiError;

/// The query parameter with the digest of the plan that the caller has seen.
pub const IF_PLAN: &str = "if_plan";
/// The HTTP status for a change whose plan no longer holds.
pub const OUTDATED_STATUS: u16 = 412;

/// What an effect does to its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// It starts to run.
    Start,
    /// Its definition changes, or its instances are replaced.
    Update,
    /// Its number of instances changes.
    Scale,
    /// It stops running, and keeps its definition and data.
    Stop,
    /// It stops running, and loses its definition.
    Remove,
    /// Its data is deleted or overwritten.
    DestroyData,
    /// It may no longer work. An action from a later release counts as this one.
    #[serde(other)]
    Break,
}

/// What a user must give for an effect, beyond the words of the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// `--yes`
    Yes,
    /// `--destroy-data`
    DestroyData,
}

/// One thing that a change does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Effect {
    /// What happens to the subject.
    pub action: Action,
    /// The name of a workload, service, instance or volume.
    pub subject: String,
    /// A phrase that continues "this would", such as "stop web".
    pub description: String,
    /// Whether the request asks for this action on this subject in so many words.
    pub is_named: bool,
}

impl Effect {
    /// An effect that the request names, as `stop web` names the stop of `web`.
    pub fn named(action: Action, subject: impl Into<String>, description: impl Into<String>) -> Effect {
        Effect { action, subject: subject.into(), description: description.into(), is_named: true }
    }

    /// An effect that follows from the request, as the removal of an app follows from a file that omits it.
    pub fn implied(action: Action, subject: impl Into<String>, description: impl Into<String>) -> Effect {
        Effect { is_named: false, ..Effect::named(action, subject, description) }
    }

    /// The consent that this effect needs.
    pub fn consent(&self) -> Option<Consent> {
        match self.action {
            _ if self.is_named => None,
            Action::Start | Action::Update | Action::Scale => None,
            Action::Stop | Action::Remove | Action::Break => Some(Consent::Yes),
            Action::DestroyData => Some(Consent::DestroyData),
        }
    }
}

/// A description alone stands for a side effect that needs `--yes`.
impl From<String> for Effect {
    fn from(description: String) -> Effect {
        Effect::implied(Action::Break, description.clone(), description)
    }
}

/// All effects of a change. In JSON, it is a list of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Plan {
    effects: Vec<Effect>,
}

impl Plan {
    /// Adds an effect.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// The effects, in the order in which they were added.
    pub fn effects(&self) -> &[Effect] {
        &self.effects
    }

    /// The description of each effect.
    pub fn descriptions(&self) -> Vec<String> {
        self.effects.iter().map(|effect| effect.description.clone()).collect()
    }

    /// Whether an effect needs this consent.
    pub fn needs(&self, consent: Consent) -> bool {
        self.effects.iter().any(|effect| effect.consent() == Some(consent))
    }

    /// Identifies the actions and their subjects. It leaves out the descriptions, which may contain times and counts.
    pub fn digest(&self) -> String {
        let effects: Vec<_> = self.effects.iter().map(|effect| (effect.action, &effect.subject, effect.is_named)).collect();
        let hash = digest(&SHA256, json!(effects).to_string().as_bytes());
        hex::encode(&hash.as_ref()[..16])
    }

    /// Refuses a request that has the digest of another plan. Call it in the step that applies the change.
    pub fn check(&self, request: &Request) -> Result<(), ApiError> {
        match request.query.get(IF_PLAN) {
            Some(seen) if *seen != self.digest() => {
                Err(ApiError::new(OUTDATED_STATUS, "the change now has other effects than its plan; get the plan again"))
            }
            _ => Ok(()),
        }
    }
}

impl FromIterator<Effect> for Plan {
    fn from_iter<I: IntoIterator<Item = Effect>>(effects: I) -> Plan {
        Plan { effects: effects.into_iter().collect() }
    }
}

impl IntoIterator for Plan {
    type Item = Effect;
    type IntoIter = std::vec::IntoIter<Effect>;

    fn into_iter(self) -> Self::IntoIter {
        self.effects.into_iter()
    }
}

impl Extend<Effect> for Plan {
    fn extend<I: IntoIterator<Item = Effect>>(&mut self, effects: I) {
        self.effects.extend(effects);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_implied_harm_needs_consent() {
        let actions = [Action::Start, Action::Update, Action::Scale, Action::Stop, Action::Remove, Action::Break];
        let needed = actions.map(|action| Effect::implied(action, "web", "").consent());
        assert_eq!(needed, [None, None, None, Some(Consent::Yes), Some(Consent::Yes), Some(Consent::Yes)]);
        assert_eq!(Effect::implied(Action::DestroyData, "db", "").consent(), Some(Consent::DestroyData));
        assert_eq!(Effect::named(Action::Remove, "db", "").consent(), None);
    }

    #[test]
    fn unknown_action_needs_consent() {
        let effect = json!({ "action": "shred", "subject": "db", "description": "shred db", "is_named": false });
        assert_eq!(Effect::deserialize(effect).unwrap().consent(), Some(Consent::Yes));
    }

    #[test]
    fn change_with_a_further_effect_is_refused() {
        let seen = Plan::from_iter([Effect::named(Action::Update, "web", "update web at 10:00")]);
        let request = Request::get(&format!("/deploy?{IF_PLAN}={}", seen.digest()));
        let mut now = Plan::from_iter([Effect::named(Action::Update, "web", "update web at 10:01")]);
        assert_eq!(now.check(&request), Ok(()));
        now.push(Effect::implied(Action::Remove, "db", "remove db"));
        assert_eq!(now.check(&request).unwrap_err().status(), OUTDATED_STATUS);
        assert_eq!(now.check(&Request::get("/deploy")), Ok(()));
    }
}
