//! Turns a script and its options into a batch job.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::{
    KILL_WAIT, SbatchArgs, hosts,
    options::{self, Options, Support},
};
use crate::{
    commands::batch::{
        directives::{self, Directives},
        flags::shell_words,
        script,
        slurm::{self, Session, dates},
        slurm_commands::PARTITION,
        submission::Submission,
    },
    model::JobSpec,
};

const SANDBOX_FILES: [(&str, &str); 5] = [
    ("job.sh", include_str!("job.sh")),
    ("redirect.sh", include_str!("redirect.sh")),
    ("srun.sh", super::srun::SCRIPT),
    ("commands.sh", include_str!("commands.sh")),
    ("copy_output.sh", include_str!("copy_output.sh")),
];

/// Commands that a job does not have, each with what replaces it.
const MISSING_COMMANDS: [(&str, &str); 3] = [("salloc", "sbatch"), ("sstat seff", "sacct"), ("sbcast sgather", "cp")];
const SCONTROL_ACTIONS: [&str; 5] = ["show", "hold", "uhold", "release", "requeue"];

pub(crate) struct SlurmJob {
    /// Its memory is 0 if that depends on the agents.
    pub(crate) submission: Submission,
    pub(super) options: Options,
    /// The options that have had no effect so far, or only in part. Some depend on the cluster.
    pub(super) unapplied: Vec<&'static str>,
    pub(super) directory: PathBuf,
    /// What to do if the agents lack the directory. Only the submitter may see it.
    pub(super) advice: String,
}

/// Who can read a text.
#[derive(Clone, Copy, PartialEq)]
enum Readers {
    Submitter,
    /// Everybody who may read the job's definition. They must not see the script, or the values of exported variables.
    Viewers,
}

impl SlurmJob {
    /// `pbs` has the options of the script's `#PBS` lines.
    pub(super) fn new(args: &SbatchArgs, script: &[u8], pbs: &Options) -> Result<SlurmJob, String> {
        let text = script::text_of(script);
        if !text.starts_with("#!") {
            return Err("the script must start with #! and its interpreter, as in #!/bin/bash".to_owned());
        }
        check_commands(&text)?;
        let directives = Directives::parse(&text)?;
        let mut options = merge(&directives, &with_defaults(&args.options, pbs))?;
        for name in ["nodelist", "exclude"] {
            options.0.entry(name).and_modify(|hosts| *hosts = slurm::agent_names(hosts));
        }
        let (name, arguments) = match args.script.split_first() {
            Some((path, arguments)) => (path.rsplit('/').next().unwrap_or(path), arguments),
            None => (if options.has("wrap") { "wrap" } else { "sbatch" }, &[][..]),
        };
        let mut submission = Submission::new(JobSpec {
            name: name[..name.floor_char_boundary(100)].to_owned(),
            command: format!("exec bash job.sh {}", shell_words(arguments)),
            mem: 0.0,
            role: args.role.clone(),
            user: args.user.clone(),
            slurm_variables: true,
            grace_period: Some(KILL_WAIT),
            ..JobSpec::default()
        });
        submission.warnings.extend(directives.late_warning());
        let directory =
            std::path::absolute(options.get("chdir").unwrap_or(".")).map_err(|error| format!("--chdir: {error}"))?;
        let advice_in_job = advice(args, &options, &text, &directory, Readers::Viewers);
        let advice = advice(args, &options, &text, &directory, Readers::Submitter);
        let mut job = SlurmJob { submission, options, unapplied: Vec::new(), directory, advice };
        for (name, is_set) in [("MESOS_SBATCH_SHARED_DIR", args.shared_dir), ("MESOS_SBATCH_PBS", text.contains("\n#PBS"))] {
            if is_set {
                job.submission.spec.env.insert(name.to_owned(), "true".to_owned());
            }
        }
        job.apply_options()?;
        job.apply_sizes()?;
        job.add_settings(args.script.first(), advice_in_job)
            .map_err(|error| format!("cannot run in {}: {error}", job.directory.display()))?;
        job.add_files(script::converted(script).as_ref().map_or(script, String::as_bytes))?;
        Ok(job)
    }

