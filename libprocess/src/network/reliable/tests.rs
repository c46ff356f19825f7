use std::{collections::BTreeMap, path::Path};

use proptest::prelude::*;

use super::*;
use crate::{
    Durable,
    prelude::*,
    testing::{Sim, found, seeds, simulate},
};

proptest! {
    /// Despite loss, duplication, delay and reordering, each message is handled once, in order, and finally acknowledged.
    #[test]
    fn each_message_is_taken_once_and_in_order(messages in prop::collection::vec(any::<u8>(), 0..200), fates: Vec<u8>) {
        let (mut out, mut incoming) = (Outgoing::new(9, 1000), Incoming::new(4));
        for message in &messages {
            out.put(*message).unwrap();
        }
        let (mut now, mut took, mut late) = (Duration::ZERO, Vec::new(), Vec::new());
        let mut fates = fates.into_iter().chain(std::iter::repeat(255));
        while out.waiting() > 0 {
            let mut arriving = std::mem::take(&mut late);
            for sent in out.due(now) {
                match fates.next().unwrap_or(255) % 8 {
                    0 => {}
                    1 => arriving.extend([sent.clone(), sent]),
                    2 => late.push(sent),
                    3 => arriving.insert(0, sent),
                    _ => arriving.push(sent),
                }
            }
            for numbered in arriving {
                if incoming.classify(&numbered) == Taken::New {
                    took.push(numbered.message);
                    incoming.mark_handled(numbered.stream, numbered.number);
                }
                if fates.next().unwrap_or(255) % 4 > 0 {
                    out.confirmed(incoming.confirm(numbered.stream));
                }
            }
            now = out.next_due().unwrap_or(now);
        }
        prop_assert_eq!(took, messages);
    }
}

#[test]
fn a_full_sender_gives_the_message_back() {
    let mut out = Outgoing::new(1, 2);
    assert_eq!((out.put("a"), out.put("b"), out.put("c")), (Ok(1), Ok(2), Err(Full("c"))));
    assert!(out.confirmed(Confirmed { stream: 1, number: 1 }));
    assert_eq!(out.put("c"), Ok(3));
}

#[test]
fn a_stream_that_its_receiver_has_forgotten_begins_anew_with_what_is_left() {
    let (mut out, mut incoming) = (Outgoing::new(1, 10), Incoming::new(4));
    let take = |incoming: &mut Incoming, sent: Vec<Numbered<u8>>| {
        let taken = sent.into_iter().filter(|sent| {
            let is_new = incoming.classify(sent) == Taken::New;
            is_new.then(|| incoming.mark_handled(sent.stream, sent.number)).is_some()
        });
        taken.map(|sent| sent.message).collect::<Vec<_>>()
    };
    out.put(7).unwrap();
    assert!(!out.is_forgotten(incoming.confirm(1)), "nothing was taken yet");
    assert_eq!(take(&mut incoming, out.due(Duration::ZERO)), [7]);
    assert!(out.confirmed(incoming.confirm(1)));
    out.put(8).unwrap();
    out.put(9).unwrap();
    incoming = Incoming::new(4);
    assert_eq!(take(&mut incoming, out.due(Duration::ZERO)), [0; 0]);
    assert!(out.is_forgotten(incoming.confirm(1)));
    out.reset_stream(2);
    assert_eq!(take(&mut incoming, out.due(Duration::ZERO)), [8, 9]);
    assert!(out.confirmed(incoming.confirm(2)) && out.waiting() == 0);
}

