//! The shop in the simulator, with a payment service that takes each charge once.

mod cart_v2;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use libprocess::{
    Random,
    http::Request,
    prelude::*,
    spans::{Span, SpanSink},
    testing::{Sim, seeds, simulate},
};
use mesos_keyed::{Config, Keys, testing::Program};
use serde_json::{Value, json};

use crate::{
    cart::{self, CARTS, Cart},
    order::{self, Details, Item, ORDERS, Order, Status},
    payments::{Charge, Payments, Verdict},
    stock::{self, STOCK, Stock},
};

/// The last one sells out.
const ARTICLES: [(&str, u32); 3] = [("a", 100_000), ("b", 100_000), ("c", 20)];

/// Declines some charges, and loses some replies.
#[derive(Clone)]
struct UnreliablePayments {
    random: Random,
    /// By the id of each charge, its order and its verdict.
    charges: Arc<Mutex<BTreeMap<String, (String, Verdict)>>>,
}

impl Payments for UnreliablePayments {
    async fn charge(&self, charge: Charge) -> Result<Verdict, Exit> {
        let new_verdict = if self.random.below(10) == 0 { Verdict::Declined } else { Verdict::Accepted };
        let (_, verdict) = *self.charges.lock().unwrap().entry(charge.id).or_insert((charge.order_id, new_verdict));
        if self.random.below(20) == 0 { Err(Exit::failed("no reply")) } else { Ok(verdict) }
    }
}

#[derive(Clone)]
struct AcceptAll;

impl Payments for AcceptAll {
    async fn charge(&self, _: Charge) -> Result<Verdict, Exit> {
        Ok(Verdict::Accepted)
    }
}

/// Repeats a call at any instance, as a client over HTTP would.
async fn call(sim: &Sim, nodes: impl Fn() -> Vec<Node>, path: &str, idempotency_key: &str, body: Value) -> Value {
    for _ in 0..100 {
        let mut request = Request::post(&format!("/call/{path}?timeout=3"), &body);
        request.headers.insert("idempotency-key".into(), idempotency_key.into());
        let node = nodes()[sim.random().below(3) as usize].address();
        match sim.test_node().fetch(node, request, secs(4)).await {
            Ok(response) if response.is_success() => return serde_json::from_slice(&response.body).unwrap(),
            // An instance that is starting may not have the type yet.
            Ok(response) => {
                assert!(matches!(response.status, 404 | 429 | 500..), "{}", String::from_utf8_lossy(&response.body))
            }
            Err(_) => {}
        }
        sim.test_node().sleep(millis(300)).await;
    }
    panic!("{path} does not answer");
}

async fn assert_no_stored_messages<M: Wire>(keys: &Keys<M>) {
    let mut after = None;
    loop {
        let page = keys.export("", after.as_deref(), secs(30)).await.unwrap();
        for line in page.lines {
            let data: Value = serde_json::from_str(&line).unwrap();
            assert!(data["inbox"] == json!([]) && data["outbox"] == json!([]), "{data}");
        }
        after = page.next;
        if after.is_none() {
            return;
        }
    }
}

/// The keys that have any data.
async fn keys_in<M: Wire>(keys: &Keys<M>) -> Vec<String> {
    let mut found = Vec::new();
    let mut after = None;
    loop {
        let page = keys.list("", after.as_deref(), secs(30)).await.unwrap();
        found.extend(page.keys.into_iter().map(|summary| summary.key));
        after = page.next;
        if after.is_none() {
            return found;
        }
    }
}

/// Checks that the stock lacks exactly what was paid for, and returns the orders.
async fn check_stock(program: &Program<impl AsyncFn(&Node) -> Result<(), Exit>>) -> BTreeMap<String, Details> {
    let mut expected = BTreeMap::from(ARTICLES);
    let mut found = BTreeMap::new();
    let orders = program.keys_of(ORDERS).await;
    for id in keys_in(&orders).await {
        let order = orders.pid(&id).ask(order::Message::Get, secs(30)).await.unwrap();
        match order.status {
            Status::Paid => {
                for Item { article, count } in &order.items {
                    *expected.get_mut(article.as_str()).unwrap() -= u32::from(*count);
                }
            }
            Status::SoldOut | Status::Declined => {}
            Status::NotPlaced | Status::Pending => panic!("the order {id} is not finished: {order:?}"),
        }
        found.insert(id, order);
    }
    let stock = program.keys_of(STOCK).await;
    for (article, count) in expected {
        assert_eq!(stock.pid(article).ask(stock::Message::Get, secs(30)).await, Ok(count.into()), "{article}");
    }
    assert_no_stored_messages(&orders).await;
    assert_no_stored_messages(&stock).await;
    found
}

