//! Applies a record from before a restore to the restored state. That only ever takes access away.
//!
//! It uses the kinds of log entries that the state has had already, or that every release with users can apply.

use std::collections::BTreeSet;
use std::io;

use libprocess::Node;
use libprocess_raft::StateMachine;
use mesos_protocol::messages::state::{CommitId, Write};

use super::record::{Body, Keys};
use super::{NAMESPACE, Withdrawal, Withdrawn, hold, stored, writes};
use crate::access::log::{Encoded, Entry};
use crate::access::users::{Change, Edit, PasswordHash};
use crate::access::{Services, call_tokens, logouts, stacks::KEYS_PER_COMMIT};
use crate::framework_state::data::{Action, Operation};
use crate::identities;
use crate::replicated::{Command, Replicated};
use crate::work_dir::WorkDir;

/// A user without grants or a password. It keeps the policy on where no other user is left.
pub(super) const PLACEHOLDER: &str = "restored-policy";

/// Merges the records that this host has, so that a restored master starts with them.
pub(crate) async fn into_seed(node: &Node, work_dir: &WorkDir, seed: &mut Replicated) {
    for file in work_dir.earlier_withdrawals().await {
        let merged = match node.disk().read(&file).await {
            Ok(record) => of_record(node, seed, &record).map_err(|why| why.to_string()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => Err(error.to_string()),
        };
        match merged {
            Ok(commands) => {
                for command in commands {
                    seed.apply(command);
                }
            }
            Err(why) => tracing::warn!("ignoring the record of withdrawn access {}: {why}", file.display()),
        }
    }
}

/// Merges an agent's record, on the leader. After an error the agent submits it again.
pub(super) async fn into_log(services: &Services, record: &[u8]) -> Result<(), libprocess_raft::Error> {
    let Services { node, replica, passwords, .. } = services;
    let _only_edit = passwords.lock_users().await;
    let _tokens = services.token_writer.lock().await;
    let _withdrawals = services.withdrawal_writer.lock().await;
    // A new leader that has not applied its whole log would repeat old withdrawals.
    replica.barrier().await?;
    match replica.read(|state| of_record(node, state, record)) {
        Ok(commands) => {
            for command in commands {
                replica.propose(command).await?;
            }
            crate::access::enforce(node, replica);
        }
        Err(why) => tracing::warn!("ignoring an agent's record of withdrawn access: {why}"),
    }
    Ok(())
}

fn of_record(node: &Node, state: &Replicated, record: &[u8]) -> Result<Vec<Command>, super::record::Invalid> {
    let (header, body) = Keys::of(node).open(record)?;
    if !header.precedes_restore_of(state) {
        return Ok(Vec::new());
    }
    let now = node.clock().since_epoch().as_millis() as u64;
    let mut merged = commands(state, &body, now, u128::from_le_bytes(node.random().bytes()));
    // Last, so that users stay out if the merge is cut short.
    if hold::is_on(state) {
        merged.push(hold::end(node));
    }
    Ok(merged)
}

/// `now` is in milliseconds since the Unix epoch, and `session` is random.
pub(super) fn commands(state: &Replicated, record: &Body, now: u64, session: u128) -> Vec<Command> {
    let is_new = |withdrawal: &&Withdrawal| withdrawal.known_time(state).is_none_or(|known| known < withdrawal.time);
    let new = Vec::from_iter(record.withdrawals.iter().filter(is_new).cloned());

    let mut commands = Vec::new();
    for (name, change) in changes_of_users(state, record, &new) {
        tracing::warn!(target: "audit", user = name, ?change, "repeating a withdrawal of access that the backup lacks");
        // The present time also ends the logins since the restore.
        commands.push(Command::Access(Encoded::new(&Entry::Users(Edit { name: name.to_owned(), time: now, change }))));
    }
    for (principal, time) in &record.revoked {
        if state.identities.revoked.get(principal).is_none_or(|known| known < time) {
            commands.push(Command::Identities(identities::data::Edit::Revoke { principal: principal.clone(), time: *time }));
        }
    }

    let tokens = new.iter().filter_map(|withdrawal| match &withdrawal.what {
        Withdrawn::CallToken(id) => Some(Write::delete(call_tokens::key_of(&withdrawal.user, id))),
        _ => None,
    });
    let ended = logouts::ended(state);
    let logins = record.logouts.iter().filter(|(login, _)| !ended.contains_key(*login));
    // The withdrawals go last, so that a merge that is cut short is repeated.
    let by_namespace = [
        (call_tokens::NAMESPACE, Vec::from_iter(tokens)),
        (logouts::NAMESPACE, logins.map(|(login, time)| logouts::put(login, *time)).collect()),
        (NAMESPACE, writes(state, &new)),
    ];
    let mut sequence = 0;
    for (namespace, writes) in by_namespace {
        for batch in writes.chunks(KEYS_PER_COMMIT) {
            sequence += 1;
            let action =
                Action::Commit { id: CommitId::new(session, sequence, sequence), token: None, writes: batch.to_vec() };
            commands.push(Command::Store(vec![Operation { namespace: namespace.to_owned(), action }]));
        }
    }
    commands
}

fn changes_of_users<'a>(state: &Replicated, record: &Body, new: &'a [Withdrawal]) -> Vec<(&'a str, Change)> {
    let users = &state.access.users;
    let removals = new.iter().filter(|withdrawal| withdrawal.what == Withdrawn::User);
    let mut removed = BTreeSet::from_iter(removals.map(|withdrawal| withdrawal.user.as_str()));
    let mut changes = Vec::new();
    if users.names().all(|name| removed.contains(name)) && (!users.is_empty() || has_had_later_users(state, record)) {
        removed.remove(PLACEHOLDER);
        if users.get(PLACEHOLDER).is_none() {
            changes.push((PLACEHOLDER, Change::Add { hash: None, grants: Vec::new() }));
        }
    }
    for Withdrawal { user: name, what, time } in new {
        let Some(user) = users.get(name) else { continue };
        let is_removed = removed.contains(name.as_str());
        let change = match what {
            Withdrawn::User if is_removed => Change::Remove { disable_policy: false },
            _ if is_removed => continue,
            Withdrawn::Password if user.password_set.is_some_and(|set| set <= *time) => {
                Change::SetPassword(PasswordHash::locked())
            }
            Withdrawn::Grant(grant) if user.clone().revoke(grant) => Change::Revoke(vec![grant.clone()]),
            _ => continue,
        };
        changes.push((name.as_str(), change));
    }
    changes
}

/// For a state without users. An older record must not undo the removal of the last one, which turns the policy off on purpose.
fn has_had_later_users(state: &Replicated, record: &Body) -> bool {
    record.has_users && stored(state, Withdrawn::User.prefix()).all(|removal| removal.time <= record.time)
}
