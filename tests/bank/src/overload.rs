//! A feed whose posts fan out, and the clients of `tests/systems/catalogue/keyed_overload.py`. Without arguments, it is an instance of the feed.
//!
//! `post FOLLOWERS` publishes one post, and `count` prints how many keys have got it how often. `check-out` makes checkouts in
//! the example `shop` until the file `stop` exists, and prints the id of each order, and `refused` for each refusal. `poison KIND`
//! gives the key `KIND` a stored message whose handler takes its instance down.

#![expect(dead_code, reason = "a client needs only the messages of the shop")]

#[path = "../../../examples/shop/cart.rs"]
mod cart;
#[path = "../../../examples/shop/order.rs"]
mod order;
#[path = "../../../examples/shop/payments.rs"]
mod payments;
#[path = "../../../examples/shop/stock.rs"]
mod stock;

use std::{collections::BTreeMap, error::Error, ops::Range, path::Path, process::ExitCode, time::Duration};

use futures_util::future::try_join_all;
use libprocess::{Durable, os::blocking, prelude::*};
use mesos_keyed::{CallError, Client, Commit, CommitContext, Keyed, KeyedContext, Keys};
use serde_json::json;

const TYPE: &str = "user";
const FAN_OUT: u32 = 1000;
const CUSTOMERS: u32 = 32;
const ARTICLES: u64 = 20;
const TIMEOUT: Duration = secs(30);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "feed.message", version = 1)]
enum Message {
    /// To the followers with these numbers.
    Post(Range<u32>, Option<Reply<()>>),
    Deliver,
    /// Sends itself `Poisoned`.
    Poison(Poison, Reply<()>),
    Poisoned(Poison),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Poison {
    Abort,
    Overflow,
    Block,
}

impl Poison {
    fn take(self) {
        match self {
            Poison::Abort => std::process::abort(),
            Poison::Overflow => {
                let frame = std::hint::black_box([self; 1000]);
                frame[0].take();
                std::hint::black_box(&frame);
            }
            Poison::Block => loop {
                std::thread::park();
            },
        }
    }
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "feed.event", version = 1)]
struct Delivered;

/// It does not compact, so the size of its events tells how often it has got the post.
struct User;

impl Durable for User {
    type Event = Delivered;

    fn apply(&mut self, _: &Delivered) {}
}

impl Actor for User {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(User).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (followers, reply) = match message {
            Message::Post(followers, reply) => (followers, reply),
            Message::Deliver => return Ok(ctx.persist(self, Delivered).await?),
            Message::Poison(poison, reply) => {
                let commit = Commit::new().send(TYPE, ctx.key(), Message::Poisoned(poison)).reply(reply, ());
                return Ok(ctx.commit(self, commit).await?);
            }
            Message::Poisoned(poison) => {
                poison.take();
                return Ok(());
            }
        };
        let mut commit = Commit::new();
        if followers.len() <= FAN_OUT as usize {
            for follower in followers {
                commit = commit.send(TYPE, follower.to_string(), Message::Deliver);
            }
        } else {
            for first in followers.clone().step_by(FAN_OUT as usize) {
                let part = first..followers.end.min(first + FAN_OUT);
                commit = commit.send(TYPE, format!("relay-{first}"), Message::Post(part, None));
            }
        }
        if let Some(reply) = reply {
            commit = commit.reply(reply, ());
        }
        Ok(ctx.commit(self, commit).await?)
    }
}

async fn count(users: &Keys<Message>) -> Result<(), Box<dyn Error>> {
    let mut keys_by_size = BTreeMap::<u64, u64>::new();
    let mut after = None;
    loop {
        let page = users.list("", after.as_deref(), TIMEOUT).await.map_err(|error| error.to_string())?;
        for summary in page.keys {
            *keys_by_size.entry(summary.bytes).or_default() += 1;
        }
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    println!("{}", json!({ "keys_by_size": keys_by_size }));
    Ok(())
}

async fn check_out(node: &Node, carts: &Keys<cart::Message>, customer: u32) -> Result<(), CallError> {
    for number in 0.. {
        if Path::new("stop").exists() {
            break;
        }
        let key = format!("{customer}-{number}");
        let article = format!("article-{}", node.random().below(ARTICLES));
        carts.call(&key, "add", |reply| cart::Message::Add { article: article.clone(), count: 1, reply }, TIMEOUT).await?;
        match carts.call(&key, "checkout", cart::Message::Checkout, TIMEOUT).await {
            Ok(order) => println!("{}", order.unwrap_or_default()),
            Err(CallError::Failed(AskError::Full)) => {
                println!("refused");
                node.sleep(secs(1)).await;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn run_client(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let client = Client::connect().await?;
    match arguments {
        ["post", followers] => {
            let followers = 0..followers.parse()?;
            let users = mesos_keyed::connect(&client, "feed/user").await?;
            users.call("author", "post", |reply| Message::Post(followers.clone(), Some(reply)), TIMEOUT).await?;
        }
        ["poison", name] => {
            let poison = serde_json::from_value(json!(name))?;
            let users = mesos_keyed::connect(&client, "feed/user").await?;
            users.call(name, "poison", |reply| Message::Poison(poison, reply), TIMEOUT).await?;
        }
        ["count"] => count(&mesos_keyed::connect(&client, "feed/user").await?).await?,
        ["check-out"] => {
            let carts = mesos_keyed::connect(&client, "shop/cart").await?;
            try_join_all((0..CUSTOMERS).map(|customer| check_out(client.node(), &carts, customer))).await?;
        }
        _ => return Err("usage: keyed-overload [post FOLLOWERS|poison KIND|count|check-out]".into()),
    }
    client.node().shut_down(secs(1)).await;
    Ok(())
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if arguments.is_empty() {
        return mesos_keyed::main(async |node| Keyed::<User>::start(node, TYPE).await.map(drop));
    }
    match blocking::wait(run_client(&Vec::from_iter(arguments.iter().map(String::as_str)))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
