//! `linux/nnp`: setuid programs and file capabilities grant nothing.

use std::io;

use super::{Isolator, NewContainer};
use crate::plan::Plan;

pub(super) struct NoNewPrivileges;

impl Isolator for NoNewPrivileges {
    fn prepare(&self, _new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        plan.layout.no_new_privileges = true;
        Ok(())
    }
}
