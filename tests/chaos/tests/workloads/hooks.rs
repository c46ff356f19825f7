//! What a backup and a restore do to the volumes of a service that has hooks for them.

use serde_json::Value;

use super::{Story, real::files::INITIAL_RECORD, steps::Service};

impl Story {
    /// The simulator's shell cannot run them.
    pub(super) fn has_backup_hooks(&self) -> bool {
        self.model.shape.db_has_backup_hooks && self.world.real().is_some()
    }

    /// A backup has the data of any one instance. A restore gives that to instance 0, and the others start anew.
    pub(super) fn on_hook_result(&mut self, action: &str, result: &Value) {
        let is_possible = action == "backup" || self.model.data.backup.is_some();
        if result["failure"].is_null() != is_possible {
            self.fail(format!("the {action} should have had another result: {result}"));
        }
        let count = self.model.wanted(Service::Db);
        let data = &mut self.model.data;
        if action == "backup" {
            let source = self.world.real().expect("only real processes have hooks").backed_up_instance();
            data.backup = Some([(0, data.volumes[&data.db[&source]].records.clone())].into());
        } else if let Some(backup) = &data.backup {
            for (index, id) in data.db.range(..count) {
                let records = backup.get(index).cloned().unwrap_or_else(|| vec![INITIAL_RECORD.to_owned()]);
                data.volumes.get_mut(id).unwrap().records = records;
            }
        }
    }
}
