//! The shop in the simulator, with a payment service that takes each charge once.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use libprocess::{
    http::Request,
    prelude::*,
    spans::{Span, SpanSink},
    testing::{Sim, seeds, simulate},
};
use mesos_keyed::{Config, Keyed, Keys, testing::Program};
use serde_json::{Value, json};

use crate::{
    cart,
    order::{Clerk, Order, Payments},
    stock::Stock,
};

#[path = "cart_v2.rs"]
mod cart_v2;

/// The last one sells out.
const STOCK: [(&str, u32); 3] = [("a", 100_000), ("b", 100_000), ("c", 20)];

/// By the id of each charge, its order and whether it was accepted.
type Charges = Arc<Mutex<BTreeMap<String, (String, bool)>>>;

/// Declines some charges, and loses some replies.
fn payments(sim: &Sim, charges: &Charges) -> Payments {
    let (random, charges) = (sim.random(), charges.clone());
    Arc::new(move |request| {
        let (id, order, _): (String, String, Value) = serde_json::from_slice(&request.body).unwrap();
        let (_, is_accepted) = *charges.lock().unwrap().entry(id).or_insert((order, random.below(10) > 0));
        let status = if is_accepted { 200 } else { 402 };
        Box::pin(std::future::ready(if random.below(20) > 0 { Ok(status) } else { Err("no reply".to_owned()) }))
    })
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

/// The last event of each key, which is its state.
async fn states<M: Wire>(keys: Keys<M>) -> BTreeMap<String, Value> {
    let mut states = BTreeMap::new();
    let mut after = None;
    loop {
        let page = keys.export("", after.as_deref(), secs(30)).await.unwrap();
        for line in page.lines {
            let data: Value = serde_json::from_str(&line).unwrap();
            assert!(data["inbox"] == json!([]) && data["outbox"] == json!([]), "{data}");
            states.insert(
                data["key"].as_str().unwrap().to_owned(),
                data["events"].as_array().unwrap().last().unwrap().clone(),
            );
        }
        after = page.next;
        if after.is_none() {
            return states;
        }
    }
}

/// Checks that the stock lacks exactly what was paid for, and returns the orders.
async fn check_stock(program: &Program<impl AsyncFn(&Node) -> Result<(), Exit>>) -> BTreeMap<String, Order> {
    let orders = states(program.keys::<crate::order::Message>("order").await).await;
    let orders = BTreeMap::from_iter(orders.into_iter().map(|(id, state)| (id, Order::deserialize(state).unwrap())));
    let mut expected = BTreeMap::from(STOCK.map(|(article, count)| (article.to_owned(), count)));
    for order in orders.values().filter(|order| order.is_paid.expect("an order is not finished")) {
        for (article, count) in &order.items {
            *expected.get_mut(article).unwrap() -= u32::from(*count);
        }
    }
    assert_eq!(json!(states(program.keys::<crate::stock::Message>("stock").await).await), json!(expected));
    orders
}

#[test]
fn stock_orders_and_payments_add_up_through_faults() {
    simulate(seeds(100).quick(1).once(), async |sim| {
        let charges = Charges::default();
        let starts = Cell::new(0);
        // Each instance that restarts gets the cart's next message type.
        let start = async |node: &Node| {
            starts.set(starts.get() + 1);
            // Idle partitions take most of a simulation's time.
            let config = || Config::new().partitions(2);
            if starts.get() <= 3 {
                Keyed::<cart::Cart>::start_with(node, "cart", (), config()).await?.accept_json()?;
            } else {
                Keyed::<cart_v2::Cart>::start_with(node, "cart", (), config()).await?.accept_json()?;
            }
            Keyed::<Stock>::start_with(node, "stock", (), config()).await?.accept_json()?;
            Keyed::<Clerk>::start_with(node, "order", payments(&sim, &charges), config()).await?.accept_json()
        };
        let program = Program::start(&sim, start).await;
        let call = async |path: &str, key: &str, body| call(&sim, || program.nodes(), path, key, body).await;
        for (article, count) in STOCK {
            call(&format!("stock/{article}/Restock"), "first", json!({ "count": count })).await;
        }

        let placed = RefCell::new(BTreeMap::new());
        let check_out = async || {
            let cart = sim.random().bits();
            let items =
                [0, 1].map(|_| (STOCK[sim.random().below(3) as usize].0.to_owned(), 1 + sim.random().below(3) as u16));
            for (line, (article, count)) in items.iter().enumerate() {
                call(&format!("cart/{cart}/Add"), &line.to_string(), json!({ "article": article, "count": count })).await;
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
        let mut charged = Vec::from_iter(charges.lock().unwrap().values().cloned());
        charged.sort();
        let reserved = orders.iter().filter(|(_, order)| order.reserved == order.items.len());
        assert_eq!(charged, Vec::from_iter(reserved.map(|(id, order)| (id.clone(), order.is_paid.unwrap()))));

        program.restore().await;
        assert!(check_stock(&program).await.keys().all(|id| orders.contains_key(id)));
    });
}

#[test]
fn instance_that_is_not_updated_yet_repeats_the_replies_of_one_that_is() {
    simulate(seeds(1).once(), async |sim| {
        let updated = RefCell::new(None);
        let start = async |node: &Node| {
            let config = Config::new().partitions(3);
            if updated.borrow_mut().get_or_insert_with(|| node.clone()).address() == node.address() {
                Keyed::<cart_v2::Cart>::start_with(node, "cart", (), config).await?.accept_json()
            } else {
                Keyed::<cart::Cart>::start_with(node, "cart", (), config).await?.accept_json()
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
    fn take(&self, spans: Vec<Span>) -> libprocess::http::Deciding<Result<(), String>> {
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
            crate::start(node, Arc::new(|_| Box::pin(std::future::ready(Ok(200))))).await
        };
        let program = Program::start(&sim, start).await;
        call(&sim, || program.nodes(), "stock/a/Restock", "first", json!({ "count": 1 })).await;
        call(&sim, || program.nodes(), "cart/1/Add", "first", json!({ "article": "a", "count": 1 })).await;
        let carts = program.keys("cart").await;
        sim.test_node().traced("checkout", || carts.call("1", "last", cart::Message::Checkout, secs(5))).await.unwrap();
        sim.test_node().sleep(secs(3)).await;

        let mut spans = spans.0.lock().unwrap().clone();
        spans.sort_by_key(|span| span.begun);
        assert_eq!(Vec::from_iter(spans.iter().map(|span| &span.message)), ["Checkout", "Place", "Reserve", "Reserved"]);
        assert!(spans.windows(2).all(|pair| pair[1].parent == Some(pair[0].id)), "{spans:?}");
    });
}
