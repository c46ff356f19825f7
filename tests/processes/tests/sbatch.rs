//! `mesos sbatch` against `mesos local`, with scripts in the shapes that users of Slurm write.

use std::{fs, path::Path};

use mesos_conformance::{Ended, TIMEOUT, clusters::Local, skip::needs_program};

use crate::{
    chronos::{
        notifications::{mock, smtp},
        read,
    },
    mpi,
};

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
    assert!(ended.stderr.contains("no effect: --mail-type"), "{ended:?}");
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
fn jobs_submit_requeue_and_await_jobs() {
    let cluster = start();
    let testbed = &cluster.testbed;
    shell(&cluster, r#"mesos sbatch -W "$shapes/chain.sh" && mesos batch wait 2 && mesos batch wait 3"#, 0);
    let rounds = [1, 2, 3].map(|round| format!("round {round}: chain RUNNING on 4 CPUs\n{round}|RUNNING\n")).concat();
    assert_eq!(read(testbed, "chain.out"), rounds);
    assert!(shell(&cluster, "mesos logs 2", 0).stdout.ends_with("round 2: chain RUNNING on 4 CPUs\n2|RUNNING\n"));
    assert!(shell(&cluster, "mesos batch show 2", 0).stdout.contains("chain.sh 2\n"));

    let requeue = r#"mesos sbatch -W -a 5 -o again --open-mode append --wrap '
        if [ -z "$SLURM_RESTART_COUNT" ]; then scontrol requeue $SLURM_JOB_ID; sleep 1000; fi
        sbatch -Q -d afterok:$SLURM_JOB_ID -o again --open-mode append --wrap "echo after"; echo $MESOS_JOB_TOKEN >token; echo again'
        mesos batch wait 5"#;
    shell(&cluster, requeue, 0);
    assert!(read(testbed, "again").ends_with("\nagain\nafter\n"), "{}", read(testbed, "again"));
    let wrong_secret = "mesos sbatch -W -o refused --wrap 'MESOS_JOB_TOKEN=${MESOS_JOB_TOKEN}0 squeue'";
    shell(&cluster, wrong_secret, 1);
    assert!(read(testbed, "refused").contains("is not valid here"));
    shell(&cluster, "while MESOS_JOB_TOKEN=$(<token) mesos slurm squeue; do sleep 0.1; done", 0);
}

#[test]
fn signals_pbs_lines_and_long_output() {
    let cluster = start();
    shell(&cluster, "mesos sbatch -W --wrap 'kill -KILL $$'", 1);
    shell(&cluster, "mesos sbatch -W --wrap 'exit 137'", 137);
    let pbs = |more| {
        format!(
            "printf '#!/bin/sh\\n#PBS -N old -o pbs.out -k oe {more}\\necho $SLURM_JOB_NAME $PBS_O_WORKDIR | cut -d/ -f1' | mesos sbatch -W"
        )
    };
    assert!(shell(&cluster, &pbs(""), 0).stderr.contains("no effect: -k oe"));
    assert_eq!(read(&cluster.testbed, "pbs.out"), "old \n");
    assert!(shell(&cluster, &pbs("-l mem=900gb"), 1).stderr.contains("no agent is large enough"));
    assert!(shell(&cluster, &pbs("-l nodes=2"), 1).stderr.contains("-l nodes=2: it is not supported"));
    shell(&cluster, &format!("{} --ignore-pbs", pbs("-l nodes=2")), 0);

    let long = shell(
        &cluster,
        "mesos sbatch -QW -e errors --wrap 'seq 500000; echo late >&2' && mesos batch logs 5 | tail -c 70000",
        0,
    );
    assert!(long.stdout.contains("bytes are left out here") && long.stdout.ends_with("\n500000\n"), "{}", long.stderr);
    // Only a wrapper that ends by itself, and not by SIGKILL after the grace period, reports the signal.
    let cancel = "mesos sbatch -o started --wrap 'echo yes; sleep 1000'; until [ -s started ]; do sleep 0.1; done
        mesos slurm scancel 6; mesos batch wait 6; mesos batch logs --stderr 6";
    assert!(shell(&cluster, cancel, 0).stdout.contains("ended by signal 15"));
    assert_eq!(shell(&cluster, "seq 3 | mesos slurm srun tac", 0).stdout, "3\n2\n1\n");
}

#[test]
fn attributes_select_agents_and_mail_tells_the_result() {
    let (server, mails) = mock(smtp);
    let cluster = Local::start(1, &["--resources=cpus:2;mem:2048", "--attributes=partition:short,long;features:avx2,ib"]);
    let flags = ["--port=0", "--slurm_attributes", "--mail_from=batch@example.com", &format!("--mail_server={server}")];
    let mut command = cluster.testbed.command(&[&["start", "batch"], &flags[..]].concat());
    command.env("MESOS_MASTER", &cluster.master);
    let mut scheduler = cluster.testbed.launch(command);
    scheduler.wait_for("subscribed", TIMEOUT);
    let submit =
        "mesos sbatch -W -p long -C 'ib&(avx2|neon)' --exclusive --mail-type fail --mail-user ann@example.com -o out";
    let ended = shell(&cluster, &format!("{submit} --wrap 'echo $SLURM_CPUS_ON_NODE; sinfo -ah -o \"%P %f\"; exit 3'"), 3);
    assert!(!ended.stderr.contains("warning"), "{ended:?}");
    assert_eq!(read(&cluster.testbed, "out"), "2\nmain* avx2,ib\nlong avx2,ib\nshort avx2,ib\n");
    let mail = mails.recv_timeout(TIMEOUT).unwrap();
    assert!(mail.contains("RCPT TO:<ann@example.com>") && mail.contains("Subject: Job 1 (wrap) has failed"), "{mail}");
    assert!(shell(&cluster, "mesos sbatch -p lon --wrap true", 1).stderr.contains("no agent has the attribute partition"));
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
