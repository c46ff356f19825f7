//! The types of Aurora's Thrift API, as of version 0.22.

mod jobs;
mod responses;
mod updates;

pub(crate) use self::{jobs::*, responses::*, updates::*};
