//! Moves a replica with a volume. A second group of one replica, its *stand-in*, gets the new reservation. The framework copies the
//! volume between the tasks of the two, and then gives that reservation to the replica.

use mesos_protocol::ids::AgentId;

use super::{Replicas, Site, replica::VolumeFate};
use crate::Step;

/// The replica that a group stands in for.
#[derive(Clone, Debug)]
pub struct Principal {
    /// It names the new reservation.
    pub(crate) owner: String,
    /// Where it is now.
    pub(crate) agent: AgentId,
    /// Where the other replicas of its group are.
    pub(super) others: Vec<Site>,
}

impl Replicas {
    /// For the [target](super::Target::stands_in_for) of a replica's stand-in. `None` if it has no reservation.
    pub fn principal(&self, index: u32) -> Option<Principal> {
        let agent = self.replicas.get(&index)?.home.as_ref()?.site.agent.clone();
        let others = self.replicas.iter().filter(|(other, _)| **other != index);
        let others = others.filter_map(|(_, replica)| Some(replica.home.as_ref()?.site.clone())).collect();
        Some(Principal { owner: self.owner(index), agent, others })
    }

    /// Gives the stand-in's reservation to a replica, which stays a member. Its own becomes unknown. The tasks of both stop.
    pub fn move_to(&mut self, index: u32, mut stand_in: Replicas, step: &mut Step) {
        let home = stand_in.replicas.get_mut(&0).and_then(|replica| replica.home.take());
        if let Some(home) = home
            && let Some(replica) = self.edit(index)
        {
            replica.stop_all_tasks(step);
            replica.backoff.reset();
            replica.release_home(VolumeFate::Keep, step);
            replica.home = Some(home);
        }
        self.save(step);
        stand_in.dismiss(Dismissal::Release, step);
    }

    /// Stops a stand-in, and deletes its records.
    pub fn dismiss(mut self, dismissal: Dismissal, step: &mut Step) {
        step.cancel(&self.owner(0));
        if dismissal == Dismissal::Forget
            && let Some(home) = self.replicas.get_mut(&0).and_then(|replica| replica.home.take())
        {
            step.disown(&home.id, &home.role);
        }
        self.remove(dismissal == Dismissal::Destroy, step);
    }
}

/// What becomes of the volume of a stand-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dismissal {
    /// It is destroyed.
    Destroy,
    /// It becomes an unknown volume that nobody needs.
    Release,
    /// It becomes a lost volume, as if the stored state had never had it.
    Forget,
}
