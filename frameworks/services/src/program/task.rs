//! What a program adds to a task and its scripts.

use mesos_download::programs::REQUEST_VARIABLE;

use super::Program;

impl Program {
    fn directory(&self) -> Option<&str> {
        if !self.path.is_empty() {
            Some(&self.path)
        } else if !self.url.is_empty() {
            Some(".")
        } else {
            None
        }
    }

    /// For an installed program, the agent sets `SERVICE_PROGRAM` and `SERVICE_SOURCE`.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let all = [
            ("SERVICE_PROGRAM", self.directory().map(str::to_owned)),
            ("SERVICE_SOURCE", self.explicit_source().map(str::to_owned)),
            (REQUEST_VARIABLE, self.installs().then(|| serde_json::json!(self.request()).to_string())),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))
    }

    /// The part of every script that puts the program on `PATH`.
    pub(crate) fn prologue(&self) -> String {
        const EXTEND_PATH: &str = "export PATH=\"$SERVICE_PROGRAM/bin:$PATH\"\n";
        match self.directory() {
            Some(path) if path.starts_with('/') => EXTEND_PATH.to_owned(),
            Some(_) => format!("SERVICE_PROGRAM=$PWD/$SERVICE_PROGRAM\n{EXTEND_PATH}"),
            // The agent has extended PATH too, but the service's `env` may have replaced it.
            None if self.installs() => {
                format!(
                    "export SERVICE_SOURCE=\"${{SERVICE_SOURCE:-host}}\"\n[ \"$SERVICE_SOURCE\" = host ] || {EXTEND_PATH}"
                )
            }
            None => String::new(),
        }
    }

    /// A script that ends the task if something is missing. The names need no quoting.
    pub(crate) fn checks(&self) -> String {
        let require = |test: &str, message: &str| format!("{test} || {{ echo '{message}' >&2; exit 127; }}\n");
        let mut script = String::new();
        // An agent of release 0.3.0 ignores the request.
        if self.installs() {
            let has_any = |entry: &String| format!("{{ {}; }}", Vec::from_iter(entry.split('|').map(has)).join(" || "));
            let tests = Vec::from_iter(self.provides.iter().flatten().map(has_any));
            let has_own = if tests.is_empty() { "false".to_owned() } else { tests.join(" && ") };
            script += &require(
                &format!("[ \"$SERVICE_SOURCE\" = installed ] || {{ {has_own}; }}"),
                "the agent has not installed the program; upgrade the agent, or set the option path, url or image",
            );
        }
        for name in &self.needs {
            let advice = "install it on the agents, or set the option path, url or image";
            script += &require(&has(name), &format!("{name} is not on PATH; {advice}"));
        }
        script
    }
}

fn has(name: &str) -> String {
    if name.starts_with('/') { format!("[ -e {name} ]") } else { format!("command -v {name} > /dev/null") }
}
