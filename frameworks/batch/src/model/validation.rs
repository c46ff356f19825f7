//! The rules for a job's definition.

use std::collections::BTreeSet;

use mesos_driver::{access::SecretName, json::Error};
use mesos_framework::notify;
use mesos_protocol::{labels::group, messages::task_nodes::NAME_VARIABLE, uploads};

use super::{INDEX_RANGE, JobSpec, MAX_GANG, MAX_INPUT_BYTES, MAX_TASKS, MIN_MEM, TasksOfJob};

const MAX_COMMAND_BYTES: usize = 64 << 10;
const MAX_FILES: usize = 100;
const MAX_DEPENDENCIES: usize = 1000;
const MAX_PATTERNS: usize = 100;
pub(crate) const MAX_RECIPIENTS: usize = 10;
const MAX_RETRIES: u8 = 100;
/// What the agent and the executor put into a sandbox.
const RESERVED_FILES: [&str; 5] = [".", "..", "stdout", "stderr", ".batch"];
const JOB_VARIABLES: [&str; 4] = ["MESOS_JOB_ID", "MESOS_ARRAY_INDEX", "MESOS_ARRAY_LINE", "MESOS_TASK_ATTEMPT"];
const GANG_VARIABLES: [&str; 6] = ["RANK", "WORLD_SIZE", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT"];

fn require(holds: bool, path: &str, message: &str) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::at(path, message)) }
}

fn is_one_line(text: &str, max_bytes: usize) -> bool {
    text.len() <= max_bytes && !text.contains(char::is_control)
}

impl JobSpec {
    /// Checks everything that does not depend on the caller or on other jobs.
    pub fn validate(&self) -> Result<(), Error> {
        require(!self.command.trim().is_empty(), "/command", "expected a shell command")?;
        let fits = self.command.len() <= MAX_COMMAND_BYTES && !self.command.contains('\0');
        require(fits, "/command", "expected at most 64 KiB without NUL; upload a longer script as a file")?;
        require(is_one_line(&self.name, 100), "/name", "expected one line of at most 100 bytes")?;
        for (path, text) in [("/token", &self.token), ("/user", &self.user), ("/image", &self.image)] {
            let is_valid = text.as_ref().is_none_or(|text| !text.is_empty() && is_one_line(text, 255));
            require(is_valid, path, "expected one line of 1 to 255 bytes")?;
        }
        require(self.fetch.iter().all(|uri| !uri.is_empty() && is_one_line(uri, 4096)), "/fetch", "expected URIs or paths")?;
        require((0.01..=1e6).contains(&self.cpus), "/cpus", "expected a number from 0.01 to 1,000,000")?;
        require((MIN_MEM..=1e9).contains(&self.mem), "/mem", "expected MiB, from 32 to 1,000,000,000")?;
        require((0.0..=1e12).contains(&self.disk), "/disk", "expected MiB, from 0 to 1,000,000,000,000")?;
        require(self.retries <= MAX_RETRIES, "/retries", "expected at most 100")?;
        let is_valid = self.time_limit.is_none_or(|seconds| (0.001..=1e9).contains(&seconds));
        require(is_valid, "/time_limit", "expected seconds, from 0.001 to 1,000,000,000")?;
        if let Some(name) = &self.group {
            group::check_name(name).map_err(|why| Error::at("/group", why))?;
        }
        if let Some(mail) = &self.mail {
            let is_address = |text: &String| text.len() <= 254 && notify::recipients(text) == [text.as_str()];
            let is_valid = (1..=MAX_RECIPIENTS).contains(&mail.to.len()) && mail.to.iter().all(is_address);
            require(is_valid, "/mail/to", "expected 1 to 10 addresses")?;
        }
        self.validate_dependencies()?;
        self.validate_control()?;
        self.validate_directory()?;
        self.validate_shape()?;
        self.validate_input()?;
        self.validate_variables()
    }

