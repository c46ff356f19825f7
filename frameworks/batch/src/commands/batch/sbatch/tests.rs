use super::*;
use crate::{
    commands::{Main, read},
    model::JobSpec,
};

fn host(name: &str, is_this_host: bool) -> Host {
    let address = is_this_host.then(|| ([127, 0, 0, 1], 5051).into());
    Host { name: name.to_owned(), address, cpus: 8.0, mem: 4096.0, gpus: 2.0, ..Host::default() }
}

fn spec(flags: &str, script: &str, hosts: Vec<Host>) -> Result<JobSpec, String> {
    submission(flags, script, Site::default(), hosts).map(|submission| submission.spec)
}

fn submission(flags: &str, script: &str, site: Site, hosts: Vec<Host>) -> Result<Submission, String> {
    let words = ["mesos", "sbatch"].into_iter().chain(flags.split_whitespace()).map(Into::into);
    let Main::Sbatch(args) = read(words.collect()).map_err(|error| error.to_string())? else { panic!("another command") };
    let job = SlurmJob::new(&args, format!("#!/bin/sh\n{script}").as_bytes(), &Options::default())?;
    let submission = fit(job, site, hosts, args.shared_dir).map_err(|failure| failure.why)?;
    submission.validate().map_err(|failure| failure.why)?;
    Ok(submission)
}

#[test]
fn attributes_apply_and_mail_needs_a_server() {
    let list = |text: &str| text.split(',').map(str::to_owned).collect();
    let gpu = Host { partitions: list("gpu,long"), features: list("ib"), gpu_models: list("a30"), ..host("a", true) };
    let hosts = || vec![gpu.clone(), Host { features: list("avx2"), ..host("b", true) }];
    let flags = "-p long -C ib|opa --gres gpu:a30:1 --mail-type fail --mail-user ann@example.com";
    let before = submission(flags, "", Site::default(), hosts()).unwrap();
    assert!(before.warnings[0].ends_with(": --mail-type, --mail-user"));
    assert!(before.spec.constraints.len() == 3 && before.spec.mail.is_none());
    assert!(spec("-p short", "", hosts()).unwrap_err().contains("partition with short"));
    assert!(spec("-p short", "", vec![host("a", true)]).unwrap().constraints.is_empty(), "no agent has a partition");

    let site = Site { uses_attributes: true, sends_mail: true };
    let after = submission(flags, "", site, hosts()).unwrap();
    assert_eq!((after.warnings.len(), after.spec.constraints.len()), (0, 3));
    assert_eq!(json!(after.spec.mail), json!({ "to": ["ann@example.com"], "on": ["fail"] }));
    for (flags, cause) in
        [("-p cpu", "partition with cpu"), ("-G v100:1", "gpu_model with v100"), ("-p gpu -C avx2", "together")]
    {
        let refusal = submission(flags, "", site, hosts()).err().unwrap();
        assert!(refusal.contains(cause), "{refusal}");
    }
    for flags in ["--mail-type end", "--mail-type array_tasks"] {
        assert!(!submission(flags, "", site, hosts()).unwrap().warnings.is_empty(), "{flags}");
    }
}

#[test]
fn exclusive_job_takes_a_host_of_the_usual_size() {
    let hosts = [("a", 2.0), ("b", 8.0), ("c", 8.0), ("d", 64.0)].map(|(name, cpus)| Host { cpus, ..host(name, true) });
    let usual = spec("--exclusive", "", hosts.to_vec()).unwrap();
    assert_eq!((usual.cpus, usual.constraints[0].to_string()), (8.0, r"hostname:UNLIKE:(d)(\..*)?".to_owned()));
    assert_eq!(spec("--exclusive -c 9", "", hosts.to_vec()).unwrap().cpus, 64.0);
}

