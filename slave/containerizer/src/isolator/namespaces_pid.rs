//! `namespaces/pid`: a container sees only its own processes.

use std::io;

use super::{Isolator, NewContainer, refuse};
use crate::plan::{Namespace, Plan};

pub(super) struct PidNamespace;

impl Isolator for PidNamespace {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        plan.layout.namespaces.pid = match new.parent {
            _ if !new.linux().is_some_and(|linux| linux.share_pid_namespace) => Namespace::Own,
            Some(parent) => parent.namespaces.pid.shared(),
            None if new.flags.disallow_sharing_agent_pid_namespace => {
                return refuse("the agent runs with --disallow_sharing_agent_pid_namespace; unset share_pid_namespace");
            }
            None => Namespace::Host,
        };
        Ok(())
    }
}
