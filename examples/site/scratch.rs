//! An isolator that gives each container its own `/var/tmp`, and ends a container that puts too many files directly in it.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use libprocess::prelude::*;
use mesos_module::isolator::{ContainerId, Request, Setup};

pub(crate) struct Scratch(PathBuf);

impl Actor for Scratch {
    type Args = PathBuf;
    type Message = Request;

    async fn start(root: PathBuf, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        fs::create_dir_all(&root)?;
        fs::set_permissions(&root, PermissionsExt::from_mode(0o700))?; // a container reaches only its own mount
        ctx.accept_remote();
        Ok(Scratch(root))
    }

    async fn handle(&mut self, request: Request, _: &mut Context<Self>) -> Result<(), Exit> {
        let directory = |id: &ContainerId| self.0.join(id.as_str());
        match request {
            Request::Prepare(container, reply) => {
                fs::create_dir_all(directory(&container.id))?;
                fs::set_permissions(directory(&container.id), PermissionsExt::from_mode(0o1777))?;
                reply.send(Ok(Setup::new().mount(directory(&container.id), "/var/tmp").env("TMPDIR", "/var/tmp")));
            }
            Request::Check(id, reply) => {
                let is_full = fs::read_dir(directory(&id)).is_ok_and(|mut files| files.nth(1000).is_some());
                reply.send(is_full.then(|| "/var/tmp has more than 1000 files".to_owned()));
            }
            Request::CleanUp(id, reply) if !directory(&id).exists() => reply.send(Ok(())),
            Request::CleanUp(id, reply) => reply.send(fs::remove_dir_all(directory(&id)).map_err(|why| why.to_string())),
            _ => {}
        }
        Ok(())
    }
}
