//! The options of sbatch(1), for `#SBATCH` lines and for the command line.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

#[derive(Clone, Copy)]
pub(crate) enum Support {
    /// With its help text.
    Applied(&'static str),
    /// It cannot change a job's result.
    Ignored,
    /// With what to do instead.
    Refused(&'static str),
}

use Support::{Applied, Ignored, Refused};

/// Each word is `NAME` or `LETTER,NAME`, with `=` if it takes a value.
const OPTIONS: &[(&str, Support)] = &[
    ("a,array=", Applied("Run the script once for each index, as in 1-100%10")),
    ("c,cpus-per-task=", Applied("CPUs for each of --ntasks")),
    ("cpus-per-gpu=", Applied("CPUs for each GPU")),
    ("mincpus=", Applied("The least number of CPUs")),
    ("n,ntasks= ntasks-per-node= tasks-per-node=", Applied("The number of tasks that srun starts")),
    ("N,nodes=", Applied("1, or a range that starts with 1")),
    ("mem=", Applied("Memory, as in 4G [default: the agents' memory for that many CPUs]")),
    ("mem-per-cpu= mem-per-gpu=", Applied("Memory for each of them")),
    ("G,gpus= gpus-per-node= gpus-per-task=", Applied("The number of GPUs")),
    ("gres=", Applied("GPUs, as in gpu:2 or gpu:a30:2")),
    ("tmp=", Applied("Disk space for $TMPDIR")),
    ("t,time=", Applied("The time limit, as in 30 (minutes) or 1-12:00:00")),
    ("signal=", Applied("Signal the steps, or with B: the script, before the time limit, as in B:USR1@60")),
    ("J,job-name=", Applied("The job's name [default: the script's]")),
    ("D,chdir=", Applied("The working directory [default: the current one]")),
    ("o,output=", Applied("The file for stdout [default: slurm-%j.out, or slurm-%A_%a.out]")),
    ("e,error=", Applied("The file for stderr [default: that of stdout]")),
    ("i,input=", Applied("The file for stdin")),
    ("open-mode=", Applied("append or truncate")),
    ("export=", Applied("ALL, NONE, NAME or NAME=VALUE, separated by commas [default: ALL]")),
    ("get-user-env", Applied("Also read the user's login profile")),
    ("d,dependency=", Applied("Wait for other jobs, as in afterok:7:8_3 or singleton")),
    ("w,nodelist=", Applied("Run on one of these hosts")),
    ("x,exclude=", Applied("Run on none of these hosts")),
    ("nice=", Applied("Lower the priority among your own jobs")),
    ("H,hold", Applied("Start nothing until `scontrol release JOB` or `mesos batch limit JOB none`")),
    ("b,begin=", Applied("Start no earlier than this, as in 16:00, now+2hours or 2027-01-31T08:00")),
    ("comment=", Applied("A text for squeue and sacct")),
    ("no-requeue", Applied("Fail if the script is interrupted, or its agent is lost")),
    ("requeue", Applied("Run the script again if its agent is lost, which is the default")),
    ("wrap=", Applied("Run this shell command in place of a script")),
    ("W,wait", Applied("Wait for the job, and exit with its status")),
    ("parsable", Applied("Print only the job's ID")),
    ("Q,quiet", Applied("Print no ID")),
    ("test-only", Applied("Only show the job, and whether it fits now")),
    (
        "p,partition=",
        Applied("Run on an agent with this in its attribute partition. While no agent has one, any is accepted"),
    ),
    ("C,constraint=", Applied("The same for the attribute features, as in avx2&(ib|opa)")),
    ("exclusive", Applied("Take all CPUs of the host")),
    ("mail-type=", Applied("When to send mail: BEGIN, END, FAIL, REQUEUE, TIME_LIMIT or ALL")),
    ("mail-user=", Applied("The address for mail")),
    ("ignore-pbs", Applied("Ignore #PBS lines")),
    ("A,account= q,qos= wckey= priority= time-min=", Ignored),
    ("profile= acctg-freq= v,verbose k,no-kill kill-on-invalid-dep=", Ignored),
    ("prefer= s,oversubscribe O,overcommit contiguous switches= network= wait-all-nodes=", Ignored),
    ("hint= m,distribution= threads-per-core= cores-per-socket= sockets-per-node= B,extra-node-info= S,core-spec=", Ignored),
    ("ntasks-per-core= ntasks-per-socket= cpu-freq= mem-bind= gpu-bind= gpu-freq= gres-flags= use-min-nodes", Ignored),
    ("M,clusters=", Refused("use --context on the command line")),
    ("reservation=", Refused("reserve the hosts for a role, and use --role on the command line")),
    ("L,licenses=", Refused("limit the jobs with --dependency=singleton, or an array with %N")),
    ("deadline=", Refused("use --time, or cancel the job")),
    ("container=", Refused("use `mesos batch submit --image`")),
    ("uid= gid=", Refused("use --user on the command line")),
    ("ntasks-per-gpu=", Refused("use --ntasks")),
    ("export-file=", Refused("use --export")),
    ("F,nodefile=", Refused("use --nodelist")),
    ("propagate", Refused("call ulimit in the script")),
];

pub(crate) struct Known {
    pub(crate) letter: Option<char>,
    pub(crate) name: &'static str,
    takes_value: bool,
    pub(crate) support: Support,
}

pub(crate) fn all() -> impl Iterator<Item = Known> {
    OPTIONS.iter().flat_map(|&(words, support)| {
        words.split(' ').map(move |word| {
            let (letter, name) = word.split_once(',').unwrap_or(("", word));
            Known {
                letter: letter.chars().next(),
                name: name.trim_end_matches('='),
                takes_value: name.ends_with('='),
                support,
            }
        })
    })
}

/// Like sbatch, it takes the start of a name if that is unambiguous.
pub(crate) fn find(name: &str) -> Option<Known> {
    // Scripts for old releases of Slurm have this name.
    let name = if name == "workdir" { "chdir" } else { name };
    let mut longer = all().filter(|known| known.name.starts_with(name));
    match (longer.next(), longer.next()) {
        (only, None) => only,
        _ => all().find(|known| known.name == name),
    }
}

impl Known {
    /// The name under which an older spelling is stored.
    pub(super) fn key(&self) -> &'static str {
        match self.name {
            "tasks-per-node" => "ntasks-per-node",
            name => name,
        }
    }

    fn flag(&self) -> Arg {
        let variable = match self.name {
            "array" => "ARRAY_INX".to_owned(),
            "mem" => "MEM_PER_NODE".to_owned(),
            "time" => "TIMELIMIT".to_owned(),
            name => name.to_uppercase().replace('-', "_"),
        };
        let flag = Arg::new(self.name).long(self.name).short(self.letter).overrides_with(self.name);
        let flag = if self.name == "nice" {
            flag.value_name("VALUE").num_args(0..=1).default_missing_value("")
        } else if self.takes_value {
            flag.value_name("VALUE")
        } else {
            flag.action(ArgAction::SetTrue).value_parser(clap::value_parser!(bool))
        };
        let flag = flag.env(format!("SBATCH_{variable}"));
        match self.support {
            Applied(help) => flag.help(help).hide(self.key() != self.name),
            Ignored => flag.help("Has no effect").hide(true),
            Refused(_) => flag.help("Not supported").hide(true),
        }
    }
}

/// The options that are set, by their long names. A switch has an empty value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options(pub(crate) BTreeMap<&'static str, String>);

impl Options {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn count(&self, name: &str) -> Result<Option<u32>, String> {
        match self.get(name).map(str::parse) {
            None => Ok(None),
            Some(Ok(count @ 1..=10_000)) => Ok(Some(count)),
            Some(_) => Err(format!("--{name}: expected a number from 1 to 10,000")),
        }
    }
}

impl FromArgMatches for Options {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Options, clap::Error> {
        let mut options = Options::default();
        options.update_from_arg_matches(matches)?;
        Ok(options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for known in all() {
            let value = match known.takes_value {
                true => matches.get_one::<String>(known.name).cloned(),
                false => matches.get_flag(known.name).then(String::new),
            };
            if let Some(value) = value {
                self.0.insert(known.key(), value);
            }
        }
        Ok(())
    }
}

impl Args for Options {
    fn augment_args(command: Command) -> Command {
        command.args(all().map(|known| known.flag()))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Options::augment_args(command)
    }
}
