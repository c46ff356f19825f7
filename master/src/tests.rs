//! The whole master on a simulated node, with stand-ins for agents and schedulers.

mod access;
mod allocators;
mod backups;
mod balancers;
mod calls;
mod crowds;
mod ending;
mod fencing;
mod kit;
mod layouts;
mod migration;
mod path;
mod policy;
mod ports;
mod restarts;
mod scheduler_api;
mod silence;
mod state;
mod uploads;
mod views;
