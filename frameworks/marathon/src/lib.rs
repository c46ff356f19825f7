//! Marathon: keeps services running.