#[test]
fn sizes_add_up_as_in_slurm() {
    for (flags, options, expected) in [
        ("", "", (1.0, 512.0, 0)),
        ("", "-n 3 -c2 --mem-per-cpu=100", (6.0, 600.0, 0)),
        ("--mem 1G -n2", "-n 3 --mem-per-cpu=100", (2.0, 1024.0, 0)),
        ("", "-N 1-4 --tasks-per-node 2 --gpus-per-task=1 --mem-per-gpu=1g", (2.0, 2048.0, 2)),
        ("", "--gres=gpu:2 --cpus-per-gpu=3 --mem=0 --part=gpu", (6.0, 4096.0, 2)),
        ("--wait job.sh -n 4 --mem 1G", "--mem=10", (1.0, 32.0, 0)),
    ] {
        let spec = spec(flags, &format!("#SBATCH {options}"), vec![host("a", true)]).unwrap();
        assert_eq!((spec.cpus, spec.mem, spec.gpus), expected, "{options}");
    }
}

#[test]
fn what_would_change_the_result_is_refused() {
    for (script, cause) in [
        ("#SBATCH -N 2", "runs on one host"),
        ("#SBATCH -n 4 --ntasks-per-node=2", "runs on one host"),
        ("#SBATCH -a 10000001,1", "--array: an index is part of $SLURM_JOB_ID"),
        ("#SBATCH -n 9", "no agent is large enough"),
        ("#SBATCH -w b", "leaves no agent"),
        ("#SBATCH -x a[1-2]", "without ranges"),
        ("#SBATCH -C avx2", "features with avx2"),
        ("#SBATCH --gres=gpu:a100:1", "gpu_model with a100"),
        ("#SBATCH --gres=gpu:1,scratch:5", "GPUs are the only"),
        ("#SBATCH --exclusive=user", "takes no value"),
        ("#SBATCH --reservation=course", "not supported"),
        ("#SBATCH -L matlab", "not supported"),
        ("#SBATCH --begin=soon", "cannot read the time"),
        ("#SBATCH -d after:7", "expected singleton, or afterok"),
        ("#SBATCH --tiem=5", "line 2: the option \"tiem\""),
        ("#SBATCH --mem=1G --mem-per-cpu=1G", "exclude each other"),
        ("#SBATCH -D /nonexistent", "cannot run in /nonexistent"),
        ("# salloc job.sh\necho use salloc\nid=$(salloc next.sh)", "line 4: a job has no salloc"),
        ("#SBATCH -d afterok:7:7_3", "either job 7 or its tasks"),
        ("scontrol show hostnames\nif true; then scontrol update job=1; fi", "line 3"),
        ("srun --multi-prog tasks", "no --multi-prog"),
    ] {
        let refusal = spec("", script, vec![host("a", true)]).unwrap_err();
        assert!(refusal.contains(cause), "{script}: {refusal}");
    }
}

#[test]
fn local_directory_keeps_the_job_on_this_host() {
    if std::path::Path::new("/proc/fs/nfsd/exports").exists() {
        return eprintln!("skipped: this host may export its disks by NFS");
    }
    let refusal = spec("-D /dev/shm job.sh a", "", vec![host("b", false)]).unwrap_err();
    assert!(refusal.contains("`mesos batch submit --wait --collect '*'") && refusal.contains("-- job.sh a`"), "{refusal}");
    assert!(spec("-D /dev/shm --shared-dir", "", vec![host("b", false)]).unwrap().constraints.is_empty());
    let mixed = spec("-D /dev/shm", "", vec![host("a", true), host("b", false)]).unwrap();
    assert_eq!(mixed.constraints[0].to_string(), r"hostname:LIKE:(a)(\..*)?");
}

#[test]
fn definition_does_not_reveal_exported_values() {
    for (flags, script) in [
        ("--export=ALL,PW=hunter2", ""),
        ("--export=PW=hunter2,A=b=hunter2", ""),
        ("", "#SBATCH --export=PW=hunter2"),
        ("--export=A=1 --wrap PW=hunter2", ""),
    ] {
        let [first, second] = [(); 2].map(|()| spec(flags, script, Vec::new()).unwrap());
        assert!(!json!(first).to_string().contains("hunter2"), "{}", json!(first));
        assert_ne!(first.uploads, second.uploads, "a checksum would confirm a guess");
    }
    let [first, second] = [(); 2].map(|()| spec("", "", Vec::new()).unwrap());
    assert_eq!(first.uploads, second.uploads);
}
