//! Downloads, caches and extracts the files of a task.
