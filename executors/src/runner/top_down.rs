//! Stops a task from its main process downwards: no other process gets the stop signal while its parent lives.
//!
//! The main process may be a shell that waits for the real program or for a hook. The signal ends such a shell at once, and
//! this process inherits the shell's children, which then get the signal in turn.

use std::{io, time::Duration};

use libprocess::{
    Node,
    os::process::{ProcessId, descendants, look_up, me},
};

use super::process::send_stop_signal;
use crate::main_thread;

/// Interval for checking whether a signalled process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns when this process has no children left.
pub(super) async fn terminate(main: Option<i32>, node: &Node) -> io::Result<()> {
    let mut signalled = main_thread::run(move || signal_main(main)).await?;
    loop {
        while !signalled.is_empty() && are_all_alive(signalled.clone()).await? {
            node.sleep(POLL_INTERVAL).await;
        }
        signalled = main_thread::run(move || signal_other_children(&signalled)).await?;
        if signalled.is_empty() {
            return Ok(());
        }
    }
}

/// Returns the main process, unless it has exited.
fn signal_main(main: Option<i32>) -> io::Result<Vec<ProcessId>> {
    let mut found = living_children()?;
    found.retain(|child| Some(child.pid) == main);
    for child in &found {
        send_stop_signal(*child);
    }
    Ok(found)
}

/// Returns all children. None gets the signal twice, because many programs take a second one as an order to exit at once.
fn signal_other_children(signalled: &[ProcessId]) -> io::Result<Vec<ProcessId>> {
    let children = living_children()?;
    for child in children.iter().filter(|child| !signalled.contains(child)) {
        send_stop_signal(*child);
    }
    Ok(children)
}

fn living_children() -> io::Result<Vec<ProcessId>> {
    let own = me()?;
    let children = descendants(own)?.into_iter().filter(|process| process.parent == own.pid && !process.has_ended());
    Ok(children.map(|child| child.id).collect())
}

async fn are_all_alive(processes: Vec<ProcessId>) -> io::Result<bool> {
    main_thread::run(move || {
        for id in processes {
            if look_up(id.pid)?.is_none_or(|process| process.id != id || process.has_ended()) {
                return Ok(false);
            }
        }
        Ok(true)
    })
    .await
}
