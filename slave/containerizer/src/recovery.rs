//! Finds the containers of an earlier agent by their records, and removes what belongs to none.

use std::{collections::BTreeSet, fs, io, sync::Arc};

use libprocess::os::{
    blocking,
    process::{ProcessHandle, Signal, signal},
};
use mesos_protocol::ids::ContainerId;

use crate::{
    actors::{
        recovery::skip,
        table::{Phase, State},
    },
    group_service,
    launcher::Launched,
    launcher::{LaunchError, Recovered},
    monitor::Monitor,
    orphans,
    plan::Kind,
    process::launch_error,
    record::{self, Record, cannot},
    runtime::{Adopted, Outcome},
    work_dir::WorkDir,
};

impl WorkDir {
    /// Returns the recorded containers that are not in the table, and the number of skipped errors. Blocks.
    pub(crate) fn read_records(self: &Arc<Self>, strict: bool) -> Result<(Vec<Adopted>, u64), LaunchError> {
        let (mut adopted, mut errors) = (Vec::new(), 0);
        for entry in fs::read_dir(&self.records).map_err(cannot("read", &self.records)).map_err(launch_error)? {
            let name = entry.map_err(launch_error)?.file_name();
            let id = name.to_str().filter(|name| !self.table.contains(name)).and_then(|name| ContainerId::new(name).ok());
            let Some(id) = id else { continue };
            match self.read_record(&id) {
                Ok(found) => adopted.extend(found),
                Err(error) => {
                    skip(error, strict, &mut errors)?;
                    self.give_up(&id, &Record::default()).or_else(|error| skip(error, strict, &mut errors))?;
                }
            }
        }
        Ok((adopted, errors))
    }

    fn read_record(self: &Arc<Self>, id: &ContainerId) -> io::Result<Option<Adopted>> {
        let path = self.record(id);
        let record = record::read(&path, &self.boot)?;
        // The first line is written before any process starts.
        if record.sandbox.is_none() && orphans::exist(id)? {
            let cause = io::Error::other("the container record is damaged (it is empty, but the container is running)");
            return Err(cannot("read", &path)(cause));
        }
        let kind = record.layout.as_ref().map_or(Kind::Executor, |layout| layout.kind);
        let monitor =
            Arc::new(Monitor::new(self.clone(), id.clone(), kind, record.sandbox.clone().unwrap_or_default(), true));
        let applied = Arc::new(record.layout.as_ref().map(|layout| layout.allocation.clone()).unwrap_or_default());
        if let Some(layout) = record.layout.clone() {
            monitor.layout.get_or_init(|| layout.with_saved_secrets());
        }
        // An executor's resources may have changed since its launch. The agent passes them when it attaches.
        let awaits_resources = kind == Kind::Executor;
        let mut state = State {
            phase: Phase::Running,
            launched: Some(Ok(Launched { pid: record.executor.map(|executor| executor.pid) })),
            allocation: if awaits_resources { Arc::default() } else { applied.clone() },
            applied,
            awaits_resources,
            destroyed: record.limitation.is_some(),
            limitation: record.limitation.clone().map(Box::new),
            ..State::default()
        };
        if let Some(processes) = record.processes
            && let Some(supervisor) =
                ProcessHandle::open(processes.supervisor).map_err(cannot("watch the process in", &path))?
        {
            self.shared.gpus.iter().for_each(|gpus| gpus.set(id, record.gpus.clone()));
            monitor.adopt(supervisor, processes, path)?;
        } else {
            // The supervisor may have exited since the first read.
            let Some(exited) = record::read(&path, &self.boot)?.exited else {
                return self.give_up(id, &record).map(|()| None);
            };
            self.dismantle(id, record.layout.as_ref())?;
            let mut outcome = Outcome::from(exited);
            outcome.limitation = outcome.limitation.or(record.limitation);
            (state.phase, state.outcome) = (Phase::Exited, Some(Box::new(outcome)));
        }
        Ok(Some(Adopted { id: id.clone(), kind, instance: monitor, state }))
    }

    /// Releases a container that has neither a supervisor nor an exit status.
    fn give_up(&self, id: &ContainerId, record: &Record) -> io::Result<()> {
        if !record.rebooted {
            tracing::warn!(container = %id, "ending a container whose record names no running supervisor and no exit");
            orphans::kill(id, record).map_err(cannot("kill the processes in", &self.record(id)))?;
        }
        self.dismantle(id, record.layout.as_ref())?;
        self.release(id, &record.sandbox.clone().unwrap_or_default());
        Ok(())
    }

