//! Translates `#PBS` lines into options of sbatch, as Slurm does.

use std::path::Path;

use super::options::Options;

/// Options for checkpoints, kept output, accounting, priority and the printed ID, and the shell, which `#!` selects as in Slurm.
const WITHOUT_EFFECT: [&str; 6] = ["-c", "-k", "-P", "-p", "-S", "-z"];

#[derive(Debug, Default)]
pub(super) struct Pbs {
    pub(super) options: Options,
    /// What has no translation, and cannot change the job's result.
    ignored: Vec<String>,
    /// What has no translation, and may change it.
    pub(super) unsupported: Vec<String>,
}

impl Pbs {
    pub(super) fn parse(script: &str) -> Pbs {
        let mut pbs = Pbs::default();
        let mut is_header = true;
        for (number, line) in (1..).zip(script.lines().map(str::trim)) {
            is_header &= line.is_empty() || line.starts_with('#');
            let Some(rest) = line.strip_prefix("#PBS") else { continue };
            match shlex::split(rest) {
                // As in PBS and Slurm, it is a comment.
                _ if !is_header => pbs.ignored.push(format!("line {number}")),
                Some(words) => pbs.add_line(words),
                None => pbs.unsupported.push(format!("in line {number}, whose quote is not closed")),
            }
        }
        pbs
    }

    pub(super) fn warning(&self) -> Option<String> {
        let listed = Vec::from_iter(self.ignored.iter().take(20).map(|text| format!("{text:.40}")));
        (!listed.is_empty()).then(|| format!("these #PBS options have no effect: {}", listed.join(", ")))
    }

    fn add_line(&mut self, words: Vec<String>) {
        let mut words = words.into_iter().peekable();
        while let Some(word) = words.next() {
            let (flag, attached) = word.split_at(word.floor_char_boundary(2));
            let value = match attached {
                "" => words.next_if(|next| !next.starts_with('-')).unwrap_or_default(),
                value => value.to_owned(),
            };
            if flag == "-l" {
                self.add_resources(&value);
            } else if self.add_option(flag, &value).is_none() {
                let list = if WITHOUT_EFFECT.contains(&flag) { &mut self.ignored } else { &mut self.unsupported };
                list.push(format!("{flag} {value}").trim_end().to_owned());
            }
        }
    }

    fn add_option(&mut self, flag: &str, value: &str) -> Option<()> {
        let names_file = !value.ends_with('/') && !Path::new(value).is_dir();
        let (name, value) = match (flag, value) {
            // These are the default.
            ("-V", "") | ("-j", "oe") | ("-r", "y") => return Some(()),
            ("-r", "n") => ("no-requeue", String::new()),
            ("-h", "") => ("hold", String::new()),
            (_, "") => return None,
            ("-A", _) => ("account", value.to_owned()),
            ("-e", _) if names_file => ("error", value.to_owned()),
            ("-J" | "-t", _) => ("array", value.to_owned()),
            ("-M", _) => ("mail-user", value.to_owned()),
            ("-m", _) => ("mail-type", value.chars().map(mail_type).collect::<Option<Vec<_>>>()?.join(",")),
            ("-N", _) => ("job-name", value.to_owned()),
            ("-o", _) if names_file => ("output", value.to_owned()),
            ("-q", _) => ("partition", value.to_owned()),
            ("-v", _) => ("export", format!("ALL,{value}")),
            ("-W", _) => ("dependency", value.strip_prefix("depend=")?.to_owned()),
            _ => return None,
        };
        self.options.0.insert(name, value);
        Some(())
    }

    fn add_resources(&mut self, list: &str) {
        for item in list.split(',') {
            let is_chunk = item.starts_with("nodes=") || item.starts_with("select=");
            for resource in item.split(|c| is_chunk && c == ':') {
                let (name, value) = match resource.split_once('=').unwrap_or((resource, "")) {
                    ("nodes" | "select", "1") => continue,
                    ("file", size) => ("tmp", size),
                    ("mem", size) => ("mem", size),
                    ("mpiprocs", count) => ("ntasks-per-node", count),
                    ("naccelerators", count) => ("gpus", count),
                    ("ncpus", count) => ("mincpus", count),
                    ("nice", value) => ("nice", value),
                    ("ppn", count) => ("ntasks", count),
                    ("walltime", time) => ("time", time),
                    _ => {
                        self.unsupported.push(format!("-l {resource}"));
                        continue;
                    }
                };
                self.options.0.insert(name, value.to_owned());
            }
        }
    }
}

fn mail_type(letter: char) -> Option<&'static str> {
    match letter {
        'a' => Some("FAIL"),
        'b' => Some("BEGIN"),
        'e' => Some("END"),
        'n' => Some("NONE"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn other_lines_do_not_disturb_known_options(name in "[a-zé]{1,9}", space in " ?", other in "[-lmWé=:,' 1]{0,12}") {
            let script = format!("#!/bin/sh\n#PBS {other}\n#PBS -N{space}{name} -l nodes=1:ppn=2:big,walltime=1:00:00\nls\n#PBS -h");
            let pbs = Pbs::parse(&script);
            let options = ["job-name", "ntasks", "time", "hold"].map(|option| pbs.options.get(option));
            prop_assert_eq!(options, [Some(name.as_str()), Some("2"), Some("1:00:00"), None]);
            prop_assert_eq!(pbs.unsupported.last().unwrap(), "-l big");
            prop_assert!(pbs.warning().unwrap().ends_with("line 5"));
        }
    }
}
