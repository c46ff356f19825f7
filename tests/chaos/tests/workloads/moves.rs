//! Moves of `Db`'s instances. They go on beside the following steps.

use serde_json::json;

use super::{
    Story,
    model::Volume,
    requests::STACK,
    steps::{Service, Workload},
    world::Task,
};

impl Story {
    pub(super) async fn move_instance(&mut self, index: u32) {
        let path = format!("{STACK}/services/db/move");
        let is_accepted = self.request(Workload::Shop, "POST", &path, json!({ "index": index })).await.is_some();
        if is_accepted || self.model.workload(Workload::Shop).is_unknown {
            self.model.data.moving.insert(index);
            self.model.note_change(Workload::Shop);
            self.model.allow_update(Service::Db);
            self.model.allow_update(Service::Web);
        }
    }

    pub(super) async fn cancel_move(&mut self) {
        self.request(Workload::Shop, "DELETE", &format!("{STACK}/services/db/move"), json!({})).await;
    }

    /// An instance that starts on another volume after a move must find its records there.
    pub(super) fn follow_move(&mut self, task: &Task, index: u32) {
        let data = &mut self.model.data;
        let Some(new) = task.volume.clone().filter(|new| data.moving.contains(&index) && !data.volumes.contains_key(new))
        else {
            return;
        };
        let Some(old) = data.db.get(&index).and_then(|old| data.volumes.remove(old)) else { return };
        let is_intact = self.world.volumes().read(&new) == old.records;
        data.volumes.insert(new.clone(), Volume { host: task.host.clone(), ..old });
        data.db.insert(index, new);
        if !is_intact {
            self.fail(format!("a moved volume lacks records; its task is {}", task.id));
        }
    }

    /// Clients go on writing for as long as the program runs. A real one might stop between this look and the write.
    pub(super) fn write_during_moves(&mut self) {
        if self.model.data.moving.is_empty() || self.world.real().is_some() {
            return;
        }
        let now = self.world.now();
        let serving = self.running(Service::Db).filter(|task| task.answers(now) && !task.is_idle);
        for id in Vec::from_iter(serving.filter_map(|task| task.volume.clone())) {
            if let Some(volume) = self.model.data.volumes.get_mut(&id) {
                let record = format!("during a move at {now:?}");
                self.world.volumes().append(&id, &record);
                volume.records.push(record);
            }
        }
    }
}
