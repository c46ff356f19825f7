//! Listing, showing and deleting keys, and calls with JSON.

use std::collections::BTreeSet;

use futures_util::future::join;
use libprocess::{Durable, conditions::Kind, http};
use serde_json::{Value, json};

use super::{account::Step, *};
use crate::{Commit, CommitContext, Keyed};

const ODD_KEYS: [&str; 6] = ["", "a/", "../x", "a\0b", "ü?&=%", "k@host:80"];

pub(super) async fn describe(keys: &Keys<Request>, key: &str) -> Value {
    serde_json::from_str(&keys.describe(key, secs(5)).await.unwrap()).unwrap()
}

pub(super) async fn serve(node: &Node, request: http::Request) -> (u16, Value) {
    let response = node.handle_request(request).await;
    (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
}

#[test]
fn pages_have_each_key_once_and_in_order() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, Config::new().partitions(3).idle_after(secs(1))).await;
        let mut expected =
            BTreeSet::from_iter((0..40).map(|number| format!("k{number}")).chain(ODD_KEYS.map(str::to_owned)));
        for (number, key) in expected.iter().enumerate() {
            // Large keys end a partition's scan early.
            call(&keys, key, if number % 8 == 0 { Action::Pad(600_000) } else { Action::Add(1) }).await.unwrap();
        }
        for key in ["k1", "only a reminder"] {
            call(&keys, key, Action::Remind("fee".into(), mins(60), Action::Add(1).into())).await.unwrap();
            expected.insert(key.to_owned());
        }
        call(&keys, "only read", Action::Read).await.unwrap();
        program.wait(secs(3)).await;

        for (prefix, limit) in [("", 1000), ("", 7), ("k1", 1), ("none", 5)] {
            let mut listed = Vec::new();
            let mut request = http::Request::get(&format!("/inspect/keys/account?prefix={prefix}&limit={limit}"));
            loop {
                let (_, page) = serve(&program.node(0), request.clone()).await;
                let page: crate::KeyPage = serde_json::from_value(page).unwrap();
                assert!(page.keys.len() <= limit && page.keys.iter().all(|summary| !summary.is_awake));
                listed.extend(page.keys.into_iter().map(|summary| summary.key));
                let Some(next) = page.next else { break };
                request.query.insert("after".to_owned(), next);
            }
            assert_eq!(listed, Vec::from_iter(expected.iter().filter(|key| key.starts_with(prefix)).cloned()));
        }
        let first = keys.list("k1", None, secs(5)).await.unwrap().keys.remove(0);
        assert!(first.bytes > 0 && first.reminders == 1, "{first:?}");
        let exported = keys.export("only", None, secs(5)).await.unwrap();
        assert_mentions(exported.lines, r#"\"action\":{\"Add\":1}"#);
        assert_eq!(program.total("active"), 0);
    });
}

#[test]
fn sleeping_and_parked_keys_are_shown() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions().idle_after(secs(1))).await;
        let sends = [5, 7].map(|amount| Step::Send("account".into(), "../empty/".into(), Action::AddUnlessEmpty(amount)));
        call(&keys, "payer", Action::Commit([&[Step::Add(3)], &sends[..]].concat())).await.unwrap();
        program.wait(mins(10)).await;

        let payer = describe(&keys, "payer").await;
        assert_eq!(
            (&payer["was_awake"], &payer["state"], &payer["events"][0]["amount"]),
            (&json!(false), &json!(3), &json!(3))
        );
        let inbox = describe(&keys, "../empty/").await["inbox"].take();
        assert_eq!((&inbox[0]["from"], &inbox[0]["is_parked"]), (&json!("account/payer"), &json!(true)));
        assert_eq!((&inbox[1]["message"]["action"], &inbox[1]["failures"]), (&json!({ "AddUnlessEmpty": 7 }), &json!(0)));
        let summary = keys.list("..", None, secs(5)).await.unwrap().keys.remove(0);
        assert_eq!((summary.stored_messages, summary.is_parked), (2, true));
        assert!(program.node(program.leader_of("../empty/").await).conditions().has(Kind::MessagesStuck));

        // The second message fails too, and is given up before it is parked.
        assert!(keys.drop_parked("../empty/", secs(5)).await.unwrap());
        program.wait(secs(20)).await;
        assert_mentions(program.partitions(), "times to handle a stored message");
        assert!(keys.drop_parked("../empty/", secs(5)).await.unwrap());
        assert_eq!(describe(&keys, "../empty/").await["inbox"], json!([]));
    });
}