#[test]
fn what_is_not_confirmed_comes_again_after_doubling_times() {
    let mut out = Outgoing::new(1, 10);
    out.put(7).unwrap();
    let mut times = Vec::new();
    let mut now = Duration::ZERO;
    for _ in 0..9 {
        assert_eq!(out.due(now).len(), 1);
        assert!(out.due(now).is_empty(), "sent twice at one moment");
        let next = out.next_due().unwrap();
        times.push((next - now).as_secs());
        now = next;
    }
    assert_eq!(times, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
    out.confirmed(Confirmed { stream: 1, number: 1 });
    assert_eq!(out.next_due(), None);
}

#[test]
fn confirmations_of_others_and_of_what_was_never_sent_change_nothing() {
    let mut out = Outgoing::new(1, 10);
    out.put(7).unwrap();
    for confirmed in
        [Confirmed { stream: 2, number: 1 }, Confirmed { stream: 1, number: 2 }, Confirmed { stream: 1, number: 0 }]
    {
        assert!(!out.confirmed(confirmed));
    }
    assert_eq!(out.waiting(), 1);
}

fn numbered(stream: u64, number: u64) -> Numbered<()> {
    Numbered { stream, number, message: () }
}

#[test]
fn a_stream_that_was_idle_while_many_others_sent_goes_on_where_it_was() {
    let mut incoming = Incoming::new(16);
    incoming.mark_handled(1, 500);
    for stream in 2..=40 {
        if incoming.classify(&numbered(stream, 1)) == Taken::New {
            incoming.mark_handled(stream, 1);
        }
    }
    assert_eq!(incoming.classify(&numbered(1, 500)), Taken::Again, "it would be handled twice");
    assert_eq!(incoming.classify(&numbered(1, 501)), Taken::New);
}

/// One side's state as recovered after a restart.
fn restarted<T: Serialize + serde::de::DeserializeOwned>(half: &T) -> T {
    serde_json::from_slice(&serde_json::to_vec(half).unwrap()).unwrap()
}

proptest! {
    /// With more senders than receiver slots, half the acknowledgements lost and both sides restarting, all messages are
    /// handled once and in order, because each finished sender frees a slot.
    #[test]
    fn more_senders_than_there_is_capacity_for_are_all_heard_once_and_in_order(seed: u64) {
        const CAPACITY: usize = 4;
        let mut rng = crate::runtime::engine::Rng::new(seed, "senders");
        let mut incoming = Incoming::new(CAPACITY);
        let mut took: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        let mut senders: Vec<Outgoing<u64>> = (1..=30).map(|stream| Outgoing::new(stream, 5)).collect();
        for out in &mut senders {
            (1..=5).for_each(|n| drop(out.put(n)));
        }
        let (mut now, mut refused) = (Duration::ZERO, false);
        while !senders.is_empty() {
            now += Duration::from_secs(1);
            for out in &mut senders {
                for sent in out.due(now) {
                    let taken = incoming.classify(&sent);
                    refused |= taken == Taken::Refused;
                    if taken == Taken::New {
                        incoming.mark_handled(sent.stream, sent.number);
                        took.entry(sent.stream).or_default().push(sent.message);
                    }
                    if rng.below(2) == 0 {
                        out.confirmed(incoming.confirm(sent.stream));
                    }
                }
                if rng.below(8) == 0 {
                    *out = restarted(out);
                }
            }
            // Finished senders report that, and leave once they get a reply.
            senders.retain(|out| {
                if out.waiting() == 0 {
                    incoming.forget(out.stream());
                }
                out.waiting() > 0 || rng.below(2) == 0
            });
            incoming = restarted(&incoming);
            prop_assert!(incoming.taken.len() <= CAPACITY);
        }
        prop_assert!(refused, "there was room for all");
        prop_assert_eq!(took.len(), 30);
        prop_assert!(took.values().all(|messages| messages == &[1, 2, 3, 4, 5]), "{:?}", took);
    }
}

// --- two durable actors on nodes that crash -------------------------------------------------------------------------

type Payment = Numbered<u64>;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.to-bank", version = 1)]
enum ToBank {
    Pay(Payment),
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.to-payer", version = 1)]
enum ToPayer {
    Confirmed(Confirmed),
}

struct Payer {
    out: Outgoing<u64>,
    bank: Option<Pid<ToBank>>,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.paid", version = 1)]
enum Paid {
    Put(u64),
    Confirmed(Confirmed),
}

impl Durable for Payer {
    type Event = Paid;
    fn apply(&mut self, event: &Paid) {
        match event {
            Paid::Put(n) => drop(self.out.put(*n)),
            Paid::Confirmed(confirmed) => drop(self.out.confirmed(*confirmed)),
        }
    }
}

#[derive(Debug)]
enum PayerMessage {
    Pay(u64, Reply<()>),
    Bank(ToPayer),
    Again,
}

impl Payer {
    fn send(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        for payment in self.out.due(now) {
            if let Some(bank) = &self.bank {
                let _ = bank.tell(ToBank::Pay(payment));
            }
        }
        if let Some(next) = self.out.next_due() {
            ctx.after(next.saturating_sub(now), "again", PayerMessage::Again);
        }
    }
}

impl Actor for Payer {
    type Args = Address;
    type Message = PayerMessage;

    async fn start(bank: Address, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message| PayerMessage::Bank(message));
        let bank = Some(ctx.node().pid::<ToBank>(&bank));
        let mut payer = ctx.recover(Payer { out: Outgoing::new(4711, 1000), bank }).await?;
        payer.send(ctx);
        Ok(payer)
    }

    async fn handle(&mut self, message: PayerMessage, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            PayerMessage::Pay(n, reply) => {
                ctx.persist(self, Paid::Put(n)).await?;
                reply.send(());
            }
            PayerMessage::Bank(ToPayer::Confirmed(confirmed)) => {
                // Stale acknowledgements need not be persisted.
                if self.out.clone().confirmed(confirmed) {
                    ctx.persist(self, Paid::Confirmed(confirmed)).await?;
                }
            }
            PayerMessage::Again => {}
        }
        self.send(ctx);
        Ok(())
    }
}

struct Bank {
    incoming: Incoming,
    total: u64,
    payments: Vec<u64>,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.booked", version = 1)]
enum Booked {
    Payment { stream: u64, number: u64, amount: u64 },
}

impl Durable for Bank {
    type Event = Booked;
    fn apply(&mut self, Booked::Payment { stream, number, amount }: &Booked) {
        self.incoming.mark_handled(*stream, *number);
        self.total += amount;
        self.payments.push(*amount);
    }
}

#[derive(Debug)]
enum BankMessage {
    Payer(Sender, ToBank),
    Look(Reply<Vec<u64>>),
}

impl Actor for Bank {
    type Args = ();
    type Message = BankMessage;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(BankMessage::Payer);
        ctx.recover(Bank { incoming: Incoming::new(16), total: 0, payments: Vec::new() }).await
    }

    async fn handle(&mut self, message: BankMessage, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            BankMessage::Payer(sender, ToBank::Pay(payment)) => {
                let Numbered { stream, number, message: amount } = payment;
                if self.incoming.classify(&payment) == Taken::New {
                    ctx.persist(self, Booked::Payment { stream, number, amount }).await?;
                }
                if let Some(payer) = sender.as_pid::<ToPayer>() {
                    let _ = payer.unpin().tell(ToPayer::Confirmed(self.incoming.confirm(stream)));
                }
            }
            BankMessage::Look(reply) => reply.send(self.payments.clone()),
        }
        Ok(())
    }
}

