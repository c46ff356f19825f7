//! The code of the guides that is in no example. It is only compiled; `tests/runner/book_code.py` compares it with the guides.

#![expect(dead_code, unused_variables, reason = "the guides show only parts of programs")]

use std::{net::SocketAddr, path::PathBuf};

use libprocess::{Durable, prelude::*};
use libprocess_keyed::SiteConfig;
use mesos_keyed::{Commit, CommitContext, CommitErrorKind, Config, Keyed, KeyedContext, Keys, Site};

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Transfer { to: String, amount: u32, reply: Reply<bool> },
    Credit(u32),
    Balance(Reply<u64>),
    AddInterest,
}

impl Wire for Message {
    const NAME: &'static str = "guides.message";
    const VERSION: u16 = 1;
}

#[derive(Serialize, Deserialize)]
enum Event {
    Debited(u32),
    Credited(u32),
}

impl Wire for Event {
    const NAME: &'static str = "guides.event";
    const VERSION: u16 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Ping(Reply<u64>),
}

impl Wire for Request {
    const NAME: &'static str = "guides.request";
    const VERSION: u16 = 1;
}

struct Account;

impl Durable for Account {
    type Event = Event;

    fn apply(&mut self, _: &Event) {}
}

impl Actor for Account {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.remind("interest", mins(60), Message::AddInterest).await?;
        ctx.cancel_reminder("interest").await?;
        ctx.recover(Account).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Transfer { to, amount, reply } => {
                let transfer = Commit::new()
                    .event(Event::Debited(amount))
                    .send("account", to, Message::Credit(amount))
                    .reply(reply, true);
                ctx.commit(self, transfer).await?;
            }
            Message::Credit(amount) => ctx.persist(self, Event::Credited(amount)).await?,
            Message::Balance(_) | Message::AddInterest => {}
        }
        Ok(())
    }
}

async fn renamed(node: &Node) -> Result<(), Exit> {
    Keyed::<Account>::start_with(node, "wallet", (), Config::new().stored_as("account")).await?;
    Ok(())
}

impl Account {
    async fn push_back(&mut self, commit: Commit<Self>, reply: Reply<bool>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match ctx.commit_and_reply(self, commit, reply, true).await {
            Ok(()) => {}
            Err(error) if error.kind() == CommitErrorKind::TooLarge => error.into_reply().send(false),
            Err(error) => error.push_back()?,
        }
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    mesos_keyed::main(async |node| {
        Keyed::<Account>::start(node, "account").await?;
        Ok(())
    })
}

mod ping {
    use super::{Account as Counter, Exit, Node, Request};

    fn main() -> std::process::ExitCode {
        mesos_task::main(start)
    }

    async fn start(node: &Node) -> Result<(), Exit> {
        let supervisor = node.supervisor("top").start().await?;
        supervisor.child::<Counter>("counter", ()).start().await?;
        node.accept_json::<Request>("counter")
    }
}

async fn accept_json(node: &Node) -> Result<(), Exit> {
    node.accept_json::<Request>("counter")?;
    Keyed::<Account>::start(node, "account").await?.accept_json()?;
    Ok(())
}

async fn clients(to: String, amount: u32) -> Result<(), Exit> {
    let client = mesos_task::Client::connect().await?;
    let counter = client.actor::<Request>("ping.node/counter").await?;
    let pings = counter.ask(Request::Ping, secs(5)).await?;

    let client = mesos_keyed::Client::connect().await?;
    let accounts = mesos_keyed::connect::<Message>(&client, "bank/account").await?;
    let balance = accounts.pid("17").ask(Message::Balance, secs(5)).await?;

    let done = accounts.call("ann", "invoice-17", |reply| Message::Transfer { to, amount, reply }, secs(10)).await?;

    let mut after = None;
    loop {
        let page = accounts.list("a", after.as_deref(), secs(10)).await?;
        for summary in &page.keys {
            println!("{}", accounts.describe(&summary.key, secs(10)).await?);
        }
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    Ok(())
}

async fn without_mesos(
    node: Node,
    client_node: Node,
    seeds: Vec<SocketAddr>,
    index: u32,
    directory: PathBuf,
) -> Result<(), Exit> {
    node.join(seeds.clone())?;
    let config = SiteConfig::new(index, 3, directory).memory_bytes(512 << 20).disk_bytes(10 << 30);
    let site = Site::open(&node, config).await?;
    Keyed::<Account>::start(&node, "account").await?;

    let accounts = Keys::<Message>::connect(&client_node, "account", seeds).await?;
    Ok(())
}