    fn validate_dependencies(&self) -> Result<(), Error> {
        require(self.input_from.len() <= MAX_DEPENDENCIES, "/input_from", "expected at most 1,000 jobs")?;
        let mut named = BTreeSet::new();
        for (path, jobs) in [
            ("/after", &self.after),
            ("/after_any", &self.after_any),
            ("/after_failure", &self.after_failure),
            ("/after_each", &self.after_each),
        ] {
            require(named.len() + jobs.len() <= MAX_DEPENDENCIES, path, "expected at most 1,000 jobs")?;
            require(!jobs.iter().any(|job| named.contains(job)), path, "another dependency names the same job; keep one")?;
            named.extend(jobs.iter().copied());
        }
        let tasks: usize = self.after_tasks.iter().map(|tasks| tasks.indexes.len() as usize).sum();
        require(tasks <= MAX_DEPENDENCIES, "/after_tasks", "expected at most 1,000 tasks")?;
        for TasksOfJob { job, .. } in &self.after_tasks {
            let is_narrowed = named.contains(job) && !self.after_each.contains(job) && !self.input_from.contains(job);
            require(
                is_narrowed,
                "/after_tasks",
                "expected a job of after, after_any or after_failure, and not of input_from",
            )?;
        }
        require(self.after_each.len() <= 10, "/after_each", "expected at most 10 jobs")
    }

    fn validate_control(&self) -> Result<(), Error> {
        let in_array = self.array.as_ref().and_then(|array| array.limit);
        require(in_array.is_none() || self.max_running.is_none(), "/max_running", "the array has a %N too; keep one")?;
        require(self.max_failures != Some(0), "/max_failures", "expected at least 1")?;
        for (path, is_set) in [
            ("/max_running", self.max_running.is_some()),
            ("/max_failures", self.max_failures.is_some()),
            ("/after_each", !self.after_each.is_empty()),
        ] {
            require(!is_set || self.gang.is_none(), path, "the members of a gang start and fail together; use an array")?;
        }
        let is_valid = self.not_before.is_none_or(|seconds| (0.0..=1e11).contains(&seconds));
        require(is_valid, "/not_before", "expected seconds since the Unix epoch")?;
        let may_repeat = self.gang.is_some() || self.revocable || self.retries > 0;
        require(!(self.at_most_once && may_repeat), "/at_most_once", "it excludes gang, revocable and retries")?;
        let is_valid = self.grace_period.is_none_or(|seconds| (0.0..=3600.0).contains(&seconds));
        require(is_valid, "/grace_period", "expected seconds, from 0 to 3,600")?;
        let Some(signal) = &self.signal else { return Ok(()) };
        require(signal.number().is_some(), "/signal", "expected a signal such as USR1")?;
        let fits = self.time_limit.is_some_and(|limit| (0.0..limit).contains(&signal.before));
        require(fits, "/signal", &format!("it comes {} s before the time limit, so set a longer limit", signal.before))
    }

    fn validate_directory(&self) -> Result<(), Error> {
        if let Some(path) = &self.wdir {
            require(path.starts_with('/') && is_one_line(path, 4096), "/wdir", "expected an absolute path")?;
            let conflict = "tasks that collect files, or get them index by index, run in directories of their own; \
                            on a shared file system, read the files in place";
            require(!self.has_task_directories(), "/wdir", conflict)?;
        }
        require(self.collect.len() <= MAX_PATTERNS, "/collect", "expected at most 100 patterns")?;
        for pattern in &self.collect {
            let is_inside = !pattern.starts_with('/') && !pattern.split('/').any(|part| part == "..");
            let is_valid = is_inside && !pattern.is_empty() && is_one_line(pattern, 1024);
            require(is_valid, "/collect", "expected a pattern below the task's directory, such as out/*.csv")?;
            let has_alternatives = pattern.split_once('{').is_some_and(|(_, rest)| rest.contains(','));
            require(!has_alternatives, "/collect", "patterns have no {A,B}; give one pattern for each alternative")?;
            glob::Pattern::new(pattern).map_err(|error| Error::at("/collect", error))?;
        }
        Ok(())
    }

