//! Dead letter counts, samples and feeds.

use crate::{
    management::http::Request,
    prelude::*,
    testing::{Probe, seeds, simulate},
};

/// Sends to an actor that has exited.
struct Teller(Pid<u64>);

impl Actor for Teller {
    type Args = Pid<u64>;
    type Message = u64;

    async fn start(to: Pid<u64>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Teller(to))
    }

    async fn handle(&mut self, number: u64, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let _gone = self.0.tell(number);
        Ok(())
    }
}

#[test]
fn whoever_follows_dead_letters_gets_each_of_them_with_its_sender() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let gone = Probe::<u64>::new(&node, "gone").await.pid();
        node.kill(&gone);
        sim.settle().await;
        let mut feed = node.dead_letters().follow().unwrap();
        let lines = node.handle_request(Request::get("/inspect/deadletters/follow")).await.stream.unwrap();
        let teller = node.spawn::<Teller>("teller", gone.clone()).await.unwrap();
        for n in 0..500 {
            teller.tell(n).unwrap();
        }
        for n in 0..500 {
            let letter = feed.next().await.unwrap();
            assert_eq!((&*letter.to, &*letter.from, letter.message), ("gone", "teller", n.to_string()));
        }
        let line = String::from_utf8(lines.read().await.unwrap().unwrap()).unwrap();
        assert!(line.contains(r#""from":"teller""#) && line.ends_with('\n'), "{line}");
        assert!(node.dead_letters().samples().len() < 100, "only some of a burst are kept for later");
        for _ in 0..1500 {
            assert!(gone.tell(7).is_err());
        }
        assert_eq!((feed.lost(), &*feed.next().await.unwrap().from), (1500 - 1024, "(outside of actors)"));
    });
}