async fn start(sim: &Sim, node: &Node, bank: &Address) {
    node.open_journal(Path::new("journal")).await.unwrap();
    if node.address() == bank.node {
        node.spawn::<Bank>("bank", ()).await.unwrap();
    } else {
        node.spawn::<Payer>("payer", bank.clone()).await.unwrap();
    }
    let _ = sim;
}

/// Payments are made while both sides crash and messages are lost and duplicated: each is booked once, and in order.
async fn pay(sim: Sim) {
    let mut nodes = [sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await];
    let bank = Address::new("bank", nodes[1].address());
    for node in &nodes {
        start(&sim, node, &bank).await;
    }
    sim.network().lose(0.1);
    sim.network().duplicate(0.1);
    let mut asked = Vec::new();
    for n in 0..40 {
        let payer = nodes[0].find::<PayerMessage>("payer").unwrap();
        payer.ask(|reply| PayerMessage::Pay(n, reply), secs(30)).await.unwrap();
        asked.push(n);
        sim.clock().advance(sim.random().duration(Duration::from_millis(300))).await;
        if sim.random().below(8) == 0 && sim.should_inject("crashes") {
            let which = sim.random().below(2) as usize;
            sim.crash(&nodes[which]);
            nodes[which] = sim.restart(&nodes[which]).await;
            start(&sim, &nodes[which], &bank).await;
        }
    }
    sim.network().no_filters();
    sim.clock().advance(mins(5)).await;
    let bank = nodes[1].find::<BankMessage>("bank").unwrap();
    assert_eq!(bank.ask(BankMessage::Look, secs(5)).await.unwrap(), asked);
}

#[test]
fn payments_are_booked_once_and_in_order_whatever_crashes_and_is_lost() {
    let report = simulate(seeds(60), pay);
    let faults = report.faults.to_string();
    assert!(faults.contains("crashes"), "{faults}");
}

#[test]
fn a_sender_that_does_not_send_again_what_was_lost_is_found() {
    assert!(found(&planted::SENDS_ONCE, pay).is_some());
}

#[test]
fn a_receiver_that_handles_again_what_comes_again_is_found() {
    assert!(found(&planted::TAKES_TWICE, pay).is_some());
}
