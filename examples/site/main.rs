//! A program with two modules. A master or an agent starts it once for each module that it uses.

mod policy;
mod scratch;
#[cfg(test)]
mod tests;

use libprocess::prelude::*;
use mesos_module::Module;

fn main() -> std::process::ExitCode {
    mesos_module::main(start)
}

async fn start(module: Module) -> Result<(), Exit> {
    match module.name() {
        "policy" => {
            let registry = module.parameter("registry").unwrap_or("registry.example.com");
            module.actor::<policy::Policy>(registry.to_owned()).start().await?;
        }
        "scratch" => {
            let root = module.parameter("root").unwrap_or("/var/lib/mesos-scratch");
            // Its handlers use the file system, so it gets a thread of its own.
            module.actor::<scratch::Scratch>(root.into()).blocking().start().await?;
        }
        other => return Err(Exit::failed(format!("this program has no module {other}; use policy or scratch"))),
    }
    Ok(())
}