    fn apply_options(&mut self) -> Result<(), String> {
        let spec = &mut self.submission.spec;
        for known in options::all() {
            let Some(value) = self.options.get(known.name) else { continue };
            if !apply(spec, &known, value).map_err(|why| format!("--{}: {why}", known.name))? {
                self.unapplied.push(known.name);
            }
        }
        spec.at_most_once = self.options.has("no-requeue") && !self.options.has("requeue");
        // Slurm counts in minutes. It has no times with a unit, so those stay exact.
        if self.options.get("time").is_some_and(|time| !time.contains(char::is_alphabetic)) {
            spec.time_limit = spec.time_limit.map(|seconds| (seconds / 60.0).ceil() * 60.0);
        }
        if spec.time_limit.is_none() && spec.signal.take().is_some() {
            self.unapplied.push("signal (there is no --time)");
        }
        Ok(())
    }

    fn apply_sizes(&mut self) -> Result<(), String> {
        let options = &self.options;
        let spec = &mut self.submission.spec;
        let per_node = options.count("ntasks-per-node")?;
        let given_tasks = options.count("ntasks")?.or(per_node);
        let tasks = given_tasks.unwrap_or(1);
        if options.get("nodes").is_some_and(|nodes| nodes.split('-').next() != Some("1"))
            || per_node.unwrap_or(tasks) < tasks
        {
            return Err("a job runs on one host; use --nodes=1 with all tasks on that node, or else `mesos mpi` or \
                        `mesos batch submit --gang`"
                .to_owned());
        }
        if options.has("gpus-per-task") && !options.has("gres") {
            spec.gpus = spec.gpus.saturating_mul(tasks);
        }
        let for_tasks = tasks * options.count("cpus-per-task")?.unwrap_or(1);
        let for_gpus = spec.gpus.saturating_mul(options.count("cpus-per-gpu")?.unwrap_or(0));
        let cpus = for_tasks.max(for_gpus).max(options.count("mincpus")?.unwrap_or(0));
        spec.cpus = cpus.into();

        let mut variables = vec![("TASKS_PER_NODE", tasks), ("JOB_CPUS_PER_NODE", cpus)];
        if given_tasks.is_some() {
            variables.extend([("NTASKS", tasks), ("NPROCS", tasks)]);
        }
        if spec.gpus > 0 {
            variables.push(("GPUS_ON_NODE", spec.gpus));
        }
        for (name, variable, factor) in
            [("mem", "MEM_PER_NODE", 1), ("mem-per-cpu", "MEM_PER_CPU", cpus), ("mem-per-gpu", "MEM_PER_GPU", spec.gpus)]
        {
            let Some(value) = options.get(name) else { continue };
            let size = directives::megabytes(value).map_err(|why| format!("--{name}: {why}"))?;
            if spec.mem > 0.0 {
                return Err("--mem, --mem-per-cpu and --mem-per-gpu exclude each other; keep one".to_owned());
            }
            spec.mem = size * f64::from(factor);
            if size > 0.0 {
                variables.push((variable, size as u32));
            }
        }
        spec.env.extend(variables.into_iter().map(|(name, value)| (format!("SLURM_{name}"), value.to_string())));
        Ok(())
    }

    /// `job.sh` reads the variables that start with `MESOS_SBATCH_`.
    fn add_settings(&mut self, script: Option<&String>, advice: String) -> io::Result<()> {
        let variables = &mut self.submission.spec.env;
        variables.insert("SLURM_JOB_PARTITION".to_owned(), PARTITION.to_owned());
        for (&name, value) in &self.options.0 {
            let prefix = match name {
                "output" | "error" | "input" | "open-mode" | "signal" | "cpus-per-task" | "comment" => "MESOS_SBATCH",
                "ntasks-per-node" | "cpus-per-gpu" | "gpus" | "gpus-per-node" | "gpus-per-task" => "SLURM",
                "account" | "partition" | "qos" | "dependency" => "SLURM_JOB",
                _ => continue,
            };
            variables.insert(format!("{prefix}_{}", name.to_uppercase().replace('-', "_")), value.clone());
        }
        let exports_all =
            self.options.get("export").is_none_or(|list| list.split(',').any(|word| word.eq_ignore_ascii_case("ALL")));
        let status = std::fs::read_to_string("/proc/self/status")?;
        let umask = status.lines().find_map(|line| line.strip_prefix("Umask:")).unwrap_or("022");
        for (name, value) in [
            ("DIRECTORY", self.directory.display().to_string()),
            ("IDENTITY", hosts::identity(&self.directory)?),
            ("ADVICE", advice),
            ("SUBMIT_DIR", std::env::current_dir()?.display().to_string()),
            ("SCRIPT", script.map(std::path::absolute).transpose()?.unwrap_or_default().display().to_string()),
            ("UMASK", umask.trim().to_owned()),
            ("LOGIN", (!exports_all || self.options.has("get-user-env")).to_string()),
        ] {
            variables.insert(format!("MESOS_SBATCH_{name}"), value);
        }
        variables.insert("SLURM_SUBMIT_HOST".to_owned(), hosts::kernel_value("hostname"));
        Ok(())
    }

