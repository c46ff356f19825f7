//! One test binary: a module per group of promises.
#![allow(clippy::disallowed_methods)] // the real program runs on the real clock, in real processes

mod agent;
mod architecture;
mod batch;
mod chronos;
mod cluster;
mod commands;
mod compatibility;
mod configuration;
mod deploy;
mod diagnoses;
mod discovery;
mod doctor;
mod faults;
mod five;
mod flags;
mod ha;
mod harness;
mod journal;
mod limits;
mod looking;
mod manual;
mod marathon;
mod masters;
mod mpi;
mod mutations;
mod nodes;
mod old_commands;
mod operator_api;
mod refusals;
mod run;
mod security;
mod start;
mod task_text;
mod vm;
mod zookeeper;
