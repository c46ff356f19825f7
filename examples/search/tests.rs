//! Tests of the scheduler alone, and of the whole framework on a simulated cluster.

use libprocess::{
    Address, Reply,
    testing::{seeds, simulate},
};
use mesos_framework::{Settings, prelude::*, testing::Harness};
use mesos_kit::Cluster;

use super::{Control, Request, Score, Search, Trial};

#[test]
fn bad_trial_is_stopped_and_results_survive_a_failover() {
    let mut search = Harness::<Search>::new(());
    let (reply, _started) = Reply::pair();
    search.send(Search::on_call, Request::Start { total: 2, reply });
    let tasks = search.offer("host1", "cpus:2;mem:1024");
    let (good, bad) = (&tasks[0].task_id, &tasks[1].task_id);

    search.report::<Trial>(good, &Score { epochs: 5, loss: 0.01 });
    search.report::<Trial>(bad, &Score { epochs: 5, loss: 9.0 });
    assert!(search.messages_to::<Trial>(good).is_empty());
    assert!(matches!(search.messages_to::<Trial>(bad)[..], [Control::Stop]));

    search.finish::<Trial>(good, &Score { epochs: 20, loss: 0.0 });
    search.fail_over();
    let summary = search.framework().summary();
    assert_eq!((summary.started, summary.ended), (2, 1));
}

#[test]
fn search_finds_the_best_rate_on_a_cluster() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(2).start().await;
        cluster.install_tasks::<Search>();
        let node = sim.node("10.0.3.1:7102").role(libprocess::Role::Framework).start().await;
        mesos_framework::testing::start::<Search>(&node, cluster.master_list(), Settings::default(), ()).await.unwrap();
        sim.clock().advance(secs(5)).await;

        let search = node.pid::<Request>(&Address::new(Search::DESCRIPTOR.name, node.address()));
        search.ask(|reply| Request::Start { total: 20, reply }, secs(5)).await.unwrap().unwrap();
        sim.clock().advance(secs(60)).await;
        let summary = search.ask(Request::Summary, secs(5)).await.unwrap();
        assert_eq!(summary.ended, 20);
        assert!((summary.best.unwrap().parameters.rate - 0.5).abs() < 0.2);
    });
}