    /// The environment is a file, because `sh -c` would drop the exported functions.
    fn add_files(&mut self, script: &[u8]) -> Result<(), String> {
        let export = self.options.get("export").unwrap_or("ALL");
        let exported = slurm::exported(export, Session::Kept);
        let mut environment = String::new();
        // Viewers see the file's checksum, with which they could check guesses of a few values. Jobs that name no variable
        // still share one upload.
        if !["ALL", "NONE"].iter().any(|word| export.eq_ignore_ascii_case(word)) {
            let salt = salt().map_err(|error| format!("cannot read /dev/urandom: {error}"))?;
            environment += &format!("MESOS_SBATCH_SALT={salt:x}\0");
        }
        let mut exported = exported.map_err(|why| format!("--export: {why}"))?;
        if let Ok(state) = std::env::var("MESOS_SBATCH_STATE") {
            forget_directory(&mut exported, &state);
        }
        for (name, value) in exported {
            environment += &format!("{name}={value}\0");
        }
        let mut files = vec![("slurm_script", script, 0o700), ("environment", environment.as_bytes(), 0o600)];
        files.extend(SANDBOX_FILES.map(|(name, text)| (name, text.as_bytes(), 0o755)));
        for (name, contents, mode) in files {
            self.submission
                .upload_bytes(name, contents, mode)
                .map_err(|error| format!("cannot write to TMPDIR: {error}"))?;
        }
        Ok(())
    }
}

/// The files of a job that submits another end with that job.
fn forget_directory(variables: &mut BTreeMap<String, String>, directory: &str) {
    if let Some(path) = variables.get_mut("PATH") {
        *path = Vec::from_iter(path.split(':').filter(|entry| !entry.starts_with(directory))).join(":");
    }
    variables.retain(|_, value| !value.starts_with(directory));
}

fn salt() -> io::Result<u128> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes))
}

fn is_memory(name: &str) -> bool {
    name == "mem" || name.starts_with("mem-per-")
}

fn with_defaults(given: &Options, defaults: &Options) -> Options {
    let mut options = defaults.clone();
    if given.0.keys().any(|name| is_memory(name)) {
        options.0.remove("mem");
    }
    options.0.extend(given.0.clone());
    options
}

/// The command line overrides the script.
fn merge(directives: &Directives, given: &Options) -> Result<Options, String> {
    let mut options = given.clone();
    for (name, directive) in &directives.options {
        let Some(known) = options::find(name) else {
            return Err(format!(
                "line {}: the option {name:.40?} is unknown or ambiguous; correct or remove it",
                directive.line
            ));
        };
        let is_overridden =
            |is_of_kind: fn(&str) -> bool| is_of_kind(known.name) && given.0.keys().any(|name| is_of_kind(name));
        if !is_overridden(is_memory) && !is_overridden(|name| name.ends_with("requeue")) {
            options.0.entry(known.key()).or_insert_with(|| directive.value.clone());
        }
    }
    Ok(options)
}

