//! Pulls, stores and mounts container images.
