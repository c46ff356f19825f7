//! Chronos: runs jobs on a schedule.