    pub(crate) async fn finish_recovery(
        self: Arc<Self>,
        mut wanted: BTreeSet<ContainerId>,
        strict: bool,
    ) -> Result<Recovered, LaunchError> {
        // Before any launch, because a stale port mapping would take the traffic of a new one.
        self.shared.reactor.spawn(self.clone().sweep_networks()).await.map_err(|error| launch_error(error.into()))?;
        let (work_dir, mut errors) = (self.clone(), 0);
        let swept = blocking::run(move || {
            work_dir.remove_docker_orphans();
            work_dir.provisioner.recover(|id| work_dir.table.contains(id))
        });
        swept.await.or_else(|error| skip(error, strict, &mut errors))?;
        // Any of them may be a default executor, which asks for its tasks' exits.
        if !wanted.is_empty() {
            group_service::start(&self).map_err(launch_error)?;
        }
        wanted.retain(|id| self.table.contains(id.as_str()));
        for executor in wanted.iter().filter_map(|id| self.table.get(id).ok()?.instance.process()) {
            // Asks it to reconnect now rather than at its next poll. A process that does not expect SIGURG ignores it.
            let _ = signal(executor, Signal::SIGURG);
        }
        Ok(Recovered { containers: wanted, errors })
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use libprocess::os::process::{ProcessId, look_up};

    use super::*;
    use crate::{
        process::CONTAINER_ID,
        record::{Line, Processes},
    };

    struct Sleeper(Child);

    impl Sleeper {
        fn start(change: impl FnOnce(&mut Command) -> &mut Command) -> Sleeper {
            Sleeper(change(Command::new("sleep").arg("1000").stdout(Stdio::null()).stderr(Stdio::null())).spawn().unwrap())
        }

        fn id(&self) -> ProcessId {
            look_up(self.0.id() as i32).unwrap().unwrap().id
        }

        fn runs(&mut self) -> bool {
            matches!(self.0.try_wait(), Ok(None))
        }
    }

    impl Drop for Sleeper {
        fn drop(&mut self) {
            if self.runs() {
                let _ = self.0.kill().and_then(|()| self.0.wait());
            }
        }
    }

    #[test]
    fn emptied_record_of_a_running_container_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (work_dir, _reactor) = crate::work_dir::tests::open(directory.path()).unwrap();
        let id = ContainerId::new(format!("emptied-{}", std::process::id())).unwrap();
        let mut task = Sleeper::start(|command| command.env(CONTAINER_ID, id.as_str()));
        // The kernel shows the environment only at the end of the exec.
        while !orphans::exist(&id).unwrap() {
            assert!(task.runs());
        }
        for content in [&[][..], &[0; 512], b"{\"Beg"] {
            fs::write(work_dir.record(&id), content).unwrap();
            let error = work_dir.read_records(true).err().unwrap().0;
            assert!(error.contains("is damaged") && error.contains("--no-strict") && task.runs(), "{error}");
        }
        assert_eq!(work_dir.read_records(false).unwrap().1, 1);
        assert!(!task.runs());
    }

    #[test]
    fn recovery_kills_only_the_containers_processes() {
        let directory = tempfile::tempdir().unwrap();
        let (work_dir, _reactor) = crate::work_dir::tests::open(directory.path()).unwrap();
        let record = |name: &str, boot: &str, line: Line| {
            let id = ContainerId::new(format!("{name}-{}", std::process::id())).unwrap();
            record::create(&work_dir.record(&id), boot.to_owned(), directory.path().into()).unwrap();
            record::append(&work_dir.record(&id), &line).unwrap();
            id
        };
        let running = |id| Line::Running(Processes { supervisor: id, executor: id, pipes: [0, 0] });
        let [mut executor, mut reused] = [(); 2].map(|()| Sleeper::start(|command| command));
        let id = record("dead", &work_dir.boot, Line::Started(executor.id()));
        record("reused", &work_dir.boot, running(ProcessId { started: reused.id().started - 1, ..reused.id() }));
        record("rebooted", "another boot", running(reused.id()));
        let mut marked = Sleeper::start(|command| command.env(CONTAINER_ID, id.as_str()));
        let mut other = Sleeper::start(|command| command.env(CONTAINER_ID, format!("{id}-2")));
        let file = fs::File::create(directory.path().join("stdout")).unwrap();
        let mut editor = Sleeper::start(|command| command.current_dir(directory.path()).stdout(file));

        assert!(work_dir.read_records(true).unwrap().0.is_empty());
        assert!(!executor.runs() && !marked.runs());
        assert!(reused.runs() && other.runs() && editor.runs());
        assert_eq!(fs::read_dir(&work_dir.records).unwrap().count(), 0);
    }
}
