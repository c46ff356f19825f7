//! The command line of `mesos mpi`, which includes that of Apache Mesos' `mpiexec-mesos`.

use std::{
    net::{IpAddr, Ipv4Addr, ToSocketAddrs},
    path::PathBuf,
};

use clap::Args;
use mesos_client::failure::Failure;

use crate::{
    commands::batch::flags::{JobFlags, SchedulerFlags},
    model::MAX_GANG,
};

pub(crate) const EXAMPLES: &str = "\
Each rank is one task. This machine and the agents need the same MPICH or Open MPI. The exit status is the program's, or 125 if it
could not run.

Examples:
  mesos mpi -n 4 ./allreduce
  mesos mpi -n 64 --mem 2GB --upload mesh.dat ./solver --input mesh.dat
  mesos mpi -n 8 --wdir /shared/run --mpiexec mpiexec.mpich python3 simulate.py";

#[derive(Args, Debug)]
#[command(mut_arg("cpus", |flag| flag.short('c')), mut_arg("mem", |flag| flag.short('m')))]
#[command(mut_arg("retries", |flag| flag.hide(true)))]
pub(crate) struct MpiArgs {
    /// Number of ranks.
    #[arg(short = 'n', long = "num", env = "MESOS_MPI_NUM", default_value = "1", value_name = "NUMBER", value_parser = parse_ranks)]
    pub(super) ranks: u32,
    /// Run the program in this directory of the agents, and do not upload it [default: the sandbox].
    #[arg(long, env = "MESOS_MPI_WDIR", value_name = "DIR")]
    pub(super) wdir: Option<String>,
    /// The mpiexec of MPICH or Open MPI [default: the first one that fits the program].
    #[arg(long, env = "MESOS_MPI_MPIEXEC", value_name = "PROGRAM")]
    pub(super) mpiexec: Option<String>,
    /// Look for mpiexec in this directory instead of PATH.
    #[arg(short, long, env = "MESOS_MPI_PATH", value_name = "DIR")]
    pub(super) path: Option<PathBuf>,
    /// Pass an argument to mpiexec, as in --mpiexec-arg=--tag-output. Can be repeated.
    #[arg(long = "mpiexec-arg", env = "MESOS_MPI_MPIEXEC_ARG", value_name = "ARGUMENT")]
    pub(super) mpiexec_arguments: Vec<String>,
    /// For MPICH, the address at which agents reach this machine [default: that of the route to the cluster].
    #[arg(long = "client-address", visible_alias = "ifhn-master", env = "MESOS_MPI_CLIENT_ADDRESS", value_name = "HOST",
          value_parser = parse_address)]
    pub(super) client_address: Option<Ipv4Addr>,
    #[command(flatten)]
    pub(super) job: JobFlags,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
    /// The program and its arguments. A relative path such as ./solver is uploaded. The master's HOST:PORT may come first.
    #[arg(required = true, trailing_var_arg = true, value_name = "PROGRAM")]
    pub(super) command: Vec<String>,
}

impl MpiArgs {
    /// Takes a master that precedes the program, and refuses what an MPI job cannot do.
    pub(super) fn checked(mut self) -> Result<MpiArgs, Failure> {
        if is_master(&self.command[0]) {
            self.scheduler.remote.master = Some(self.command.remove(0));
        }
        if self.command.first().is_none_or(|program| program.is_empty() || program.starts_with('-')) {
            return Err(Failure::new("expected a program; write mesos mpi [OPTIONS] [MASTER] PROGRAM [ARGUMENT...]"));
        }
        if self.job.retries > 0 {
            return Err(Failure::new("--retries: mpiexec cannot start its ranks twice; run `mesos mpi` again instead"));
        }
        Ok(self)
    }

    pub(super) fn program(&self) -> &str {
        &self.command[0]
    }
}

/// Whether a word is a `zk://` URL or a list of `HOST:PORT`.
fn is_master(word: &str) -> bool {
    let is_address = |text: &str| {
        text.rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok())
    };
    word.starts_with("zk://") || word.split(',').all(is_address)
}

fn parse_ranks(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(ranks @ 1..=MAX_GANG) => Ok(ranks),
        _ if text == "p" => Err("write -n instead of -np".to_owned()),
        _ => Err("expected 1 to 1,024 ranks".to_owned()),
    }
}

fn parse_address(host: &str) -> Result<Ipv4Addr, String> {
    let mut addresses = (host, 0).to_socket_addrs().map_err(|error| error.to_string())?;
    let found = addresses.find_map(|address| if let IpAddr::V4(address) = address.ip() { Some(address) } else { None });
    found.ok_or_else(|| "expected an IPv4 address, or a host name that has one".to_owned())
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::commands::{Main, read};

    pub(crate) fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<MpiArgs, String> {
        let line = ["mesos", "mpi"].into_iter().chain(words).map(Into::into).collect();
        match read(line).map_err(|error| error.to_string())? {
            Main::Mpi(args) => args.checked().map_err(|failure| failure.why),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn takes_the_original_command_line() {
        let line = "-n 3 -c 2 -m512 --name ring -p /opt/bin --ifhn-master=127.0.0.2 master@m1:5050 ./ring -n 5";
        let args = parse(line.split(' ')).unwrap();
        assert_eq!((args.ranks, args.job.cpus.as_f64(), args.job.mem.unwrap().0), (3, 2.0, 512));
        assert_eq!((args.path, args.client_address), (Some("/opt/bin".into()), Some([127, 0, 0, 2].into())));
        assert_eq!(args.scheduler.remote.master.as_deref(), Some("master@m1:5050"));
        assert_eq!(args.command, ["./ring", "-n", "5"]);
    }

    #[test]
    fn errors_say_what_to_write() {
        for (line, error) in [
            ("-np 4 ./a", "write -n instead of -np"),
            ("-n 0 ./a", "expected 1 to 1,024"),
            ("-n 1025 ./a", "expected 1 to 1,024"),
            ("--retries 1 ./a", "run `mesos mpi` again"),
            ("m1:5050", "expected a program"),
            ("m1:5050 -n 4 ./a", "expected a program"),
            ("--client-address ::1 ./a", "expected an IPv4 address"),
        ] {
            let refusal = parse(line.split(' ')).unwrap_err();
            assert!(refusal.contains(error), "{line}: {refusal}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn arguments_belong_to_the_program(
            flags in "(-n 2 |-n2 |--num 2 |--num=2 )(--json )?(-- )?(m1:5050,m2:5050 |zk://z/mesos )?",
            program in "(\\./|/bin/)?[a-z]{1,5}|\\./a:1",
            arguments in prop::collection::vec("--(mem|num|help|json|no-json|time_limit)(=1)?|-[nhV]|--|.{0,5}", 0..5),
        ) {
            let command = [vec![program], arguments].concat();
            let args = parse(flags.split_whitespace().chain(command.iter().map(String::as_str))).unwrap();
            prop_assert_eq!((args.ranks, args.command), (2, command));
        }
    }
}
