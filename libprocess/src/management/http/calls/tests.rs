mod end_users;

use std::net::IpAddr;

use serde_json::json;

use super::*;
use crate::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "calls.message", version = 1)]
enum Message {
    Add { amount: u8, lines: Option<Vec<Line>>, reply: Reply<Result<u64, String>> },
    Total(Reply<u64>),
    Echo(Tree, Reply<Tree>),
    Pair(u8, Reply<(u8, bool)>, bool),
    Pairs(Reply<BTreeMap<(u8, u8), u8>>),
    Losses(Reply<Vec<Option<f32>>>),
    Sleep(Reply<()>),
    Fail(Reply<()>),
    Refuse(bool, Reply<()>),
    PipeAndStop(Reply<()>),
    Watch(Pid, Reply<()>),
    Reset,
}

#[derive(Debug, Serialize, Deserialize)]
struct Line {
    host: IpAddr,
    outcome: Option<Outcome>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Outcome {
    Failed { line: u32 },
}

#[derive(Debug, Serialize, Deserialize)]
struct Tree(Vec<Tree>);

struct Counter(u64);

impl Actor for Counter {
    type Args = ();
    type Message = Message;

    async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Counter(0))
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Add { amount, reply, .. } => {
                self.0 += u64::from(amount);
                reply.send(Ok(self.0));
            }
            Message::Total(reply) => reply.send(self.0),
            Message::Echo(tree, reply) => reply.send(tree),
            Message::Pair(number, reply, flag) => reply.send((number, flag)),
            Message::Pairs(reply) => reply.send([((1, 2), 3)].into()),
            Message::Losses(reply) => reply.send(vec![None, Some(0.5), Some(f32::NAN)]),
            Message::Sleep(_reply) => ctx.node().sleep(secs(60)).await,
            Message::Fail(_reply) => return Err(Exit::failed("on purpose")),
            Message::Refuse(is_full, reply) => reply.refuse(if is_full { AskError::Full } else { AskError::NoSuchActor }),
            Message::PipeAndStop(reply) => {
                ctx.pipe(std::future::pending(), |()| Message::Sleep(reply));
                ctx.exit(Exit::Normal);
            }
            Message::Watch(..) | Message::Reset => unreachable!("JSON cannot send it"),
        }
        Ok(())
    }
}

async fn counter(sim: &Sim) -> Node {
    let node = sim.node("10.0.0.1:5050").start().await;
    node.spawn::<Counter>("a/counter", ()).capacity(1).await.unwrap();
    node.accept_json::<Message>("a/counter").unwrap();
    node
}

fn request(message: &str, body: &str) -> Request {
    Request { method: "POST".into(), body: body.into(), ..Request::get(&format!("/call/a/counter/{message}")) }
}

async fn call(node: &Node, message: &str, body: &str) -> (u16, Value) {
    let response = node.handle_request(request(message, body)).await;
    (response.status, serde_json::from_slice(&response.body).unwrap())
}

