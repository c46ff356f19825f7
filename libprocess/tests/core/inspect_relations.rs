//! `/inspect/relations`.

use libprocess::{
    http::Request,
    prelude::*,
    testing::{seeds, simulate},
};
use serde_json::{Value, json};

/// Links to the first actor and monitors the second.
struct Related;

impl Actor for Related {
    type Args = Option<(Pid<()>, Pid<()>)>;
    type Message = ();

    async fn start(others: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if let Some((linked, monitored)) = others {
            ctx.link(&linked);
            ctx.monitor(&monitored);
        }
        Ok(Related)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn links_and_monitors_show_at_both_ends() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let partner = node.spawn::<Related>("partner", None).await.unwrap();
        let target = node.spawn::<Related>("target", None).await.unwrap();
        node.spawn::<Related>("subject", Some((partner, target))).await.unwrap();
        let row = |state: &str, actor: &str| json!({ "state": state, "actor": actor, "node": null });
        for (name, expected) in [
            ("subject", json!([row("linked", "partner"), row("monitors", "target")])),
            ("partner", json!([row("linked", "subject")])),
            ("target", json!([row("monitored by", "subject")])),
        ] {
            let response = node.handle_request(Request::get(&format!("/inspect/relations/{name}"))).await;
            assert_eq!(serde_json::from_slice::<Value>(&response.body).unwrap()["rows"], expected, "{name}");
        }
        assert_eq!(node.handle_request(Request::get("/inspect/relations/unknown")).await.status, 404);
    });
}
