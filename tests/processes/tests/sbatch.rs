//! `mesos sbatch` against `mesos local`, with scripts in the shapes that users of Slurm write.

use std::{fs, path::Path};

use mesos_conformance::{Ended, TIMEOUT, clusters::Local, skip::needs_program};

use crate::{chronos::read, mpi};

fn start() -> Local {
    Local::start(1, &["--with=batch", "--batch_port=0", "--resources=cpus:4;mem:2048;disk:1024"])
}

/// Runs commands in bash, where `$shapes` is the directory of the scripts.
#[track_caller]
fn shell(cluster: &Local, commands: &str, status: i32) -> Ended {
    let script = format!("mesos() {{ \"$program\" \"$@\"; }}\n{commands}");
    let mut command = cluster.testbed.command_at("bash", &["-c", &script]);
    command.env("MESOS_MASTER", &cluster.master).env("program", cluster.command("sbatch").get_program());
    command.env("shapes", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sbatch")).env_remove("TMPDIR");
    let ended = cluster.testbed.launch(command).wait(TIMEOUT);
    assert_eq!(ended.status, status, "{ended:?}");
    ended
}

#[test]
fn scripts_give_slurms_results() {
    let Some(_) = needs_program("modulecmd") else { return };
    let cluster = start();
    let testbed = &cluster.testbed;
    let with_modules = r#"mkdir modules; printf '#%%Module\nsetenv ALIGNER 2\n' >modules/aligner
        source /usr/share/modules/init/bash; module use "$PWD/modules"
        MESOS_SOME_TOKEN=secret output=mine mesos sbatch -W "$shapes/modules.sh" --mem 'a b' -- ''"#;
    let ended = shell(&cluster, with_modules, 3);
    assert_eq!(ended.stdout, "Submitted batch job 1\n");
    assert!(ended.stderr.contains("--partition, --mail-type"), "{ended:?}");
    assert_eq!(read(testbed, "logs/align.001.out"), "version 2, 2 threads, 200 MB, no token\n[--mem][a b][--][][mine]");
    assert_eq!(read(testbed, "logs/align.err"), "failed\n");

    shell(&cluster, r#"echo earlier >checkpoint.out; mesos sbatch <"$shapes/checkpoint.sh""#, 0);
    let pipeline = r#"seq 7 9 >samples; job=$(mesos sbatch --parsable "$shapes/array.sh")
        mesos sbatch --wait -d "afterok:$job" --wrap "cat slurm-${job}_*.out""#;
    shell(&cluster, pipeline, 0);
    assert_eq!(read(testbed, "slurm-4.out"), "7\n8\n9\n");
    assert!(!Path::new(read(testbed, "scratch").trim()).exists());

    shell(&cluster, r#"mesos sbatch --wait "$shapes/steps.sh" && mesos batch wait 2"#, 0);
    assert_eq!(read(testbed, "steps.out"), "0: line\n1: line\n0\n1\nstatus 200\n");
    assert_eq!(read(testbed, "checkpoint.out"), "earlier\nsaved\n");
    assert!(shell(&cluster, "mesos sbatch -W --wrap 'srun -n2 true; true'", 1).stderr.contains("raise its --ntasks"));
    assert!(shell(&cluster, "mesos batch wait wrap", 1).stderr.contains("raise its --ntasks"), "the newest of that name");
}

#[test]
fn unshared_directory_fails_with_a_command_that_works() {
    let cluster = start();
    let replace = r"mkdir work; cd work; echo 1 >input; printf '#!/bin/sh\ncp input $1' >job.sh; mesos sbatch --hold job.sh result
        mv ../work ../mine; cp -r ../mine ../work; mesos batch limit 1 none; mesos batch wait 1";
    let ended = shell(&cluster, replace, 1);
    let advice = ended.stderr.split('`').find(|part| part.starts_with("mesos batch submit")).expect(&ended.stderr);
    shell(&cluster, &format!("cd mine; {advice}"), 0);
    assert_eq!(read(&cluster.testbed, "mine/result"), "1\n");
    assert!(!cluster.testbed.path("work/result").exists());
}

#[test]
fn mpi_ranks_form_one_program() {
    let cluster = start();
    for implementation in ["mpich", "openmpi"] {
        let Some(()) = mpi::compile(&cluster.testbed, implementation) else { return };
        let launcher = format!("#!/bin/sh\nexec mpiexec.{implementation} \"$@\"\n");
        fs::write(cluster.testbed.path("mpiexec"), launcher).unwrap();
        let submit = "chmod +x mpiexec; export PATH=$PWD:$PATH OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
            mesos sbatch -W -n4 -o ranks --wrap 'srun allreduce && mpiexec ./allreduce'";
        shell(&cluster, submit, 0);
        assert_eq!(read(&cluster.testbed, "ranks").matches("of 4: sum 10").count(), 8, "{implementation}");
    }
}
