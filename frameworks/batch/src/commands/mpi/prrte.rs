//! Lets several daemons of Open MPI 5 share a host.
//!
//! Its runtime, PRRTE, identifies a node by the name that its daemon reports. If two report the same one, ranks disagree about
//! which of them are local, and deadlock. Only the start-up module for Slurm takes that name from a variable, so the daemons use
//! it. It reads three variables, and needs nothing else of Slurm.

use mesos_client::failure::Failure;

const DEFAULT_MODULE: &str = r#" ess "env" "#;
const SLURM_MODULE: &str = " ess slurm ";
/// The node id is added to the daemon's number, which the command has already.
const SET_VARIABLES: &str =
    r#"host=$(uname -n); export SLURM_JOBID=none SLURM_NODEID=0 SLURMD_NODENAME="${host%%.*}-rank$RANK""#;
/// For a rank, which must not believe that it runs under Slurm.
pub(super) const UNSET_VARIABLES: &str = r#"[ "$SLURM_JOBID" != none ] || unset SLURM_JOBID SLURM_NODEID SLURMD_NODENAME"#;

/// Changes the shell command that starts a daemon.
pub(super) fn adapt(command: &str) -> Result<String, Failure> {
    // mpiexec listens there only if it has no other address.
    if command.contains(";tcp://127.0.0.1:") {
        return Err(Failure::new(
            "the daemons of Open MPI 5 do not use loopback, and this machine has no other address; connect it to a network, \
             or use MPICH or Open MPI 4",
        ));
    }
    if !command.contains(DEFAULT_MODULE) {
        return Err(Failure::new(format!(
            "mpiexec starts its daemons in an unknown way: {command}; use Open MPI 5.0 or MPICH"
        )));
    }
    Ok(format!("{SET_VARIABLES}; {}", command.replacen(DEFAULT_MODULE, SLURM_MODULE, 1)))
}
