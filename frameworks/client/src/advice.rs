//! How to start a framework that a command has not found.

/// The command that runs the framework `name`, which need not be built in.
pub fn start_command(name: &str) -> String {
    match name {
        "events" => "mesos events api".to_owned(),
        "marathon" | "chronos" => format!("mesos {name}"),
        _ => format!("mesos start {name}"),
    }
}

/// Whether `mesos local --with` can run the framework. The bridge to Kubernetes needs a control plane.
pub fn runs_locally(name: &str) -> bool {
    ["marathon", "chronos", "batch", "services", "singularity", "aurora", "myriad"].contains(&name)
}
