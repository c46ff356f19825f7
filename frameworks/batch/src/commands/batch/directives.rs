//! Applies the `#SBATCH` lines of a script.

use std::collections::BTreeMap;

use mesos_client::values::{parse_cpus, parse_size};
use mesos_driver::placement::Constraint;

use super::{
    sbatch::options::{self, Support},
    slurm,
};
use crate::model::JobSpec;

/// A script's options, by their long names. The last of a name counts.
#[derive(Debug, Default)]
pub(super) struct Directives {
    pub(super) options: BTreeMap<String, Directive>,
    /// The number of the first `#SBATCH` line that follows a command.
    late_line: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Directive {
    pub(super) line: usize,
    pub(super) value: String,
}

impl Directives {
    pub(super) fn parse(script: &str) -> Result<Directives, String> {
        let mut directives = Directives::default();
        let mut is_header = true;
        for (number, line) in (1..).zip(script.lines().map(str::trim)) {
            is_header &= line.is_empty() || line.starts_with('#');
            let Some(rest) = line.strip_prefix("#SBATCH") else { continue };
            if !is_header {
                directives.late_line = Some(number);
                break;
            }
            directives.add_line(number, rest).map_err(|why| format!("line {number}: {why}"))?;
        }
        Ok(directives)
    }

    fn add_line(&mut self, line: usize, text: &str) -> Result<(), String> {
        let mut words = shlex::split(text).ok_or("a quote is not closed")?.into_iter().peekable();
        while let Some(word) = words.next() {
            let (name, attached) = split_option(&word).ok_or_else(|| format!("expected an option, but got {word:.40?}"))?;
            let value = match attached {
                "" => words.next_if(|next| !next.starts_with('-')).unwrap_or_default(),
                value => value.to_owned(),
            };
            self.options.insert(name, Directive { line, value });
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.options.is_empty()
    }

    /// Skips the options whose flag `is_given` on the command line, and refuses those whose absence would change the result.
    /// Returns warnings.
    pub(super) fn apply(&self, spec: &mut JobSpec, is_given: impl Fn(&str) -> bool) -> Result<Vec<String>, String> {
        let mut ignored = Vec::new();
        // In alphabetical order, `cpus-per-task` precedes `mem-per-cpu`, which needs it.
        for (name, Directive { line, value }) in &self.options {
            let dashes = if name.chars().count() == 1 { "-" } else { "--" };
            // The caller applies the partition, since it depends on the agents.
            if name == "partition" || overriding_flags(name).iter().any(|flag| is_given(flag)) {
                continue;
            }
            let refuse = |why: &str| format!("line {line}: {dashes}{name}: {why}");
            if apply_one(spec, name, value).map_err(|why| refuse(&why))? {
                continue;
            }
            match name.as_str() {
                // Without a shared directory, there is no place for the file.
                "output" | "error" if spec.wdir.is_none() => ignored.push(format!("--{name} (use `mesos batch logs`)")),
                "comment" | "mail-type" | "mail-user" | "open-mode" | "quiet" | "ignore-pbs" => {
                    ignored.push(format!("--{name}"))
                }
                _ if options::find(name).is_some_and(|known| matches!(known.support, Support::Ignored)) => {
                    ignored.push(format!("{dashes}{name}"));
                }
                _ => return Err(refuse(&format!("it does not apply to `mesos batch submit`; {}", advice(name)))),
            }
        }
        let mut warnings = Vec::new();
        if !ignored.is_empty() {
            warnings.push(format!("these #SBATCH options have no effect: {}", ignored.join(", ")));
        }
        warnings.extend(self.late_warning());
        Ok(warnings)
    }

    pub(super) fn late_warning(&self) -> Option<String> {
        self.late_line.map(|line| format!("#SBATCH in line {line} follows a command, so it is ignored, as in Slurm"))
    }
}

pub(super) fn megabytes(value: &str) -> Result<f64, String> {
    parse_size(&value.to_uppercase()).map(|size| size.0 as f64)
}

/// The option's name, and the value in the same word.
fn split_option(word: &str) -> Option<(String, &str)> {
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').unwrap_or((long, ""));
        return Some((name.to_owned(), value));
    }
    let mut characters = word.strip_prefix('-')?.chars();
    let letter = characters.next()?;
    let known = options::all().find(|known| known.letter == Some(letter));
    Some((known.map_or(letter.to_string(), |known| known.name.to_owned()), characters.as_str()))
}

fn overriding_flags(option: &str) -> &'static [&'static str] {
    match option {
        "array" => &["array", "each_line", "gang"],
        "chdir" => &["wdir", "collect", "task_dir"],
        "constraint" => &["constraints"],
        "cpus-per-task" | "exclusive" => &["cpus"],
        "dependency" => &["dependency", "after", "after_any", "after_failure", "after_each"],
        "export" => &["export"],
        "gpus" | "gpus-per-task" | "gpus-per-node" | "gres" => &["gpus"],
        "hold" => &["max_running"],
        "input" => &["stdin"],
        "job-name" => &["name"],
        "mem" | "mem-per-cpu" => &["mem"],
        "nice" => &["priority"],
        "nodes" | "ntasks" | "ntasks-per-node" => &["cpus", "gang"],
        "signal" => &["signal"],
        "time" => &["time_limit"],
        "tmp" => &["disk"],
        "wait" => &["wait"],
        _ => &[],
    }
}

