//! The data of types that the program no longer starts.

use std::path::Path;

use super::{
    account::{Account, Added, Step},
    backups::{TYPES, restore},
    commits::await_balance,
    storage::fill,
    *,
};
use crate::{DeleteTypeError, Keyed};

/// A program that had ten loans, and now starts only `account`. Each type has sent the other a stored message.
async fn without_loans(sim: &Sim, instances: u32) -> Program {
    let mut program = Program::new(sim, instances, Config::new().partitions(3));
    program.types = &TYPES;
    program.start_all().await;
    program.until_on_disk().await;
    // The replicas spread over all instances.
    program.wait(secs(20)).await;
    let accounts = program.connect("account").await;
    let loans = program.connect("loan").await;
    fill(&loans).await;
    let send = |type_name: &str| Action::Commit(vec![Step::Send(type_name.into(), "ann".into(), Action::Add(1))]);
    call(&accounts, "bob", send("loan")).await.unwrap();
    call(&loans, "bob", send("account")).await.unwrap();
    await_balance(&program, &loans, "ann", 1).await;
    await_balance(&program, &accounts, "ann", 1).await;

    program.types = &["account"];
    program.restart(0).await;
    // The replicas of instance 0 lack these writes.
    for key in 1..=10 {
        call(&loans, &key.to_string(), Action::Add(100)).await.unwrap();
    }
    assert_mentions(program.site(0).back_up(Path::new("/early")).await, "still runs it");
    assert!(matches!(program.site(0).delete_type("loan").await, Err(DeleteTypeError::Running { .. })));
    for instance in 1..instances {
        program.restart(instance).await;
    }
    program
}

#[test]
fn removed_type_is_named_and_survives_backups_and_restores() {
    simulate(few_seeds(), async |sim| {
        let mut program = without_loans(&sim, 4).await;
        program.wait(secs(20)).await;
        assert_mentions(program.node(0).conditions().list(), "does not start: loan");

        // The second backup is that of a restored volume, where the type has never run.
        for source in [0, 1] {
            program.site(source).back_up(Path::new("/backup")).await.unwrap();
            let source = program.node(source);
            restore(&mut program, &source, 2).await;
            program.wait(secs(20)).await;
            assert_mentions(program.node(0).conditions().list(), "does not start: loan");
        }

        program.types = &TYPES;
        for instance in 0..4 {
            program.restart(instance).await;
        }
        let loans = program.connect("loan").await;
        for key in 1..=10 {
            assert_eq!(call(&loans, &key.to_string(), Action::Read).await, Ok(100 + key));
        }
        program.wait(secs(20)).await;
        for keys in [&loans, &program.connect("account").await] {
            assert_eq!(call(keys, "ann", Action::Read).await, Ok(1));
        }
        assert!(program.node(0).conditions().list().is_empty());
    });
}

#[test]
fn removed_type_is_backed_up_from_a_majority_and_deleted_on_all_instances() {
    simulate(few_seeds(), async |sim| {
        let program = without_loans(&sim, 3).await;
        let site = program.site(0);
        program.stop(2).await;
        site.back_up(Path::new("/backup")).await.unwrap();
        assert_mentions(site.delete_type("loan").await, "Silent([2])");
        program.stop(1).await;
        assert_mentions(site.back_up(Path::new("/late")).await, "instances [1, 2] do not answer");
        for instance in [1, 2] {
            program.start(instance).await.unwrap();
        }
        program.ready().await;

        assert!(matches!(site.delete_type("account").await, Err(DeleteTypeError::Running { .. })));
        assert!(matches!(site.delete_type("../data").await, Err(DeleteTypeError::NotFound(_))));
        site.delete_type("loan").await.unwrap();
        program.wait(secs(1)).await;
        for instance in 0..3 {
            assert!(!program.node(instance).disk().exists(Path::new("/data/loan")).await.unwrap());
            assert!(program.node(instance).conditions().list().is_empty());
        }
        program.restart(1).await;
        for instance in 0..3 {
            assert_eq!(program.site(instance).stored_versions()["loan events"], crate::data_versions::DELETED);
        }

        // Under its old stored name, a new type's first message would count as one that has arrived.
        let start =
            async |instance, config| Keyed::<Account<Added>>::start_with(&program.node(instance), "loan", (), config).await;
        assert_mentions(start(0, program.config.clone()).await.err(), "stored_as");
        for instance in 0..3 {
            start(instance, program.config.clone().stored_as("loan-2")).await.unwrap();
        }
        program.until_on_disk().await;
        let send = Action::Commit(vec![Step::Send("account".into(), "ann".into(), Action::Add(1))]);
        assert_eq!(call(&program.connect("loan").await, "bob", send).await, Ok(0));
        await_balance(&program, &program.connect("account").await, "ann", 2).await;
    });
}

#[test]
fn loss_of_a_removed_types_only_copy_is_reported() {
    simulate(few_seeds(), async |sim| {
        let mut program = without_loans(&sim, 3).await;
        program.site(0).back_up(Path::new("/backup")).await.unwrap();
        let source = program.node(0);
        restore(&mut program, &source, 3).await;
        program.wipe(0).await;
        program.start(0).await.unwrap();
        program.wait(secs(40)).await;
        assert_mentions(program.node(0).conditions().list(), "no volume has the data of the removed keyed type loan");
        assert_mentions(program.site(0).back_up(Path::new("/lacking")).await, "delete-type");

        program.site(0).delete_type("loan").await.unwrap();
        program.site(0).back_up(Path::new("/whole")).await.unwrap();
        program.wait(secs(20)).await;
        assert!((0..3).all(|instance| program.node(instance).conditions().list().is_empty()));
    });
}

#[test]
fn data_that_an_older_release_writes_after_a_deletion_is_kept() {
    simulate(few_seeds(), async |sim| {
        let mut program = without_loans(&sim, 3).await;
        let tombstone = Path::new("/data/loan.deleted");
        program.site(0).delete_type("loan").await.unwrap();
        program.wait(secs(1)).await;
        let content = program.node(0).disk().read(tombstone).await.unwrap();

        // Such a release does not see the tombstones.
        program.types = &TYPES;
        for instance in 0..3 {
            program.node(instance).disk().remove(tombstone).await.unwrap();
            program.stop(instance).await;
        }
        program.start_all().await;
        assert_eq!(call(&program.connect("loan").await, "ann", Action::Add(7)).await, Ok(7));
        program.types = &["account"];
        for instance in 0..3 {
            program.node(instance).disk().write_atomic(tombstone, content.clone()).await.unwrap();
            program.restart(instance).await;
        }
        program.wait(secs(40)).await;
        assert_mentions(program.node(0).conditions().list(), "does not start: loan");

        program.site(0).delete_type("loan").await.unwrap();
        program.wait(secs(1)).await;
        assert!(!program.node(0).disk().exists(Path::new("/data/loan")).await.unwrap());
    });
}
