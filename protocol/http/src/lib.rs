//! What the HTTP APIs of masters and agents share.
