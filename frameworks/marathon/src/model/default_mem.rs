//! Tells a `mem` that a user has written from the default, which is no limit.
//!
//! The API completes definitions, and clients send them back. So a definition is marked only when it gets an amount that
//! equals a default, and it keeps its mark for as long as that amount stays.

use serde_json::Value;

use super::{App, Pod, pod::PodContainer};

pub(super) const OF_APP: f64 = 128.0;
/// Of a container without `resources`. One whose `resources` lack `mem` gets that of an app.
pub(super) const OF_CONTAINER: f64 = 32.0;

impl App {
    pub(crate) fn has_default_mem(&self) -> bool {
        self.mem == OF_APP && !self.has_own_mem
    }

    pub(super) fn mark_mem(&mut self, is_written: bool, current: Option<&App>) {
        self.has_own_mem = match current {
            Some(current) if current.mem == self.mem => current.has_own_mem,
            _ => is_written && self.mem == OF_APP,
        };
    }
}

impl PodContainer {
    pub(crate) fn has_default_mem(&self) -> bool {
        [OF_APP, OF_CONTAINER].contains(&self.resources.mem) && !self.has_own_mem
    }

    pub(super) fn mark_mem(&mut self, is_written: bool) {
        self.has_own_mem = is_written && [OF_APP, OF_CONTAINER].contains(&self.resources.mem);
    }
}

impl Pod {
    pub(crate) fn keep_mem_marks(&mut self, current: &Pod) {
        for container in &mut self.containers {
            let earlier = current.containers.iter().find(|earlier| earlier.name == container.name);
            if let Some(earlier) = earlier.filter(|earlier| earlier.resources.mem == container.resources.mem) {
                container.has_own_mem = earlier.has_own_mem;
            }
        }
    }
}

/// The JSON of an app or a pod without its marks, which are stored, but are no part of Marathon's API.
pub(crate) fn without_marks(mut definition: Value) -> Value {
    const MARK: &str = "hasOwnMem";
    if let Some(members) = definition.as_object_mut() {
        members.remove(MARK);
    }
    let containers = definition.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
    for members in containers.filter_map(Value::as_object_mut) {
        members.remove(MARK);
    }
    definition
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        Config,
        model::{
            Id,
            input::{read_app, read_pod, write_app},
        },
    };

    #[test]
    fn app_keeps_its_mark_until_mem_changes() {
        let id = Id::parse("web").unwrap();
        let read = |body: Value, current: Option<&App>| read_app(&id, &body, current, true, &Config::default()).unwrap();
        let (default, own) = (read(json!({ "cmd": "x" }), None), read(json!({ "cmd": "x", "mem": 128 }), None));
        assert!(default.has_default_mem() && !own.has_default_mem());
        assert_eq!(write_app(&default), write_app(&own));
        assert!(read(write_app(&default), Some(&default)).has_default_mem());

        let larger = read(json!({ "mem": 256 }), Some(&default));
        assert!(!larger.has_default_mem() && !read(json!({ "mem": 128 }), Some(&larger)).has_default_mem());
        let stored = |app: &App| serde_json::from_value::<App>(json!(app)).unwrap();
        assert!(stored(&default).has_default_mem() && !stored(&own).has_default_mem());
    }

    #[test]
    fn each_container_has_its_own_mark() {
        let read = |body: &Value| read_pod(&Id::parse("p").unwrap(), body, &Config::default()).unwrap();
        let exec = json!({ "command": { "shell": "x" } });
        let pod = read(&json!({ "containers": [
            { "name": "a", "exec": exec },
            { "name": "b", "exec": exec, "resources": { "cpus": 1 } },
            { "name": "c", "exec": exec, "resources": { "mem": 32 } },
        ] }));
        let defaults = |pod: &Pod| Vec::from_iter(pod.containers.iter().map(PodContainer::has_default_mem));
        assert_eq!(defaults(&pod), [true, true, false]);
        let mut sent_back = read(&without_marks(json!(pod)));
        sent_back.keep_mem_marks(&pod);
        assert_eq!(defaults(&sent_back), [true, true, false]);
    }
}