    fn validate_shape(&self) -> Result<(), Error> {
        let lines = self.input.lines;
        require(lines <= MAX_TASKS, "/input/lines", "a job has at most 1,000,000 tasks; split it into several jobs")?;
        require(self.array.is_none() || (lines == 0 && self.gang.is_none()), "/array", "an array has no lines and no gang")?;
        if self.is_of_sbatch() && self.array.is_some() {
            let advice = "an index is part of $SLURM_JOB_ID, so it must be below 10,000,000; add an offset in the script";
            require(self.index_at(self.total() - 1) < INDEX_RANGE, "/array", advice)?;
        }
        if let Some(size) = self.gang {
            require((1..=MAX_GANG).contains(&size), "/gang", "expected 1 to 1,024 members")?;
            let conflict = "members with GPUs share one container on each agent, so they cannot borrow; remove revocable";
            require(!self.revocable || self.gpus == 0, "/revocable", conflict)?;
            return require(lines == 0 || lines == size, "/input/lines", "a gang needs one line for each member, or none");
        }
        for constraint in &self.constraints {
            let has_value = serde_json::json!(constraint).get(2).is_some_and(|value| value != "");
            let spreads = ["UNIQUE", "MAX_PER", "GROUP_BY"].contains(&constraint.operator()) || !has_value;
            require(!spreads, "/constraints", "only a gang can be spread or grouped; use IS, LIKE or UNLIKE")?;
        }
        Ok(())
    }

    fn validate_input(&self) -> Result<(), Error> {
        let input = &self.input;
        let limit = "the lines and files of a job have at most 48 MiB; split the job, or fetch large files";
        require(input.size() <= MAX_INPUT_BYTES, "/input", limit)?;
        let is_possible = input.line_bytes >= input.lines.into() && (input.lines > 0 || input.line_bytes == 0);
        require(is_possible, "/input/line_bytes", "expected the size of the lines with their line ends")?;
        require(input.files.len() <= MAX_FILES, "/input/files", "expected at most 100 files; upload an archive")?;
        let mut names = BTreeSet::from(RESERVED_FILES);
        for (number, file) in input.files.iter().enumerate() {
            let path = format!("/input/files({number})/name");
            let is_plain = !file.name.is_empty() && is_one_line(&file.name, 255) && !file.name.contains('/');
            require(is_plain, &path, "expected a file name without a directory")?;
            require(names.insert(&file.name), &path, "the sandbox or another upload has this name; rename the file")?;
        }
        require(self.uploads.len() <= MAX_FILES, "/uploads", "expected at most 100 paths; upload their directory")?;
        for upload in &self.uploads {
            let path = format!("/uploads/{:.100}", upload.name);
            require(names.insert(&upload.name), &path, "the sandbox or another upload has this name; rename the file")?;
        }
        uploads::check_names(&self.uploads).map_err(|why| Error::at("/uploads", why))
    }

    fn validate_variables(&self) -> Result<(), Error> {
        for (member, variables) in [("env", &self.env), ("secrets", &self.secrets)] {
            for (name, value) in variables {
                let (name, path) = (name.as_str(), format!("/{member}/{name:.100}"));
                let is_valid = !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
                require(is_valid, &path, "expected a name without = and NUL, and a value without NUL")?;
                let is_taken = JOB_VARIABLES.contains(&name)
                    || (self.gang.is_some() && GANG_VARIABLES.contains(&name))
                    || (self.group.is_some() && name == NAME_VARIABLE);
                require(!is_taken, &path, "each task gets this variable from the scheduler; choose another name")?;
            }
        }
        for (name, secret) in &self.secrets {
            let path = format!("/secrets/{name:.100}");
            require(!self.env.contains_key(name), &path, "the variable is also in env; remove one of them")?;
            secret.parse::<SecretName>().map_err(|error| Error::at(path, error))?;
        }
        Ok(())
    }
}
