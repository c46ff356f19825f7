//! Injects faults, makes planned changes, and at the end does what `mesos status` advises.

use std::path::{Path, PathBuf};

use futures_util::FutureExt;

use super::{
    model::Outcome,
    script::{Script, Target, Write},
    *,
};
use crate::tests::{
    erasure::{erase, files_with},
    repairs::operate,
    storage::put,
};

/// If no handler finishes for this long, a problem must be reported. It covers the first three attempts of a reminder, and
/// long piped work that starts again after a rest.
const MAX_SILENCE: Duration = secs(200);
/// Longer than any detour, since a call's work may outlast its caller. The figures are samples too.
const DRAINED_FOR: Duration = secs(6);
/// Each failure restarts all piped work of its key. If hundreds of its messages had to fail in turn, that would take hours.
const HEALED_AFTER: Duration = mins(3);

pub(super) struct Backup {
    began: Duration,
    files: Vec<(PathBuf, Vec<u8>)>,
    dropped_types: Vec<DroppedType>,
}

impl Story {
    pub(super) fn instances(&self) -> std::ops::Range<u32> {
        0..self.program.count.get()
    }

    pub(super) async fn disturb(&mut self, step: &Step) {
        if matches!(step, Step::Wipe(_)) || matches!(step, Step::Scale(instances) if *instances < self.program.count.get()) {
            self.before_losing_volumes();
        }
        let program = &self.program;
        let sim = &program.sim;
        let count = program.count.get();
        match *step {
            Step::Crash(instance, time) => {
                program.crash(instance % count);
                program.wait(time).await;
                program.start(instance % count).await.unwrap();
            }
            Step::Wipe(instance) if count > 1 => {
                program.wipe(instance % count).await;
                program.start(instance % count).await.unwrap();
            }
            Step::Pause(instance, time) => {
                let node = program.node(instance % count);
                sim.pause(&node);
                program.wait(time).await;
                sim.resume(&node);
                program.wait(secs(1)).await;
            }
            Step::CutOff(instance, time) => {
                sim.network().cut(&program.node(instance % count));
                program.wait(time).await;
                sim.network().heal();
                program.wait(secs(3)).await;
            }
            Step::StallDisk(instance, time) => {
                let node = program.node(instance % count);
                let disk = sim.disk(&node);
                disk.stall(true);
                // The instance may be idle, and the simulator fails a run whose fault has met no call.
                node.spawn_future(node.disk().exists(Path::new("/data")).map(drop));
                program.wait(time).await;
                disk.stall(false);
                program.wait(secs(1)).await;
            }
            Step::PowerCut => {
                for instance in self.instances() {
                    program.crash(instance);
                }
                program.start_all().await;
            }
            Step::CrashIn(instance, target) => {
                for _ in 0..2 {
                    program.crash(instance % count);
                    program.crashed_actor.set(Some(format!("{}/{}", TYPES[target.kind], target.name())));
                    program.start(instance % count).await.unwrap();
                    program.ready().await;
                }
            }
            Step::Update => self.update().await,
            Step::ToggleProjection => {
                self.client.outside.lock().observed.has_second_projection ^= true;
                self.update().await;
            }
            Step::RefuseItems(target) => self.client.outside.lock().observed.refused_key = Some(target),
            Step::Rename => {
                self.rename_without_stored_as().await;
                self.client.outside.lock().is_renamed ^= true;
                self.update().await;
            }
            // With few partitions, a new instance may get no replica.
            Step::Scale(instances) if instances > count => {
                program.resize(instances);
                for instance in count..instances {
                    program.start(instance).await.unwrap();
                }
            }
            Step::Scale(instances) => program.scale(instances).await,
            Step::Restore(partitions) => self.restore(partitions).await,
            Step::Erase(crash) => self.erase(crash).await,
            Step::DropType => self.drop_type().await,
            Step::DeleteTypes(crash) => self.delete_types(crash).await,
            Step::Wipe(_) | Step::Call(_) | Step::Follow(..) | Step::Wait(_) | Step::BackUp | Step::Import(_) => {}
        }
    }

    pub(super) async fn update(&self) {
        for instance in self.instances() {
            self.program.restart(instance).await;
        }
    }

    pub(super) async fn erase(&self, crash: Option<(u32, Duration)>) {
        let program = &self.program;
        let key = format!("private-{}.", self.log.len());
        // A call that has failed may take effect after the erasure.
        if self.client.types[0].call(&key, &key, |reply| actor::Message::Note(key.clone(), reply), secs(10)).await.is_err() {
            return;
        }
        let fault = async {
            if let Some((instance, delay)) = crash
                && program.count.get() > 1
            {
                let instance = 1 + instance % (program.count.get() - 1);
                program.wait(delay).await;
                program.crash(instance);
                program.start(instance).await.unwrap();
            }
        };
        if let (Err(cause), ()) = futures_util::future::join(erase(program, &key), fault).await {
            self.fail(&format!("an erasure does not end; {cause}"));
        }
        for instance in self.instances() {
            if let Some(file) = files_with(program, instance, &key).await.pop() {
                self.fail(&format!("a file has an erased key; {} of instance {instance}", file.display()));
            }
        }
    }