/// Returns false if the option, or this value of it, has no counterpart.
pub(super) fn apply_one(spec: &mut JobSpec, option: &str, value: &str) -> Result<bool, String> {
    match option {
        "array" => {
            let array = spec.array.insert(value.parse()?);
            if spec.max_running.is_some() {
                array.limit = None;
            }
        }
        "chdir" => spec.wdir = Some(value.to_owned()),
        "cpus-per-task" => spec.cpus = parse_cpus(value)?.as_f64(),
        "dependency" => slurm::add_dependencies(spec, value)?,
        "export" => slurm::export(spec, value)?,
        "gpus" | "gpus-per-task" | "gpus-per-node" => return Ok(apply_gpus(spec, value)),
        "gres" => return Ok(apply_resources(spec, value)),
        "hold" if spec.array.as_ref().is_some_and(|array| array.limit.is_some()) => {
            return Err("remove the array's %N, and release the job with `mesos batch limit JOB N`".to_owned());
        }
        "hold" => spec.max_running = Some(0),
        "job-name" => spec.name = value.to_owned(),
        "mem" if value != "0" => spec.set_mem(megabytes(value)?),
        "mem-per-cpu" => spec.set_mem(megabytes(value)? * spec.cpus.ceil()),
        "nice" if value.is_empty() => spec.priority = -100,
        "nice" => spec.priority = value.parse::<i32>().map_err(|_| "expected a whole number")?.saturating_neg(),
        "nodelist" | "exclude" => return apply_hosts(spec, if option == "exclude" { "UNLIKE" } else { "LIKE" }, value),
        "nodes" | "ntasks" | "ntasks-per-node" if value == "1" => {}
        "no-requeue" => spec.at_most_once = true,
        // Both are the default.
        "parsable" | "requeue" => {}
        "signal" if value.starts_with("B:") => spec.signal = Some(slurm::parse_signal(value)?),
        "time" if ["UNLIMITED", "INFINITE"].contains(&value.to_uppercase().as_str()) => {}
        "time" => spec.time_limit = Some(slurm::parse_time_limit(value)?.as_secs_f64()).filter(|seconds| *seconds > 0.0),
        "tmp" => spec.disk = megabytes(value)?,
        _ => return Ok(false),
    }
    Ok(true)
}