/// Returns false if the option, or a part of it, does not apply.
fn apply(spec: &mut JobSpec, option: &options::Known, value: &str) -> Result<bool, String> {
    match (option.name, option.support) {
        ("begin", _) => {
            let time =
                dates::parse(value, &jiff::ZonedDateTime::now(), dates::Tense::Future).map_err(|error| error.to_string())?;
            spec.not_before = (value != "now").then_some(time.max(0.0));
        }
        ("partition", _) if value == PARTITION => {}
        ("kill-on-invalid-dep", _) if value == "yes" => {}
        ("partition" | "constraint" | "exclusive" | "mail-type" | "mail-user", _) | (_, Support::Ignored) => {
            return Ok(false);
        }
        (_, Support::Refused(advice)) => return Err(format!("it is not supported; {advice}")),
        ("dependency", _) => slurm::add_dependencies(spec, value)?,
        ("signal", _) => spec.signal = Some(slurm::parse_signal(value)?),
        ("open-mode", _) if !["append", "truncate"].contains(&value) => return Err("expected append or truncate".to_owned()),
        (
            "array" | "exclude" | "gpus" | "gpus-per-node" | "gpus-per-task" | "gres" | "hold" | "job-name" | "nice"
            | "nodelist" | "time" | "tmp",
            _,
        ) => return directives::apply_one(spec, option.name, value),
        _ => {}
    }
    Ok(true)
}

/// A shell would go on after "command not found", and the job might succeed with a wrong result.
fn check_commands(script: &str) -> Result<(), String> {
    for (number, words) in script::commands(script) {
        let Some((&program, arguments)) = words.split_first() else { continue };
        let may_be_action = |word: &&str| SCONTROL_ACTIONS.contains(word) || word.contains(['$', '"', '\'']);
        if program == "scontrol" && !arguments.iter().any(may_be_action) {
            return Err(format!("line {number}: scontrol can only show, hold, release and requeue; remove it"));
        }
        if let Some((_, advice)) = MISSING_COMMANDS.iter().find(|(names, _)| names.split(' ').any(|name| name == program)) {
            return Err(format!("line {number}: a job has no {program}; remove it, or use {advice}"));
        }
        if program == "srun"
            && let Some(option) = super::srun::missing_option(arguments)
        {
            return Err(format!("line {number}: srun has no {option:.40}; remove it"));
        }
    }
    Ok(())
}

/// The command that copies the directory's files both ways.
fn advice(args: &SbatchArgs, options: &Options, text: &str, directory: &Path, readers: Readers) -> String {
    const MAX_LISTED: usize = 8;
    let script = args.script.first().map(Path::new);
    let mut export: Vec<&str> = options.get("export").unwrap_or("ALL").split(',').collect();
    if readers == Readers::Viewers {
        for word in &mut export {
            if let Some((name, _value)) = word.split_once('=') {
                *word = name;
            }
        }
    }
    let export = export.join(",");
    let mut words =
        Vec::from(["mesos", "batch", "submit", "--wait", "--collect", "*", "--export", &export].map(str::to_owned));
    for name in ["array", "cpus-per-task", "mem", "time"] {
        words.extend(args.options.get(name).into_iter().flat_map(|value| [format!("--{name}"), value.to_owned()]));
    }
    let is_input = |name: &String| {
        script.is_none_or(|script| !script.ends_with(name)) && (!name.starts_with('.') || text.contains(name.as_str()))
    };
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let inputs = Vec::from_iter(names.filter(is_input).take(MAX_LISTED + 1));
    let mut note = String::new();
    if inputs.len() > MAX_LISTED {
        note += ", with an --upload PATH for each input";
    } else {
        let here = std::env::current_dir().unwrap_or_default();
        let base = directory.strip_prefix(here).unwrap_or(directory);
        words.extend(inputs.iter().flat_map(|name| ["--upload".to_owned(), base.join(name).display().to_string()]));
    }
    if script::calls(text, "srun") || script::calls(text, "module") {
        note += "; first remove srun and module from the script";
    }
    words.push("--".to_owned());
    match (script, options.get("wrap")) {
        (Some(_), _) => words.extend(args.script.iter().cloned()),
        (None, Some(command)) if readers == Readers::Submitter => words.push(command.to_owned()),
        (None, Some(_)) => words.push("COMMAND".to_owned()),
        (None, None) => words.push("SCRIPT".to_owned()),
    }
    format!("submit from a shared directory, or have the files copied by `{}`{note}", shell_words(&words))
}
