//! A hook that allows the images of only one registry, and tells each task who has launched it.

use libprocess::prelude::*;
use mesos_module::hook::{Changes, Request};

pub(crate) struct Policy {
    /// The registry's name, with a final slash.
    prefix: String,
}

impl Actor for Policy {
    type Args = String;
    type Message = Request;

    async fn start(registry: String, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Policy { prefix: format!("{registry}/") })
    }

    async fn handle(&mut self, Request { task, reply, .. }: Request, _: &mut Context<Self>) -> Result<(), Exit> {
        let framework = &task.framework.name;
        reply.send(match task.images().into_iter().find(|image| !image.starts_with(&self.prefix)) {
            Some(image) => Err(format!("the image {image} is not allowed; use one from {}", self.prefix)),
            None => Ok(Changes::new().label("launched_by", framework).env("LAUNCHED_BY", framework)),
        });
        Ok(())
    }
}
