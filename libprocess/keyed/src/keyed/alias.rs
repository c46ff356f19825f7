//! The actor that has a renamed type's own name. All others, and the data, have its [stored name](crate::Config::stored_as).

use std::sync::Arc;

use libprocess::prelude::*;

/// A router asks this when the actor with its type's name is no host.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.keyed.stored_name", version = 1)]
pub(crate) struct GetStoredName(pub(crate) Reply<Arc<str>>);

pub(super) struct Alias {
    stored_name: Arc<str>,
}

impl Actor for Alias {
    type Args = Arc<str>;
    type Message = GetStoredName;

    async fn start(stored_name: Arc<str>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, request: GetStoredName| request);
        Ok(Alias { stored_name })
    }

    async fn handle(&mut self, GetStoredName(reply): GetStoredName, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(self.stored_name.clone());
        Ok(())
    }
}
