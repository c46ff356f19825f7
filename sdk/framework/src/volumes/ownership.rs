//! What a framework stores about an owner's volumes, and which owners are in service.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Reserved;

/// How long offers from its host must lack an unconfirmed reservation before it counts as never made.
pub const CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// An owner's claim to its volumes. Store it with the owner, in a self-describing format such as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ownership {
    volumes: Vec<String>,
    /// The volumes are known to have been created.
    confirmed: bool,
    /// A user has asked to destroy the volumes.
    wipe: bool,
    /// The owner is retired until the service has this many instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    returns_at: Option<u32>,
    #[serde(skip)]
    missing_since: Option<Duration>,
}

impl Ownership {
    pub(super) fn new(volumes: Vec<String>) -> Ownership {
        Ownership { volumes, confirmed: false, wipe: false, returns_at: None, missing_since: None }
    }

    /// Takes over an unknown reservation. The owner is retired, and returns after the service's `others`.
    pub fn adopt<'a>(reserved: &Reserved, others: impl IntoIterator<Item = &'a Ownership>) -> Ownership {
        let (mut serving, mut last) = (0, 0);
        for other in others.into_iter().filter(|other| !other.wipe) {
            match other.returns_at {
                Some(count) => last = last.max(count),
                None => serving += 1,
            }
        }
        Ownership { confirmed: true, returns_at: Some(last.max(serving) + 1), ..Ownership::new(reserved.volume_ids()) }
    }

    /// The persistence ids.
    pub fn volumes(&self) -> &[String] {
        &self.volumes
    }

    /// Whether the reservation has all these volumes.
    pub fn matches(&self, reserved: &Reserved) -> bool {
        let offered = reserved.volume_ids();
        self.volumes.iter().all(|id| offered.contains(id))
    }

    /// Records that the volumes exist, because they were offered or a task has reached the agent.
    pub fn confirm(&mut self) {
        self.confirmed = true;
        self.missing_since = None;
    }

    /// Whether the volumes are known to have been created. Even if not, they may hold data.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed
    }

    /// When an offer from the owner's host first lacked the unconfirmed volumes, as passed to [`Self::note_missing`].
    pub fn missing_since(&self) -> Option<Duration> {
        self.missing_since
    }

    /// Notes that an offer from the stopped owner's host lacks its volumes. Returns true if they count as never created.
    /// Then forget the owner without a request: should the volumes exist after all, they are listed as unknown.
    pub fn note_missing(&mut self, now: Duration) -> bool {
        !self.confirmed && now >= *self.missing_since.get_or_insert(now) + CREATION_TIMEOUT
    }

    /// Notes a request to destroy the volumes once the owner's tasks have ended.
    pub fn wipe(&mut self) {
        self.wipe = true;
    }

    /// Whether [`Self::wipe`] was called.
    pub fn is_wiped(&self) -> bool {
        self.wipe
    }

    /// Whether the owner is one of the service's instances: neither retired nor wiped.
    pub fn is_in_service(&self) -> bool {
        !self.wipe && self.returns_at.is_none()
    }
}

/// Retires owners or brings them back, so that `wanted` are in service as far as possible. Returns the keys that changed.
///
/// Each owner comes with a key and with whether it may be retired, which a running one may not. Earlier ones are retired first.
/// An owner returns only at the size from which it was retired, so it never takes the place of a failed or wiped one.
pub fn balance<'a, K>(wanted: u32, owners: impl IntoIterator<Item = (K, &'a mut Ownership, bool)>) -> Vec<K> {
    let owners = owners.into_iter().filter(|(_, ownership, _)| !ownership.wipe);
    let (serving, mut retired): (Vec<_>, Vec<_>) = owners.partition(|(_, ownership, _)| ownership.is_in_service());
    let mut count = u32::try_from(serving.len()).unwrap_or(u32::MAX);
    let mut changed = Vec::new();
    for (key, ownership, may_retire) in serving {
        if count > wanted && may_retire {
            ownership.returns_at = Some(count);
            count -= 1;
            changed.push(key);
        }
    }
    retired.sort_by_key(|(_, ownership, _)| ownership.returns_at);
    for (key, ownership, _) in retired {
        if count < wanted && ownership.returns_at <= Some(wanted) {
            ownership.returns_at = None;
            count += 1;
            changed.push(key);
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the indices of the owners in service.
    fn scale(owners: &mut [Ownership], wanted: u32) -> Vec<usize> {
        balance(wanted, owners.iter_mut().map(|ownership| ((), ownership, true)));
        (0..owners.len()).filter(|index| owners[*index].is_in_service()).collect()
    }

    #[test]
    fn the_last_retired_owner_returns_first() {
        let mut owners = vec![Ownership::new(Vec::new()); 3];
        assert_eq!(scale(&mut owners, 2), [1, 2]);
        assert_eq!(scale(&mut owners, 0), [0; 0]);
        assert_eq!(scale(&mut owners, 1), [2]);
        assert_eq!(scale(&mut owners, 5), [0, 1, 2]);
    }

    #[test]
    fn a_retired_owner_does_not_replace_a_wiped_one() {
        let mut owners = vec![Ownership::new(Vec::new()); 2];
        assert_eq!(scale(&mut owners, 1), [1]);
        owners[1].wipe();
        assert_eq!(scale(&mut owners, 1), [0; 0]);
        assert_eq!(scale(&mut owners, 2), [0]);
    }

    #[test]
    fn only_unconfirmed_volumes_are_given_up() {
        let mut ownership = Ownership::new(Vec::new());
        assert!(!ownership.note_missing(Duration::ZERO));
        assert!(ownership.note_missing(CREATION_TIMEOUT));
        ownership.confirm();
        assert!(!ownership.note_missing(Duration::ZERO) && !ownership.note_missing(CREATION_TIMEOUT * 1000));
    }

    #[test]
    fn stored_forms_open_whole() {
        for stored in [
            r#"{"volumes":["a"],"confirmed":true,"wipe":false}"#,
            r#"{"volumes":["a","b"],"confirmed":true,"wipe":false,"returnsAt":2}"#,
        ] {
            let ownership: Ownership = serde_json::from_str(stored).unwrap();
            assert_eq!(serde_json::to_string(&ownership).unwrap(), stored);
        }
    }
}
