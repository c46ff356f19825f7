//! Invites the connected agents to a new leader, a few at a time.
//!
//! Agents stay connected to standby masters, so an invitation needs no handshake, and arrives long before a missed heartbeat
//! would start a search. Each reregistration releases the next invitation. So frameworks' calls wait behind at most
//! [`WINDOW`] of them.

use std::net::SocketAddr;
use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::messages::Invitation;

use super::{Leader, Message};

/// The most invited agents whose reregistration has not been handled.
const WINDOW: usize = 128;

/// An agent may never respond, so half of the window is written off after this long without a response.
const WRITE_OFF_INTERVAL: Duration = millis(100);

const TIMER: &str = "invitations";

#[derive(Default)]
pub(super) struct Invitations {
    uninvited: Vec<SocketAddr>,
    outstanding: usize,
    /// Whether an agent has responded since the timer was set.
    has_progressed: bool,
}

impl Leader {
    pub(super) fn start_invitations(&mut self, ctx: &mut Context<Self>) {
        self.invitations.uninvited = ctx.node().announced_heartbeats().into_iter().map(|(agent, _)| agent).collect();
        self.on_invitations_due(ctx);
    }

    pub(super) fn on_invitations_due(&mut self, ctx: &mut Context<Self>) {
        // The responses may be waiting in the mailbox.
        if !std::mem::take(&mut self.invitations.has_progressed) && ctx.mailbox_len() < WINDOW {
            self.invite(WINDOW / 2, ctx);
        }
        if !self.invitations.uninvited.is_empty() {
            ctx.after(WRITE_OFF_INTERVAL, TIMER, Message::InvitationsDue);
        }
    }

    pub(super) fn invite_next(&mut self, ctx: &Context<Self>) {
        self.invitations.has_progressed = true;
        self.invite(1, ctx);
    }

    /// Sends invitations in place of `settled` earlier ones.
    fn invite(&mut self, settled: usize, ctx: &Context<Self>) {
        let Invitations { uninvited, outstanding, .. } = &mut self.invitations;
        *outstanding = outstanding.saturating_sub(settled);
        while *outstanding < WINDOW
            && let Some(node) = uninvited.pop()
        {
            let agent = Address::new("agent", node);
            if !self.master.state.places.contains_key(&agent) {
                let settings = &self.master.settings;
                // An agent that misses it finds the leader by itself.
                let _ = ctx.node().pid(&agent).tell(Invitation::new(settings.cluster_id.clone(), settings.term));
                *outstanding += 1;
            }
        }
    }
}
