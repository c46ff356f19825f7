//! `mesos actor`: suspend, resume, stop or kill an actor, or raise its log level.

use std::net::SocketAddr;

use libprocess::{Address, http::Request};
use mesos_client::plan::{self, Progress, STALL_TIMEOUT};
use serde_json::Value;

use super::text;
use crate::{
    actor_names::LocateActor,
    args::{ActorArgs, ActorCommand},
    failure::Failure,
    output,
    remote::{Remote, escaped, split_address},
    table::printable,
};

/// The name of an actor of the node that was reached, typed alone or as a whole address.
pub(crate) fn name_of(actor: &str, node: SocketAddr) -> Result<String, Failure> {
    let Some((name, _)) = split_address(actor) else { return Ok(actor.to_owned()) };
    let address: Address = format!("{}@{node}", name.replace('@', "%40")).parse().map_err(Failure::new)?;
    Ok(address.name.to_string())
}

/// The command's endpoint for the named actor.
fn path(command: &ActorCommand, name: &str) -> String {
    let name = escaped(name);
    match command {
        ActorCommand::Suspend(_) => format!("/operate/suspend/{name}"),
        ActorCommand::Resume(_) => format!("/operate/resume/{name}"),
        ActorCommand::Stop(_) => format!("/operate/stop/{name}"),
        ActorCommand::Kill(_) => format!("/operate/kill/{name}"),
        ActorCommand::LogLevel(args) => {
            format!("/operate/loglevel/{name}?level={}&duration={}ms", escaped(&args.level), args.duration.as_millis())
        }
    }
}

impl ActorCommand {
    /// Which actor is meant.
    pub(super) fn target(&self) -> &ActorArgs {
        match self {
            ActorCommand::Suspend(target) | ActorCommand::Resume(target) => target,
            ActorCommand::Stop(args) | ActorCommand::Kill(args) => &args.target,
            ActorCommand::LogLevel(args) => &args.target,
        }
    }
}

pub(super) async fn run(cluster: &Remote, command: &ActorCommand, as_json: bool) -> Result<(), Failure> {
    let (node, name) = cluster.locate_actor(&command.target().actor).await?;
    let mut request = Request { method: "POST".into(), ..Request::get(&path(command, &name)) };
    if let Some((_, incarnation)) = split_address(&command.target().actor).and_then(|(_, node)| node.split_once('#')) {
        request.query.insert("life".into(), incarnation.into());
    }
    let awaited = match command {
        ActorCommand::Stop(args) | ActorCommand::Kill(args) if !args.outcome.detach => {
            Some((args.outcome, current_pid(cluster, node, &name).await?))
        }
        _ => None,
    };
    let done = cluster.ask(node, request).await?;
    let mut description = describe(command, &done);
    if let Some((flags, pid)) = awaited {
        let progress = async || match current_pid(cluster, node, &name).await {
            Ok(Some(current)) if Some(&current) == pid.as_ref() => {
                Ok(Progress::Stalled { summary: printable(&description), limit: STALL_TIMEOUT })
            }
            // A node may end with its actor, and then it no longer answers.
            _ => Ok(Progress::Done),
        };
        plan::wait(&cluster.node, flags.into(), progress).await?;
        description = format!("{name} has ended; its supervisor may restart it");
    }
    if as_json { output::json(&done) } else { output::line(printable(&description)) }
}

/// The actor's address with its incarnation.
async fn current_pid(cluster: &Remote, node: SocketAddr, name: &str) -> Result<Option<String>, Failure> {
    let mailbox = cluster.json_if_found(node, &format!("/inspect/mailbox/{}", escaped(name))).await?;
    Ok(mailbox.map(|mailbox| text(&mailbox["actor"], "pid")))
}

fn describe(command: &ActorCommand, done: &Value) -> String {
    let actor = text(done, "actor");
    match command {
        ActorCommand::Suspend(_) => format!("{actor} is suspended; `mesos actor resume` resumes it"),
        ActorCommand::Resume(_) => format!("{actor} is resumed"),
        ActorCommand::Stop(_) | ActorCommand::Kill(_) if done["blocked_by"].is_string() => {
            format!(
                "{actor} will end when the blocking call in {} returns; only a restart of the process is faster",
                text(done, "blocked_by")
            )
        }
        ActorCommand::Stop(_) => format!("{actor} is stopping; its supervisor may restart it"),
        ActorCommand::Kill(_) => format!("{actor} is killed; its supervisor may restart it"),
        ActorCommand::LogLevel(_) => match done["for_secs"].as_f64() {
            Some(seconds) => format!("{actor} logs at {} for {seconds} s", text(done, "level")),
            None => format!("{actor} logs at the default level"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Cli, Command, read};

    fn command(line: &str) -> ActorCommand {
        let words = std::iter::once("mesos").chain(line.split_whitespace()).map(Into::into);
        let Cli { command: Command::Actor(command), .. } = read(words.collect()).unwrap() else { panic!("another command") };
        command
    }

    #[test]
    fn an_actor_is_named_alone_or_with_its_node_which_needs_no_master() {
        let asked = |actor: &str| {
            let remote = command(&format!("actor stop {actor} --master 10.0.0.1:5050")).target().remote();
            let name = name_of(actor, "10.0.0.7:5051".parse().unwrap()).unwrap();
            let is_node = remote.only_node.is_some();
            (name, remote.only_node.or(remote.master).unwrap(), is_node)
        };
        let is = |name: &str, node: &str, is_node: bool| (name.to_owned(), node.to_owned(), is_node);
        assert_eq!(asked("master"), is("master", "10.0.0.1:5050", false));
        assert_eq!(asked("agent@localhost:5051"), is("agent", "localhost:5051", true));
        assert_eq!(asked("a%20b@10.0.0.7:5051#0000000000000001-3"), is("a b", "10.0.0.7:5051", true));
    }

    #[test]
    fn each_act_asks_its_own_endpoint() {
        assert_eq!(path(&command("actor suspend a(1)"), "a(1)"), "/operate/suspend/a(1)");
        assert_eq!(path(&command("actor stop x"), "a b"), "/operate/stop/a%20b");
        let raised = command("actor log-level allocator debug --for 5mins");
        assert_eq!(path(&raised, "allocator"), "/operate/loglevel/allocator?level=debug&duration=300000ms");
        assert_eq!(
            describe(&raised, &serde_json::json!({ "actor": "a", "level": "debug", "for_secs": 300.0 })),
            "a logs at debug for 300 s"
        );
    }
}
