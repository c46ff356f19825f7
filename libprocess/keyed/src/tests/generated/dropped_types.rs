//! The life of a third type, which the program adds and drops, and whose data an operator then deletes.

use std::path::PathBuf;

use super::*;
use crate::{
    DeleteTypeError,
    tests::{erasure::files_with, program::addresses},
};

/// The keeper of an instance checks its directory this often.
const KEEPER_INTERVAL: Duration = secs(15);

fn text_of(type_name: &str) -> String {
    format!("the text of {type_name}.")
}

/// The program no longer starts it, and nobody has deleted its data.
#[derive(Clone, Debug)]
pub(super) struct DroppedType {
    name: String,
    /// A volume has been lost since. The replicas of a removed type are not rebuilt.
    may_be_lost: bool,
}

impl DroppedType {
    pub(super) fn explains(&self, backup_error: &str) -> bool {
        self.may_be_lost && backup_error.contains(&self.name) && backup_error.contains("delete-type")
    }

    pub(super) fn is_in(&self, backup: &[(PathBuf, Vec<u8>)]) -> bool {
        backup.iter().any(|(path, _)| path.starts_with(&self.name))
    }
}

impl Story {
    pub(super) fn before_losing_volumes(&mut self) {
        for dropped in &mut self.dropped_types {
            dropped.may_be_lost = true;
        }
    }

    /// The update stops at the first instance, which is rolled back.
    pub(super) async fn rename_without_stored_as(&self) {
        self.program.stop(0).await;
        self.client.outside.lock().lacks_stored_as = true;
        let started = self.program.start(0).await;
        self.client.outside.lock().lacks_stored_as = false;
        if started.is_ok() {
            self.fail("a renamed type starts empty; it lacks stored_as");
        }
        self.program.start(0).await.unwrap();
        self.program.ready().await;
    }

    pub(super) async fn drop_type(&mut self) {
        let name = format!("draft-{}", self.log.len());
        self.client.outside.lock().third_type = Some(name.clone());
        for instance in self.instances() {
            self.program.stop(instance).await;
            self.program.start(instance).await.unwrap();
        }
        self.program.ready().await;
        let keys = Keys::connect(self.program.sim.test_node(), &name, addresses()).await.unwrap();
        if let Err(cause) = keys.call("ann", "note", |reply| actor::Message::Note(text_of(&name), reply), secs(30)).await {
            self.fail(&format!("a new type does not answer; {cause}"));
        }
        self.client.outside.lock().third_type = None;
        self.client.outside.lock().earlier_third_types.push(name.clone());
        self.update().await;
        self.dropped_types.push(DroppedType { name, may_be_lost: false });
    }

    pub(super) async fn delete_types(&mut self, mut crash: Option<(u32, Duration)>) {
        for DroppedType { name, may_be_lost } in std::mem::take(&mut self.dropped_types) {
            if !may_be_lost && self.file_of(&name).await.is_none() {
                self.fail(&format!("a dropped type has lost its data without a request; {name}"));
            }
            self.delete_type(&name, crash.take()).await;
        }
    }

    async fn delete_type(&self, name: &str, crash: Option<(u32, Duration)>) {
        let program = &self.program;
        let crash = crash.filter(|_| program.count.get() > 1);
        let fault = async {
            if let Some((instance, delay)) = crash {
                let instance = 1 + instance % (program.count.get() - 1);
                program.wait(delay).await;
                program.crash(instance);
                program.start(instance).await.unwrap();
                program.ready().await;
            }
        };
        let site = program.site(0);
        let (mut result, ()) = futures_util::future::join(site.delete_type(name), fault).await;
        // The errors advise that. The first request may have reached all instances.
        if result.is_err() && crash.is_some() {
            result = match site.delete_type(name).await {
                Err(DeleteTypeError::NotFound(_)) => Ok(()),
                result => result,
            };
        }
        if let Err(cause) = result {
            self.fail(&format!("a dropped type cannot be deleted; {cause}"));
        }
        program.wait(KEEPER_INTERVAL + secs(1)).await;
        if let Some(file) = self.file_of(name).await {
            self.fail(&format!("a file has a deleted type's data; {file}"));
        }
    }

    async fn file_of(&self, type_name: &str) -> Option<String> {
        for instance in self.instances() {
            if let Some(file) = files_with(&self.program, instance, &text_of(type_name)).await.pop() {
                return Some(format!("{} of instance {instance}", file.display()));
            }
        }
        None
    }
}
