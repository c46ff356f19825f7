//! Tests of the core runtime's guarantees, mostly in the simulator with many seeds.

mod clusters;
mod deadlines;
mod elsewhere;
mod endings;
mod failures;
mod families;
mod inspect_relations;
mod kit;
mod mailboxes;
mod names;
mod overflow;
mod pipes;
mod ports;
mod real;
mod relations;
mod remote;
mod shutdown;
mod states;
mod supervision;
mod threads;
mod timers;
mod waits;
