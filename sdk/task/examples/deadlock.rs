//! A deadlock to practise on. Three copies pass a request around a ring, and each awaits the next one's reply in its handler.
//! `docs/inspecting-actors.md` shows how to find it.

use std::sync::atomic::{AtomicBool, Ordering};

use libprocess::{prelude::*, time::hours};

/// A restarted actor does not begin another round.
static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "deadlock.message", version = 1)]
enum Message {
    Audit,
    Balance { password: String, reply: Reply<u64> },
}

struct Account;

impl Actor for Account {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        ctx.join_group("accounts").await?;
        ctx.after(millis(100), "audit", Message::Audit);
        Ok(Account)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let ring = complete_ring(&ctx.node()).await;
        let position = ring.iter().position(|account| *account == ctx.me()).unwrap_or(0);
        let next = &ring[(position + 1) % ring.len()];
        let ask_next = |password| next.ask(|reply| Message::Balance { password, reply }, hours(1));
        match message {
            Message::Audit if position > 0 || HAS_BEGUN.swap(true, Ordering::Relaxed) => {}
            Message::Audit => println!("the balance is {:?}", ask_next("open-sesame".to_owned()).await),
            Message::Balance { reply, .. } if position == 0 => reply.send(0),
            Message::Balance { password, reply } => reply.send(ask_next(password).await.unwrap_or(0)),
        }
        Ok(())
    }
}

async fn complete_ring(node: &Node) -> Vec<Pid<Message>> {
    loop {
        let mut ring = Vec::from_iter(node.group("accounts").iter().map(Pid::unpin));
        if ring.len() >= 3 {
            ring.sort();
            return ring;
        }
        node.sleep(millis(100)).await;
    }
}

fn main() -> std::process::ExitCode {
    mesos_task::main(async |node| {
        node.supervisor("top").with::<Account>("account", (), |child| child).start().await?;
        Ok(())
    })
}