#[test]
fn deletion_falls_between_two_calls() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        call(&keys, "a", Action::Remind("fee".into(), secs(30), Action::Add(100).into())).await.unwrap();
        let add = async {
            let mut balances = Vec::new();
            for _ in 0..30 {
                balances.push(call(&keys, "a", Action::Add(1)).await.unwrap());
            }
            balances
        };
        let delete = async {
            while call(&keys, "a", Action::Read).await.unwrap() < 5 {}
            keys.delete("a", secs(5)).await.unwrap()
        };
        let (balances, was_found) = join(add, delete).await;
        let before = balances.iter().rposition(|balance| *balance == 1).unwrap() as i64;
        assert!(was_found && before >= 5 && balances == Vec::from_iter((1..=before).chain(1..=30 - before)), "{balances:?}");
        program.wait(secs(40)).await;
        assert_eq!(call(&keys, "a", Action::Read).await, Ok(30 - before));

        // Its actor cannot start again.
        sim.expect_panics("a bad account");
        call(&keys, "bad", Action::Add(account::POISON)).await.unwrap_err();
        assert_mentions(describe(&keys, "bad").await["state_error"].take(), "cannot start");
        for (key, was_found) in [("bad", true), ("a", true), ("a", false)] {
            assert_eq!(keys.delete(key, secs(5)).await.unwrap(), was_found);
        }
        program.until("empty totals", || ["keys", "bytes", "reminders"].map(|figure| program.total(figure)) == [0; 3]).await;
    });
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.add", version = 1)]
struct Add {
    amount: u32,
    reply: Reply<u32>,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.sum", version = 1)]
struct Sum(u32);

impl Durable for Sum {
    type Event = Sum;

    fn apply(&mut self, added: &Sum) {
        self.0 += added.0;
    }
}

impl Actor for Sum {
    type Args = ();
    type Message = Add;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Sum(0)).await
    }

    async fn handle(&mut self, Add { amount, reply }: Add, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let commit = Commit::new().event(Sum(amount)).reply(reply, self.0 + amount);
        Ok(ctx.commit(self, commit).await?)
    }
}

#[test]
fn json_calls_take_effect_once_for_each_user() {
    simulate(few_seeds(), async |sim| {
        let (program, _) = Program::running(&sim, 3, two_partitions()).await;
        for instance in 0..3 {
            Keyed::<Sum>::start_with(&program.node(instance), "sum", (), two_partitions())
                .await
                .unwrap()
                .accept_json()
                .unwrap();
        }
        let add = async |instance, path: &str, user: &str, amount: u32| {
            let mut request = http::Request::post(&format!("/call/sum/{path}"), &json!({ "amount": amount }));
            request.headers.insert("idempotency-key".into(), "id".into());
            request.principal = Some(http::Principal { value: Some(user.into()), ..Default::default() });
            serve(&program.node(instance), request).await
        };
        assert_eq!(add(0, "a/b/Add", "ann", 2).await, (200, json!(2)));
        assert_eq!(add(1, "Add?key=a/b", "ann", 2).await, (200, json!(2)));
        assert_eq!(add(2, "a/b/Add", "bob", 3).await, (200, json!(5)));
        let (status, failure) = add(2, "a/b/Add", "ann", 3).await;
        assert_eq!((status, &failure["may_have_been_handled"]), (422, &json!(false)));
        assert_eq!(add(0, "/Add", "ann", 1).await, (200, json!(1)));
        assert_eq!(add(0, "Add", "ann", 1).await.0, 400);
        assert_eq!(add(0, &format!("{}/Add", "k".repeat(129)), "ann", 1).await.0, 400);
    });
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.trouble", version = 1)]
enum Trouble {
    /// Writes, and then refuses as if a nested call had met a full mailbox.
    WriteAndRefuse(Reply<()>),
    Sleep(Reply<()>),
}

struct Troubled;

impl Durable for Troubled {
    type Event = Sum;

    fn apply(&mut self, _: &Sum) {}
}

impl Actor for Troubled {
    type Args = ();
    type Message = Trouble;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Troubled).await
    }

    async fn handle(&mut self, trouble: Trouble, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match trouble {
            Trouble::WriteAndRefuse(reply) => {
                ctx.persist(self, Sum(1)).await?;
                reply.refuse(AskError::Full);
            }
            Trouble::Sleep(_reply) => ctx.node().sleep(mins(1)).await,
        }
        Ok(())
    }
}

#[test]
fn json_failures_say_whether_to_repeat() {
    simulate(few_seeds(), async |sim| {
        let config = || Config::new().partitions(1).capacity(1);
        let (program, _) = Program::running(&sim, 1, config()).await;
        let node = program.node(0);
        Keyed::<Troubled>::start_with(&node, "troubled", (), config()).await.unwrap().accept_json().unwrap();
        let call = async |path: &str, id: &str| {
            let mut request = http::Request::post(&format!("/call/troubled/a/{path}"), &Value::Null);
            request.headers.insert("idempotency-key".into(), id.into());
            let (status, failure) = serve(&node, request).await;
            (status, failure["may_have_been_handled"].as_bool().unwrap(), failure["message"].clone())
        };
        assert!(matches!(call("WriteAndRefuse", "1").await, (500, true, _)));
        let (status, is_handled, message) = call("WriteAndRefuse", "1").await;
        assert_eq!((status, is_handled), (409, true));
        assert_mentions(message, "do not repeat it");

        // One call runs, and one fills the mailbox.
        assert!(matches!(call("Sleep?timeout=1", "2").await, (504, true, _)));
        assert!(matches!(call("Sleep?timeout=1", "3").await, (504, true, _)));
        assert!(matches!(call("Sleep?timeout=1", "4").await, (429, false, _)));
    });
}