/// Reads `[TYPE:]COUNT` or `TYPE`. Returns false if there is a type, which is left out.
fn apply_gpus(spec: &mut JobSpec, value: &str) -> bool {
    spec.gpus = value.rsplit(':').next().and_then(|count| count.parse().ok()).unwrap_or(1);
    value.parse::<u32>().is_ok()
}

fn apply_resources(spec: &mut JobSpec, value: &str) -> bool {
    let mut is_complete = true;
    for resource in value.split(',') {
        let (name, rest) = resource.split_once(':').unwrap_or((resource, "1"));
        is_complete &= name == "gpu" && apply_gpus(spec, rest);
    }
    is_complete
}

pub(super) fn apply_hosts(spec: &mut JobSpec, operator: &str, hosts: &str) -> Result<bool, String> {
    if hosts.is_empty() || !hosts.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,".contains(c)) {
        return Ok(false);
    }
    // Slurm names a host without its domain.
    let pattern = format!(r"({})(\..*)?", hosts.replace('.', r"\.").replace(',', "|"));
    spec.constraints.push(Constraint::new(["hostname", operator, &pattern]).map_err(|error| error.to_string())?);
    Ok(true)
}

fn advice(option: &str) -> &'static str {
    match option {
        "constraint" => "select the agents with --constraint on the command line",
        "exclusive" => "set --cpus on the command line",
        "input" => "set --stdin on the command line",
        "nodes" | "ntasks" | "ntasks-per-node" => "set --cpus or --gang on the command line, or use `mesos mpi`",
        "nodelist" | "exclude" => "list the hosts without ranges",
        "gpus" | "gpus-per-task" | "gpus-per-node" | "gres" => {
            "set --gpus on the command line, and --constraint for a model"
        }
        "signal" => "there are no job steps, so write B: to signal the script",
        "mem" => "give a size above 0",
        "wait" => "put it on the command line",
        _ => "remove it, or use `mesos sbatch`",
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn options_apply_or_are_named() {
        let script = "#!/bin/bash\n#SBATCH -J 'my job' --mem-per-cpu=2g -c4 # it's a comment\n\n##SBATCH --tmp=9\n\
            #SBATCH --time 1-00:00 -a 1-20%5 --gres=gpu:2 -A lab -o out -N 1 --nice=5\necho\n#SBATCH --tmp=8\n";
        let mut spec = JobSpec::default();
        let warnings = Directives::parse(script).unwrap().apply(&mut spec, |flag| flag == "priority").unwrap();
        let applied =
            json!([spec.name, spec.cpus, spec.mem, spec.disk, spec.time_limit, spec.array, spec.gpus, spec.priority]);
        assert_eq!(applied, json!(["my job", 4.0, 8192.0, 0.0, 86400.0, "1-20%5", 2, 0]));
        assert!(warnings[0].ends_with(": --account, --output (use `mesos batch logs`)"), "{warnings:?}");
        assert!(warnings[1].contains("line 7 follows a command"));
    }

    proptest! {
        #[test]
        fn all_spellings_agree(name in "[a-zé][a-z =#-]{0,9}", option in "-J ?|--job-name[= ]", space in "[ \t]{1,3}") {
            let mut spec = JobSpec::default();
            let directives = Directives::parse(&format!("#SBATCH{space}{option}\"{name}\"{space}# note")).unwrap();
            prop_assert_eq!(directives.apply(&mut spec, |_| false), Ok(Vec::new()));
            prop_assert_eq!(spec.name, name);
        }

        #[test]
        fn errors_name_the_line(text in "( (-[actdGxé]|--(mem|gres|signal|nice)=?)?[-0-9:%@,'Bé ]{0,6}){0,3}") {
            let parsed = Directives::parse(&format!("#!/bin/sh\n#SBATCH{text}"));
            if let Err(why) = parsed.and_then(|directives| directives.apply(&mut JobSpec::default(), |_| false)) {
                prop_assert!(why.starts_with("line 2: "), "{}", why);
            }
        }
    }
}
