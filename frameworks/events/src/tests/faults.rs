//! No acknowledged event is lost, reordered or read twice.

use std::cell::Cell;

use futures_util::future::{join_all, join3};

use super::*;

#[test]
fn crash_between_kafkas_acknowledgement_and_the_reply() {
    simulate(seeds(5), async |sim| {
        let rig = Rig::start(&sim).await;
        let client = rig.client();
        let mut writer = client.writer("orders", None).await.unwrap();
        let owner = rig.metrics("events/sessions").await.iter().position(|count| *count == 1.0).unwrap();
        rig.store.lock().response_delay = secs(2);
        let crash = async {
            rig.operator.sleep(secs(1)).await;
            assert_eq!(rig.stored(), 2);
            sim.crash(&rig.backends[owner]);
        };
        futures_util::future::join(writer.publish(events(&["one", "two"])), crash).await.0.unwrap();
        writer.publish(events(&["three"])).await.unwrap();
        assert_eq!(rig.stored(), 5);
        assert_eq!(rig.read_all().await, ["one", "two", "three"]);
    });
}

#[test]
fn lost_buffer_is_reported_and_written_again() {
    simulate(seeds(5), async |sim| {
        let rig = Rig::start(&sim).await;
        let first = rig.allocate("write").await;
        let owner = rig.metrics("events/sessions").await.iter().position(|count| *count == 1.0).unwrap();
        rig.store.lock().is_down = true;
        let write = json!({ "cookie": first, "events": events(&["one"]) });
        let written = rig.ok("write", write.clone()).await;
        let (status, error) = rig.call("acknowledge", written.clone()).await;
        assert_eq!((status, &error["message"]), (503, &json!("Kafka is down")));
        sim.crash(&rig.backends[owner]);
        rig.store.lock().is_down = false;
        sim.clock().advance(secs(20)).await;
        assert_eq!(rig.call("acknowledge", written).await.0, 409);
        rig.ok("dispose", rig.ok("write", write).await).await;
        assert_eq!(rig.read_all().await, ["one"]);
    });
}

#[test]
fn only_a_write_that_is_itself_too_large_is_refused() {
    simulate(seeds(5), async |sim| {
        let rig = Rig::start(&sim).await;
        let mut cookie = rig.allocate("write").await;
        rig.store.lock().response_delay = millis(500);
        rig.store.lock().max_batch = Some(1);
        for texts in [&["one"][..], &["two"], &["three"], &["too", "large"], &["later"]] {
            cookie = rig.ok("write", json!({ "cookie": cookie, "events": events(texts) })).await["cookie"].take();
        }
        for _ in 0..2 {
            assert_eq!(rig.call("acknowledge", json!({ "cookie": cookie })).await.0, 413);
        }
        assert_eq!(rig.read_all().await, ["one", "two", "three"]);
    });
}

#[test]
fn orderly_stop_flushes_pending_writes() {
    simulate(seeds(5), async |sim| {
        let rig = Rig::start(&sim).await;
        let mut cookie = rig.allocate("write").await;
        rig.store.lock().response_delay = secs(1);
        for text in ["one", "two", "three"] {
            cookie = rig.ok("write", json!({ "cookie": cookie, "events": events(&[text]) })).await["cookie"].take();
        }
        assert!(rig.stored() < 3);
        let late = async {
            rig.operator.sleep(millis(100)).await;
            rig.call("write", json!({ "cookie": cookie, "events": events(&["late"]) })).await.0
        };
        let stops = rig.backends.iter().map(|node| node.shut_down(secs(5)));
        let (_, status) = futures_util::future::join(join_all(stops), late).await;
        assert_eq!((status, rig.stored()), (503, 3));
    });
}

#[test]
fn events_survive_seeded_faults() {
    const WRITERS: usize = 3;
    const EVENTS: usize = 60;
    simulate(seeds(100).quick(6), async |sim| {
        let rig = Rig::start(&sim).await;
        let client = rig.client();
        client.writer("orders", None).await.unwrap().dispose().await.unwrap();
        rig.store.lock().failure_rate = 10;
        let is_done = Cell::new(false);

        let write = async |name: usize| {
            let mut writer = client.writer("orders", None).await.unwrap();
            for number in (0..EVENTS).step_by(2) {
                let batch = events(&[&format!("{name} {number}"), &format!("{name} {}", number + 1)]);
                match sim.random().below(3) {
                    0 => writer.publish(batch).await.unwrap(),
                    _ => writer.write(batch).await.unwrap(),
                }
                rig.operator.sleep(millis(sim.random().below(4000))).await;
            }
            writer.dispose().await.unwrap();
        };
        let read = async {
            let mut cookie = client.reader("orders", 0, Start::Oldest).await.unwrap().cookie().to_owned();
            let mut texts = Vec::new();
            while texts.len() < WRITERS * EVENTS {
                let mut reader = client.resume(&cookie);
                let batch = reader.read(secs(3)).await.unwrap();
                // Otherwise the reader has crashed before it could store the events and the cookie.
                if sim.random().below(5) > 0 {
                    texts.extend(batch.into_iter().map(|event| String::from_utf8(event.data.0).unwrap()));
                    cookie = reader.cookie().to_owned();
                }
            }
            is_done.set(true);
            texts
        };
        let (_, texts, ()) = join3(join_all((0..WRITERS).map(write)), read, inject_faults(&rig, &is_done)).await;

        for name in 0..WRITERS {
            let own = texts.iter().filter_map(|text| text.strip_prefix(&format!("{name} ")));
            assert_eq!(Vec::from_iter(own.map(|number| number.parse::<usize>().unwrap())), Vec::from_iter(0..EVENTS));
        }
        assert_eq!(rig.read_all().await, texts);
    });
}

async fn inject_faults(rig: &Rig, is_done: &Cell<bool>) {
    let (sim, mut nodes) = (&rig.sim, [rig.backends.clone(), rig.apis.clone()].concat());
    let pause = async |most| rig.operator.sleep(millis(sim.random().below(most))).await;
    while !is_done.get() {
        pause(20_000).await;
        let index = sim.random().below(nodes.len() as u64) as usize;
        match sim.random().below(4) {
            0 => {
                sim.pause(&nodes[index]);
                pause(20_000).await;
                sim.resume(&nodes[index]);
                continue;
            }
            1 => {
                sim.network().cut(&nodes[index]);
                pause(20_000).await;
                sim.network().heal();
                continue;
            }
            2 => sim.crash(&nodes[index]),
            _ => nodes[index].shut_down(secs(5)).await,
        }
        pause(10_000).await;
        nodes[index] = sim.restart(&nodes[index]).await;
        match index < BACKENDS.len() {
            true => rig.start_backend(&nodes[index]).await,
            false => start_api(&nodes[index], KEY, None).await,
        }
    }
}
