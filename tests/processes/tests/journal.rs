//! `mesos journal` on journals that a node wrote.

use libprocess::os::blocking;
use libprocess::{Durable, prelude::*};
use mesos_conformance::{TIMEOUT, Testbed};

/// Persists one more number in each incarnation.
struct Keeper;

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "conformance.kept", version = 1)]
struct Kept(u64);

impl Durable for Keeper {
    type Event = Kept;

    fn apply(&mut self, _event: &Kept) {}
}

impl Actor for Keeper {
    type Args = ();
    type Message = ();

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut keeper = ctx.recover(Keeper).await?;
        ctx.persist(&mut keeper, Kept(7)).await?;
        Ok(keeper)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn a_journal_is_shown_with_its_histories_also_an_empty_one() {
    let testbed = Testbed::default();
    let [written, empty, other] = ["written", "empty", "home"].map(|name| testbed.path(name).display().to_string());
    blocking::wait(async {
        for folder in [&written, &empty] {
            let node = Node::builder().threads(1).start().await.unwrap();
            node.open_journal(folder).await.unwrap();
            if *folder == written {
                node.spawn::<Keeper>("keeper", ()).await.unwrap();
            }
            node.shut_down(secs(5)).await;
        }
    });
    let shown = testbed.run(&["journal", &written], TIMEOUT);
    assert_eq!(shown.status, 0, "{}", shown.stderr);
    let history = shown.stdout.lines().last().unwrap_or_default();
    assert!(history.starts_with("keeper ") && history.contains(" conformance.kept "), "{}", shown.stdout);
    let events = testbed.run(&["journal", &written, "--actor", "keeper"], TIMEOUT);
    assert_eq!((events.status, events.stdout.lines().count()), (0, 2), "its head and one event: {}", events.stdout);
    let shown = testbed.run(&["journal", &empty], TIMEOUT);
    assert!(shown.status == 0 && shown.stdout.contains("this journal is empty"), "{}{}", shown.stdout, shown.stderr);
    assert_eq!(testbed.json(&["journal", &empty]).unwrap()["segments"], serde_json::json!([]));
    let none = testbed.run(&["journal", &other], TIMEOUT);
    assert!(none.status == 1 && none.stderr.contains("it contains no journal segment"), "{}", none.stderr);
}
