//! Passes inverse offers to the library's [maintenance](mesos_framework::maintenance), and tells the apps which agents to leave.

use libprocess::prelude::*;
use mesos_framework::maintenance::{LONGEST_REFUSAL, Phase, RENEWAL_INTERVAL};
use mesos_protocol::{
    offer::InverseOffer,
    prelude::{AgentId, Filters, Offer},
};

use super::{Message, Scheduler};
use crate::app;

/// The agents that instances have to leave. Cloning takes constant time.
pub(crate) type Leaving = imbl::OrdMap<AgentId, Phase>;

impl Scheduler {
    pub(super) fn on_inverse_offers(&mut self, offers: Vec<InverseOffer>, ctx: &mut Context<Self>) {
        let was_idle = self.maintenance.is_empty();
        let mut changed = Vec::new();
        for offer in offers {
            let agent = if self.shared.config.maintenance_mode { offer.agent_id.clone() } else { None };
            let Some(agent) = agent else {
                self.shared.driver.decline_inverse(offer, Filters::refuse(LONGEST_REFUSAL));
                continue;
            };
            let (filters, phase) =
                self.maintenance.on_inverse_offer(&agent, offer.unavailability, ctx.clock().since_epoch());
            self.shared.driver.accept_inverse(offer, filters);
            if phase.is_some() {
                changed.push(agent);
            }
        }
        if was_idle && !self.maintenance.is_empty() {
            ctx.after(RENEWAL_INTERVAL, "maintenance", Message::CheckMaintenance);
        }
        self.share_phases(changed);
    }

    pub(super) fn check_maintenance(&mut self, ctx: &mut Context<Self>) {
        let ended = self.maintenance.expire(ctx.clock().since_epoch());
        self.share_phases(ended);
        if !self.maintenance.is_empty() {
            ctx.after(RENEWAL_INTERVAL, "maintenance", Message::CheckMaintenance);
        }
    }

    /// Call it before an instance is placed on the offers.
    pub(super) fn note_available(&mut self, offers: &[Offer]) {
        let ended = self.maintenance.note_available(offers, self.shared.node.clock().since_epoch());
        self.share_phases(ended);
    }

    fn share_phases(&self, changed: Vec<AgentId>) {
        if changed.is_empty() {
            return;
        }
        for agent in changed {
            match self.maintenance.phase(&agent) {
                Some(phase) => self.shared.leaving.lock().insert(agent, phase),
                None => self.shared.leaving.lock().remove(&agent),
            };
        }
        // An app with a full mailbox is about to decide anew anyway.
        for app in self.apps.values() {
            drop(app.tell(app::Message::Wake));
        }
    }
}
