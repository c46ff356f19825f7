//! The code of the guides that is in no example. It is only compiled; `tests/runner/book_code.py` compares it with the guides.

#![expect(dead_code, unused_variables, reason = "the guides show only parts of programs")]

use std::{net::SocketAddr, path::PathBuf};

use libprocess::{Durable, Subject, prelude::*};
use libprocess_keyed::SiteConfig;
use mesos_keyed::{Commit, CommitContext, CommitErrorKind, Config, KeyedContext, KeyedName, Site};

const ACCOUNTS: KeyedName<Message> = KeyedName::new("account");

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "guides.message", version = 1)]
enum Message {
    Transfer { to: String, amount: u32, reply: Reply<bool> },
    Credit(u32),
    Balance(Reply<u64>),
    AddInterest,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "guides.event", version = 1)]
enum Event {
    Debited(u32),
    Credited(u32),
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "guides.request", version = 1)]
enum Request {
    Ping(Reply<u64>),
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
                    .send_to(ACCOUNTS, to, Message::Credit(amount))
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
    const WALLETS: KeyedName<Message> = KeyedName::new("wallet");
    WALLETS.start_with::<Account>(node, (), Config::new().stored_as("account")).await?;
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
        ACCOUNTS.start::<Account>(node).await?;
        Ok(())
    })
}

async fn accept_json(node: &Node) -> Result<(), Exit> {
    node.accept_json::<Request>("counter")?;
    ACCOUNTS.start::<Account>(node).await?.accept_json()?;
    Ok(())
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "guides.chat", version = 1)]
enum ChatMessage {
    Say { text: String, by: Subject, reply: Reply<bool> },
}

fn end_users(node: &Node, call_token: &str, user: &str) -> Result<(), Exit> {
    node.allow_origins(["https://app.test", "http://localhost:3000"])?;

    let token = mesos_task::UserToken::new(user)
        .keys("chat", [user])
        .prefixes("document", [format!("{user}/")])
        .messages(["Say", "stream"])
        .sign(call_token, mins(15))?;
    Ok(())
}

fn read_subject(message: ChatMessage) {
    let ChatMessage::Say { text, by, reply } = message;
    let Some(user) = by.name() else {
        reply.send(false);
        return;
    };
    reply.send(true);
}

async fn clients(to: String, amount: u32) -> Result<(), Exit> {
    let client = mesos_task::Client::connect().await?;
    let counter = client.actor::<Request>("ping.node/counter").await?;
    let pings = counter.ask(Request::Ping, secs(5)).await?;

    let client = mesos_keyed::Client::connect().await?;
    let accounts = mesos_keyed::connect_to(&client, "bank", ACCOUNTS).await?;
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
    ACCOUNTS.start::<Account>(&node).await?;

    let accounts = ACCOUNTS.connect(&client_node, seeds).await?;
    Ok(())
}
