//! Keys with a large state, and actors with work in the background.

use libprocess::Durable;
use serde_bytes::ByteBuf;

use super::*;
use crate::Keyed;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.blob.message", version = 1)]
enum Message {
    /// Replies with the new size, even if storing fails.
    Change(Event, Reply<usize>),
    Size(Reply<usize>),
    /// Adds one byte after a piped future of this duration.
    GrowLater(Duration),
    /// Adds one byte each second.
    GrowForEver,
    Grow,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.blob.event", version = 1)]
enum Event {
    Append(ByteBuf),
    /// Leaves the size as it is.
    Touch(ByteBuf),
    Truncate(usize),
}

struct Blob(usize);

impl Durable for Blob {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Append(bytes) => self.0 += bytes.len(),
            Event::Touch(_) => {}
            Event::Truncate(size) => self.0 = *size,
        }
    }

    fn compact(&self) -> Option<Vec<Event>> {
        Some(vec![append(self.0)])
    }
}

fn append(bytes: usize) -> Event {
    Event::Append(vec![0; bytes].into())
}

impl Actor for Blob {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Blob(0)).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Change(event, reply) => {
                let _ = ctx.persist(self, event).await;
                reply.send(self.0);
            }
            Message::Size(reply) => reply.send(self.0),
            Message::GrowLater(time) => {
                let node = ctx.node();
                ctx.pipe(async move { node.sleep(time).await }, |()| Message::Grow);
            }
            Message::GrowForEver => ctx.every(secs(1), "grow", || Message::Grow),
            Message::Grow => ctx.persist(self, append(1)).await?,
        }
        Ok(())
    }
}

async fn blob(sim: &Sim) -> (Program, Pid<Message>) {
    let config = Config::new().partitions(1).idle_after(secs(5));
    let (program, _) = Program::running(sim, 1, config.clone()).await;
    let blobs = Keyed::<Blob>::start_with(&program.node(0), "blob", (), config).await.unwrap();
    program.wait(secs(2)).await;
    (program, blobs.pid("key"))
}

#[test]
fn key_with_a_large_state_is_never_stuck() {
    simulate(seeds(1).once(), async |sim| {
        let (program, blob) = blob(&sim).await;
        let change = async |event| blob.ask(|reply| Message::Change(event, reply), secs(10)).await;
        change(append(600_000)).await.unwrap();
        change(append(600_000)).await.unwrap();
        for _ in 0..8 {
            assert_eq!(change(Event::Touch(vec![0; 900_000].into())).await, Ok(1_200_000));
        }
        // A compacted state of this size fills the history exactly.
        let largest = (4 << 20) - 18;
        for size in [2_200_000, 3_200_000] {
            assert_eq!(change(append(1_000_000)).await, Ok(size));
        }
        assert_eq!(change(append(largest - 3_200_000)).await, Ok(largest));
        assert_eq!(change(append(1)).await, Err(AskError::HandlerFailed), "a state that was not stored was shown");
        assert_eq!(change(Event::Truncate(largest - 1)).await, Ok(largest - 1));
        program.wait(secs(10)).await;
        assert_eq!(blob.ask(Message::Size, secs(10)).await, Ok(largest - 1));
        assert_eq!(change(Event::Truncate(0)).await, Ok(0));
    });
}

#[test]
fn piped_future_keeps_an_actor_awake_and_a_timer_does_not() {
    simulate(few_seeds(), async |sim| {
        let (program, blob) = blob(&sim).await;
        let is_awake = || program.node(0).find::<Message>("blob/key").is_some();
        blob.send(Message::GrowLater(secs(30))).await.unwrap();
        program.wait(secs(45)).await;
        assert!(!is_awake());
        assert_eq!(blob.ask(Message::Size, secs(10)).await, Ok(1));

        blob.send(Message::GrowForEver).await.unwrap();
        program.wait(secs(30)).await;
        assert!(!is_awake());
        let size = blob.ask(Message::Size, secs(10)).await.unwrap();
        assert!((5..=12).contains(&size), "{size}");
    });
}

#[test]
fn small_types_spread_their_leaders() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 3, Config::new().partitions(1));
        program.types = &["account", "cart", "order", "room", "stock", "user"];
        let led = || {
            let mut led = [0; 3];
            for started in program.site(0).started.lock().values() {
                led[started.keyed.describe()["partitions"][0]["leader"].as_u64().unwrap() as usize] += 1;
            }
            led
        };
        program.start_all().await;
        program.wait(secs(40)).await;
        assert!(!led().contains(&0), "{:?}", led());
    });
}
