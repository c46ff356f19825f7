//! Types that get another name.

use std::path::Path;

use futures_util::future::join;

use super::{
    account::{Account, Added, Step},
    commits::await_balance,
    *,
};
use crate::Keyed;

/// Restarts an instance with a program in which `loan` is called `credit`.
async fn upgrade(program: &Program, instance: u32) {
    program.restart(instance).await;
    let config = two_partitions().stored_as("loan");
    Keyed::<Account<Added>>::start_with(&program.node(instance), "credit", (), config).await.unwrap();
    program.ready().await;
}

fn send(type_name: &str, amount: i64) -> Action {
    Action::Commit(vec![Step::Send(type_name.into(), "ann".into(), Action::Add(amount))])
}

#[test]
fn type_is_renamed_in_a_rolling_update() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 3, two_partitions());
        program.types = &["account", "loan"];
        program.start_all().await;
        program.until_on_disk().await;
        let accounts = program.connect("account").await;
        let loans = program.connect("loan").await;
        call(&accounts, "bob", send("loan", 5)).await.unwrap();
        await_balance(&program, &loans, "ann", 5).await;

        program.types = &["account"];
        let is_done = Cell::new(false);
        let update = async {
            upgrade(&program, 0).await;
            // The new name reaches the partitions that old instances lead too.
            let credits = program.connect("credit").await;
            assert_eq!(call(&credits, "ann", Action::Read).await, Ok(5));
            upgrade(&program, 1).await;
            upgrade(&program, 2).await;
            is_done.set(true);
            credits
        };
        let old_client = async {
            let mut balance = 0;
            while !is_done.get() {
                balance += 1;
                assert_eq!(call(&loans, "busy", Action::Add(1)).await, Ok(balance));
                program.wait(millis(50)).await;
            }
            balance
        };
        let (credits, balance) = join(update, old_client).await;
        assert_eq!(call(&credits, "busy", Action::Read).await, Ok(balance));

        call(&accounts, "bob", send("credit", 2)).await.unwrap();
        await_balance(&program, &credits, "ann", 7).await;
        assert!((0..3).any(|instance| program.node(instance).find::<Request>("credit/ann").is_some()));
        program.wait(mins(1)).await;
        assert!(program.node(0).conditions().list().is_empty());
    });
}

#[test]
fn new_type_beside_a_removed_one_stays_empty_until_it_is_declared() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 1, two_partitions());
        program.types = &["account", "loan"];
        program.start_all().await;
        program.until_on_disk().await;
        assert_eq!(call(&program.connect("loan").await, "ann", Action::Add(5)).await, Ok(5));
        program.site(0).back_up(Path::new("/backup")).await.unwrap();

        // The order in which a program starts its types says nothing.
        program.types = &["card", "account", "loan"];
        program.restart(0).await;
        program.types = &["account", "card", "credit"];
        program.stop(0).await;
        assert_mentions(program.start(0).await, "credit would start empty");

        // A program that opens its site itself goes on without that type.
        program.types = &["account", "card"];
        program.start_all().await;
        Keyed::<Account<Added>>::start_with(&program.node(0), "credit", (), two_partitions()).await.unwrap();
        program.wait(secs(10)).await;
        assert_mentions(program.site(0).waiting_for(), "unrelated_to");
        assert!(!program.node(0).disk().exists(Path::new("/data/credit/0")).await.unwrap());
        assert_mentions(program.site(0).check_backup(Path::new("/backup")).await, "does not start loan");

        upgrade(&program, 0).await;
        assert_eq!(call(&program.connect("credit").await, "ann", Action::Read).await, Ok(5));

        program.restart(0).await;
        let config = two_partitions().unrelated_to("loan");
        Keyed::<Account<Added>>::start_with(&program.node(0), "credit", (), config).await.unwrap();
        program.until_on_disk().await;
        assert_eq!(call(&program.connect("credit").await, "ann", Action::Read).await, Ok(0));
    });
}

#[test]
fn two_types_cannot_share_a_name() {
    simulate(seeds(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, two_partitions()).await;
        for (name, stored_name) in [("wallet", "account"), ("account", "wallet")] {
            let config = two_partitions().stored_as(stored_name);
            let started = Keyed::<Account<Added>>::start_with(&program.node(0), name, (), config).await;
            assert_mentions(started.err(), "already uses the name account");
        }
        assert_eq!(call(&keys, "ann", Action::Add(1)).await, Ok(1));
    });
}
