//! Stacks of stateless and stateful services, and a catalogue of packages.