    /// For the model, it is a call that makes the key forget.
    pub(super) async fn import(&self, target: Target) {
        let job = self.client.new_job(Script { write: Write::Forget, ..Script::default() });
        self.client.outside.lock().finished.insert(job.id);
        let position = self.client.model.lock().add_call(target, job, self.now());
        let line = r#"{"events": [{"Padded": [7]}], "reminders": []}"#;
        match operate(&self.program, &format!("replace?key={}", target.name()), line).await {
            Ok(_) => self.client.model.lock().calls[position].outcome = Outcome::Acknowledged(self.now()),
            // It waits for the key's queued messages, and needs space.
            Err(cause) if ["timed out", "near its limit"].iter().any(|words| cause.contains(words)) => {}
            Err(cause) => self.fail(&format!("an import is refused; {cause}")),
        }
    }

    pub(super) async fn back_up(&mut self) {
        let root = Path::new("/backup");
        let began = self.now();
        let disk = self.program.node(0).disk();
        disk.remove(root).await.unwrap();
        if let Err(error) = self.program.site(0).back_up(root).await {
            let error = error.to_string();
            if self.dropped_types.iter().any(|dropped| dropped.explains(&error)) {
                return;
            }
            self.fail(&format!("a backup fails; {error}"));
        }
        let mut files = Vec::new();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            for entry in disk.list(&root.join(&directory)).await.unwrap() {
                let path = directory.join(entry.name);
                if entry.is_dir {
                    directories.push(path);
                } else {
                    let bytes = disk.read(&root.join(&path)).await.unwrap();
                    files.push((path, bytes));
                }
            }
        }
        if let Some(dropped) = self.dropped_types.iter().find(|dropped| !dropped.is_in(&files)) {
            self.fail(&format!("a backup silently lacks a dropped type; {dropped:?}"));
        }
        self.backup = Some(Backup { began, files, dropped_types: self.dropped_types.clone() });
    }

    async fn restore(&mut self, partitions: u32) {
        let Some(Backup { began, files, dropped_types }) = &self.backup else { return };
        self.dropped_types.clone_from(dropped_types);
        self.program.wipe_all().await;
        // The replies that are on their way arrive first.
        self.program.wait(secs(1)).await;
        self.client.model.lock().restore(*began);
        self.client.outside.lock().reads.retain(|read| read.ended < *began);
        for (path, bytes) in files {
            put(&self.program.node(0), Path::new("/data").join(path), bytes.clone()).await;
        }
        self.program.config.partitions = partitions;
        self.program.start_all().await;
    }

    /// The stored messages and reminders of all partitions.
    fn pending_work(&self) -> u64 {
        let figures = ["outbox_messages", "inbox_messages", "reminders", "partitions_without_leader"];
        let of_instance = |instance| {
            let metrics = self.program.node(instance).metrics().snapshot();
            figures.iter().map(|name| metrics[&format!("keyed/{name}")] as u64).sum::<u64>()
        };
        self.instances().map(of_instance).sum()
    }

    pub(super) fn problems(&self, kind: Kind) -> Vec<String> {
        let conditions = self.instances().flat_map(|instance| self.program.node(instance).conditions().list());
        conditions.filter(|condition| condition.kind == kind).map(|condition| condition.message).collect()
    }

    fn has_parked_key(&self) -> bool {
        self.problems(Kind::MessagesStuck).iter().any(|problem| problem.contains("is parked, because"))
    }

    /// Waits until all accepted work is done. What stops it must be reported, and must go on once its cause is removed.
    pub(super) async fn drain(&mut self) {
        let mut progress = (0, 0, 0);
        let mut runs = 0;
        let mut last_progress = self.now();
        let mut last_work = self.now();
        let began = self.now();
        while self.now() < last_work + DRAINED_FOR {
            self.program.wait(CHECK_INTERVAL).await;
            self.client.outside.lock().is_healed = self.now() >= began + HEALED_AFTER;
            self.check_violations();
            let work = self.pending_work();
            let earlier_runs = std::mem::replace(&mut runs, self.client.outside.lock().runs);
            if work > 0 || runs > earlier_runs || self.has_parked_key() {
                last_work = self.now();
            }
            // Each failure interrupts the key's other work, so much of that may finish only after the last one.
            let failures = self.client.outside.lock().transient_failures;
            let current = (work, failures, self.client.outside.lock().finished.len());
            if current != progress {
                progress = current;
                last_progress = self.now();
            }
            if self.now() >= last_progress + secs(10) && self.follow_advice().await {
                last_progress = self.now();
                last_work = self.now();
            }
            if self.now() >= last_progress + MAX_SILENCE {
                self.fail(&format!(
                    "accepted work does not drain; {work} are left: {:?}",
                    self.problems(Kind::MessagesStuck)
                ));
            }
        }
    }

    /// False if no problem is reported that an operator has yet to remove.
    async fn follow_advice(&mut self) -> bool {
        if self.has_parked_key() {
            self.log.push(format!("{:>7} ms retry all keys", self.now().as_millis()));
            return operate(&self.program, "retry-all", "").await.is_ok();
        }
        let has_failures = self.problems(Kind::MessagesStuck).iter().any(|problem| problem.contains("deploy a fix"));
        if self.program.max_state_bytes < u64::MAX && !self.problems(Kind::StorageLow).is_empty() {
            self.program.max_state_bytes = u64::MAX;
        } else if has_failures && !self.client.outside.lock().is_fixed {
            self.client.outside.lock().is_fixed = true;
        } else {
            return false;
        }
        self.apply(&Step::Update).await;
        true
    }
}
