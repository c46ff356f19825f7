//! Replicated state machines for libprocess programs.
