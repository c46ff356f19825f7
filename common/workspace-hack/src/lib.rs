//! Makes `mesos`, libmesos and the tests share their compiled libraries. It has no code.
//!
//! cargo enables only the features that the selected packages need, and compiles a library and all its dependents again for
//! each set of features. This crate's manifest enables the features in which those three builds would differ. The test
//! `builds_share_their_libraries` names any that are missing.