#[test]
fn each_form_of_message_is_called() {
    simulate(seeds(1), async |sim| {
        let node = counter(&sim).await;
        for (message, body, reply) in [
            ("Add", "\u{feff}{\"amount\": 2}\r\n", json!({ "Ok": 2 })),
            ("Add", r#"{"amount": 3, "lines": [{"host": "::1"}]}"#, json!({ "Ok": 5 })),
            ("Total", "", json!(5)),
            ("Total", "{}", json!(5)),
            ("Echo", "[[], [[]]]", json!([[], [[]]])),
            ("Pair", "[7, true]", json!([7, true])),
        ] {
            assert_eq!(call(&node, message, body).await, (200, reply), "{message} {body}");
        }
    });
}

#[test]
fn bad_calls_are_explained_and_not_handled() {
    simulate(seeds(1), async |sim| {
        let node = counter(&sim).await;
        let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
        assert_eq!(call(&node, "Echo", &nested(decode::MAX_DEPTH)).await.0, 200);
        for (message, body, status, cause) in [
            ("Add", "{", 400, "not JSON"),
            ("Add", "", 400, "missing field `amount`"),
            ("Add", r#"{"amount": 256}"#, 400, "field `amount`: invalid value"),
            ("Add", r#"{"amout": 1}"#, 400, "unknown field `amout`"),
            ("Add", r#"{"amount": 1, "lines": [{"host": "::1", "port": 1}]}"#, 400, "unknown field `port`"),
            ("Add", r#"{"amount": 1, "lines": [{"host": "x"}]}"#, 400, "field `lines[0].host`: invalid IP"),
            ("Add", r#"{"amount": 1, "reply": {}}"#, 400, "leave it out"),
            ("Add?amount=1", "", 400, "unknown parameter"),
            ("Total?timeout=26", "", 400, "up to 25"),
            ("Total?timeout=1&timeout=2", "", 400, "twice"),
            ("Total", "1", 400, "no fields"),
            ("Pair", "[7]", 400, "array of 2"),
            ("Echo", "[[1]]", 400, "field `[0][0]`"),
            ("Echo", &nested(decode::MAX_DEPTH + 1), 400, "32 levels"),
            ("Echo", &" ".repeat(decode::MAX_BYTES + 1), 413, "limit"),
            ("17/Total", "", 400, "has no keys"),
            ("Watch", "", 404, "holds a Pid"),
            ("Reset", "", 404, "no Reply"),
            ("add", "", 404, "takes Add, Echo"),
        ] {
            let (actual, failure) = call(&node, message, body).await;
            assert!(actual == status && failure["message"].as_str().unwrap().contains(cause), "{cause}: {actual} {failure}");
            assert_eq!(failure["may_have_been_handled"], false);
        }
        let mut repeatable = request("Total", "");
        repeatable.headers.insert(IDEMPOTENCY_KEY.into(), "1".into());
        assert_eq!(node.handle_request(repeatable).await.status, 400);
        assert_eq!(call(&node, "Total", "").await, (200, json!(0)));
    });
}

#[test]
fn failures_say_whether_the_call_may_have_been_handled() {
    simulate(seeds(1), async |sim| {
        let node = counter(&sim).await;
        let outcome = async |message| {
            let (status, failure) = call(&node, message, "").await;
            (status, failure["may_have_been_handled"].as_bool().unwrap())
        };
        assert_eq!(outcome("Pairs").await, (500, true));
        assert_eq!(outcome("Losses").await, (500, true));
        assert_eq!(outcome("Sleep?timeout=1").await, (504, true));
        let mut busy = (504, true);
        for _ in 0..3 {
            busy = outcome("Total?timeout=1").await;
        }
        assert_eq!(busy, (429, false));
        sim.clock().advance(secs(60)).await;
        assert_eq!(outcome("Fail").await, (500, true));
        assert_eq!(outcome("Total").await, (503, false));
    });
}

#[test]
fn call_that_reached_a_handler_may_have_been_handled() {
    simulate(seeds(1), async |sim| {
        let node = counter(&sim).await;
        for (message, body, expected) in [("Refuse", "true", 502), ("Refuse", "false", 502), ("PipeAndStop", "", 500)] {
            let (status, failure) = call(&node, message, body).await;
            assert_eq!((status, &failure["may_have_been_handled"]), (expected, &json!(true)), "{message} {body}");
        }
    });
}

#[test]
fn other_roles_cannot_call() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").role(Role::Framework).start().await;
        node.accept_json::<Message>("a/counter").unwrap();
        let peer = sim.node("10.0.0.2:5050").role(Role::Framework).start().await;
        assert_eq!(peer.fetch(node.address(), request("Total", ""), secs(5)).await.unwrap().status, 403);
    });
}

#[test]
fn document_describes_the_json() {
    simulate(seeds(1), async |sim| {
        let node = counter(&sim).await;
        let document: Value =
            serde_json::from_slice(&node.handle_request(Request::get("/call/openapi.json")).await.body).unwrap();
        let paths = document["paths"].as_object().unwrap();
        assert_eq!(paths.len(), 10, "{paths:?}");
        assert!(paths["/a/counter/Total"]["post"]["requestBody"].is_null());
        let add = &paths["/a/counter/Add"]["post"]["requestBody"]["content"]["application/json"]["schema"];
        assert_eq!(add["required"], json!(["amount"]));
        assert_eq!(add["properties"]["lines"]["anyOf"][0]["items"]["$ref"], "#/components/schemas/a_counter.Line");
        let schemas = &document["components"]["schemas"];
        // The codec has an address as an enum of arrays.
        assert_eq!(schemas["a_counter.Line"]["properties"]["host"], json!({ "type": "string" }));
        assert_eq!(schemas["a_counter.Outcome.Failed"]["required"], json!(["line"]));
        assert_eq!(schemas["a_counter.Tree"], json!({ "type": "array", "items": {} }));
        assert_eq!(schemas["a_counter.Result"]["oneOf"][1]["$ref"], "#/components/schemas/a_counter.Result.ErrVariant");
        assert_eq!(schemas["a_counter.Result.ErrVariant"]["required"], json!(["Err"]));
    });
}

/// `tests/systems/openapi` shows that generators need these forms.
#[test]
fn schemas_suit_generators() {
    #[derive(Debug, Serialize, Deserialize)]
    struct OutcomeFailed {
        line: u32,
        column: u32,
    }
    #[derive(Debug, Serialize, Deserialize, Wire)]
    #[wire(name = "calls.kinds", version = 1)]
    enum Kinds {
        Done(Reply<Result<(), String>>),
        Nothing(Reply<()>),
        Numbers { small: u32, large: u64, real: f64, reply: Reply<Option<Option<u8>>> },
        Tuples([bool; 2], Reply<(f32, i64)>),
        Namesakes(Outcome, Reply<(OutcomeFailed, BTreeMap<String, bool>)>),
    }
    let Interface { methods, components, .. } = Interface::of::<Kinds>("a").unwrap();
    // `Ok(())` is `{"Ok": null}`, and not `"Ok"`.
    assert_eq!(components["a.Result.OkVariant"]["required"], json!(["Ok"]));
    assert_eq!(components["a.Result.OkVariant"]["properties"]["Ok"], json!({ "type": ["boolean", "null"], "enum": [null] }));
    assert_eq!(components["a.Result"]["anyOf"][1]["$ref"], "#/components/schemas/a.Result.OkVariant");
    assert!(methods["Nothing"].response["type"].is_null());

    let numbers = &methods["Numbers"].request.as_ref().unwrap()["properties"];
    assert_eq!(["small", "large", "real"].map(|name| numbers[name]["format"].clone()), ["int64", "int64", "double"]);
    assert_eq!(numbers["large"]["x-go-type"], "uint64");
    assert_eq!(methods["Numbers"].response["$ref"], "#/components/schemas/a.NumbersReply");
    assert_eq!(components["a.NumbersReply"]["anyOf"][1]["maximum"], 255);
    assert_eq!(components["a.NumbersReply"]["anyOf"][2]["type"], "null");

    assert_eq!(methods["Tuples"].request.as_ref().unwrap()["items"], json!({ "type": "boolean" }));
    assert_eq!(methods["Tuples"].response["prefixItems"][0]["format"], "float");
    assert_eq!(methods["Tuples"].response["items"]["anyOf"][0]["format"], "int64");

    assert!(components.contains_key("a.Outcome.Failed") && components.contains_key("a.OutcomeFailed2"));
    assert_eq!(methods["Namesakes"].response["items"], json!({}));
    assert!(components.values().all(Value::is_object));
}

#[test]
fn mutated_bodies_are_decoded_or_refused() {
    let interface = Interface::of::<Message>("counter").unwrap();
    crate::mutations::mutate_text(&[r#"{"amount": 3, "lines": [{"host": "::1"}]}"#], |text| {
        let decode = |body| decode::message::<Message>(&interface.methods["Add"], body, Reply::pair().0, &Subject::NONE);
        match decode::body(text.as_bytes()).and_then(decode) {
            Ok(message) => matches!(message, Message::Add { .. }),
            Err(failure) => {
                assert!(failure.status == 400 && !failure.message.contains("panicked"), "{failure:?}");
                false
            }
        }
    });
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "calls.long_poll", version = 1)]
enum LongPoll {
    Wait(Reply<()>),
}

/// Hands each reply to the test.
struct Waiting(tokio::sync::mpsc::Sender<Reply<()>>);

impl Actor for Waiting {
    type Args = tokio::sync::mpsc::Sender<Reply<()>>;
    type Message = LongPoll;

    async fn start(replies: Self::Args, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Waiting(replies))
    }

    async fn handle(&mut self, LongPoll::Wait(reply): LongPoll, _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(self.0.try_send(reply)?)
    }
}

#[tokio::test]
async fn call_ends_with_its_client() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (sender, mut replies) = tokio::sync::mpsc::channel(1);
    node.spawn::<Waiting>("waiting", sender).await.unwrap();
    node.accept_json::<LongPoll>("waiting").unwrap();
    let address = crate::management::http::tests::listen(&node, AnonymousAccess::All);
    let mut client = std::net::TcpStream::connect(address).unwrap();
    let head = format!("POST /call/waiting/Wait?timeout=25 HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\n\r\n");
    io::Write::write_all(&mut client, head.as_bytes()).unwrap();
    let reply = replies.recv().await.unwrap();
    assert!(reply.is_wanted());

    // It is a close for the server, and the client can still read why its call has ended.
    client.shutdown(std::net::Shutdown::Write).unwrap();
    reply.unwanted().await;
    let response = io::read_to_string(client).unwrap();
    assert!(response.contains("the client has closed"), "{response}");
    node.shut_down(secs(1)).await;
}