#[test]
fn stock_orders_and_payments_add_up_through_faults() {
    simulate(seeds(100).quick(1).once(), async |sim| {
        let payments = UnreliablePayments { random: sim.random(), charges: Arc::default() };
        let starts = Cell::new(0);
        // Each instance that restarts gets the cart's next message type.
        let start = async |node: &Node| {
            starts.set(starts.get() + 1);
            // Idle partitions take most of a simulation's time.
            let config = || Config::new().partitions(2);
            if starts.get() <= 3 {
                CARTS.start_with::<Cart>(node, (), config()).await?.accept_json()?;
            } else {
                cart_v2::CARTS.start_with::<cart_v2::Cart>(node, (), config()).await?.accept_json()?;
            }
            STOCK.start_with::<Stock>(node, (), config()).await?.accept_json()?;
            ORDERS.start_with::<Order<UnreliablePayments>>(node, payments.clone(), config()).await?.accept_json()
        };
        let program = Program::start(&sim, start).await;
        let call = async |path: &str, key: &str, body| call(&sim, || program.nodes(), path, key, body).await;
        for (article, count) in ARTICLES {
            call(&format!("stock/{article}/Restock"), "first", json!({ "count": count })).await;
        }

        let placed = RefCell::new(BTreeMap::new());
        let check_out = async || {
            let cart = sim.random().bits();
            let items = [0, 1].map(|_| {
                let (article, _) = ARTICLES[sim.random().below(3) as usize];
                Item { article: article.to_owned(), count: 1 + sim.random().below(3) as u16 }
            });
            for (line, item) in items.iter().enumerate() {
                call(&format!("cart/{cart}/Add"), &line.to_string(), json!(item)).await;
            }
            // The client dies before it has noted the reply, and its successor repeats the call.
            let order = call(&format!("cart/{cart}/Checkout"), "checkout", Value::Null).await;
            assert_eq!(call(&format!("cart/{cart}/Checkout"), "checkout", Value::Null).await, order);
            placed.borrow_mut().insert(order.as_str().unwrap().to_owned(), items.to_vec());
            sim.test_node().sleep(secs(2)).await;
        };
        program.with_faults(check_out).await;

        let orders = check_stock(&program).await;
        assert_eq!(BTreeMap::from_iter(orders.iter().map(|(id, order)| (id.clone(), order.items.clone()))), placed.take());
        let charges = Vec::from_iter(payments.charges.lock().unwrap().values().cloned());
        for (id, order) in &orders {
            let verdicts =
                Vec::from_iter(charges.iter().filter(|(order_id, _)| order_id == id).map(|(_, verdict)| *verdict));
            let expected: &[Verdict] = match order.status {
                Status::Paid => &[Verdict::Accepted],
                Status::Declined => &[Verdict::Declined],
                _ => &[],
            };
            assert_eq!(verdicts, expected, "{order:?}");
        }
        assert!(charges.iter().all(|(order_id, _)| orders.contains_key(order_id)));
        assert_eq!(keys_in(&program.keys_of(CARTS).await).await, [""; 0], "a cart has outlived its checkout");

        program.restore().await;
        assert!(check_stock(&program).await.keys().all(|id| orders.contains_key(id)));
    });
}

#[test]
fn abandoned_cart_is_deleted() {
    simulate(seeds(1).once(), async |sim| {
        let start = async |node: &Node| CARTS.start_with::<Cart>(node, (), Config::new().partitions(1)).await.map(drop);
        let nodes = mesos_keyed::testing::group(&sim, 1, start).await;
        let carts = CARTS.local(&nodes[0]).await.unwrap();
        let add = |reply| cart::Message::Add { article: "a".to_owned(), count: 1, reply };
        assert_eq!(carts.pid("17").ask(add, secs(5)).await, Ok(true));

        sim.test_node().sleep(cart::LIFETIME - secs(10)).await;
        assert_eq!(keys_in(&carts).await, ["17"]);
        sim.test_node().sleep(secs(20)).await;
        assert_eq!(keys_in(&carts).await, [""; 0]);
        assert_eq!(carts.pid("17").ask(cart::Message::Checkout, secs(5)).await, Ok(None));
    });
}

#[test]
fn instance_that_is_not_updated_yet_repeats_the_replies_of_one_that_is() {
    simulate(seeds(1).once(), async |sim| {
        let updated = RefCell::new(None);
        let start = async |node: &Node| {
            let config = Config::new().partitions(3);
            if updated.borrow_mut().get_or_insert_with(|| node.clone()).address() == node.address() {
                cart_v2::CARTS.start_with::<cart_v2::Cart>(node, (), config).await?.accept_json()
            } else {
                CARTS.start_with::<Cart>(node, (), config).await?.accept_json()
            }
        };
        let program = Program::start(&sim, start).await;
        // Until each instance leads a partition.
        sim.test_node().sleep(secs(10)).await;
        let add_to_all = async || {
            for cart in 0..12 {
                let (path, item) = (format!("cart/{cart}/Add"), json!({ "article": "a", "count": 1 }));
                assert_eq!(call(&sim, || program.nodes(), &path, "first", item).await, true);
            }
        };
        add_to_all().await;
        sim.crash(&updated.take().unwrap());
        add_to_all().await;
    });
}

#[derive(Clone, Default)]
struct Spans(Arc<Mutex<Vec<Span>>>);

impl SpanSink for Spans {
    fn take(&self, spans: Vec<Span>) -> libprocess::http::BoxedFuture<Result<(), String>> {
        self.0.lock().unwrap().extend(spans);
        Box::pin(std::future::ready(Ok(())))
    }
}

#[test]
fn trace_of_a_checkout_has_only_the_handlers() {
    simulate(seeds(1).once(), async |sim| {
        let spans = Spans::default();
        let start = async |node: &Node| {
            node.export_spans(0, spans.clone());
            crate::start(node, AcceptAll).await
        };
        let program = Program::start(&sim, start).await;
        call(&sim, || program.nodes(), "stock/a/Restock", "first", json!({ "count": 1 })).await;
        call(&sim, || program.nodes(), "cart/1/Add", "first", json!({ "article": "a", "count": 1 })).await;
        let carts = program.keys_of(CARTS).await;
        sim.test_node().traced("checkout", || carts.call("1", "last", cart::Message::Checkout, secs(5))).await.unwrap();
        sim.test_node().sleep(secs(3)).await;

        let mut spans = spans.0.lock().unwrap().clone();
        spans.sort_by_key(|span| span.begun);
        assert_eq!(
            Vec::from_iter(spans.iter().map(|span| &span.message)),
            ["Checkout", "Place", "Reserve", "Reserved", "Charge"]
        );
        assert!(spans.windows(2).all(|pair| pair[1].parent == Some(pair[0].id)), "{spans:?}");
    });
}
