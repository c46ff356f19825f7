"""`mesos mpi` with Open MPI 5: on separate hosts that run two ranks each, and on `mesos local`."""

from pathlib import Path

from cluster import step, wait_for
from hosts import Network

SOURCE = Path("tests/processes/tests/mpi/allreduce.c").resolve()
RESOURCES = "--resources='cpus:2;mem:1024'"


def start(host, name, command):
    host.run(f"setsid mesos {command} </dev/null >$DISK/{name}.log 2>&1 &")


def check_programs(client, flags, agents):
    mpi = f"timeout 120 mesos mpi {flags} -n 4"
    client.run(f"OMPI_CC=cc mpicc {SOURCE} -o allreduce")
    wait_for("the scheduler", lambda: client.run(f"mesos batch list {flags}"))

    output = client.run(f"echo 32 | {mpi} ./allreduce read")
    assert all(f"rank {rank} of 4: sum 42" in output for rank in range(4)), output

    output = client.run(f"{mpi} sh -c 'echo at $(hostname) $OMP_NUM_THREADS $HOME $SLURM_JOBID'")
    places = {line for line in output.splitlines() if line.startswith("at ")}
    assert places == {f"at {host.name} 1 /root" for host in agents}, output

    output = client.run(f"{mpi} ./allreduce exit 7 || echo ended with $?")
    assert "mesos: rank 3 on " in output and "ended with 7" in output, output
    client.refuses(f"{mpi} ./allreduce crash 0", "exited with status")

    for host in agents:
        wait_for("the ranks to end", lambda host=host: not host.run("pgrep 'prted|allreduce' || true"))


with Network() as network:
    step("separate hosts")
    master = network.add("m1", "10.0.0.1")
    agents = [network.add(f"a{number}", f"10.0.0.1{number}") for number in (1, 2)]
    key = network.directory / "key"
    flags = f"--master={master.ip}:5050 --cluster-key={key}"
    master.run(f"mesos cluster new-key {key}")
    start(master, "master", f"master --ip={master.ip} --cluster-key={key} --work_dir=/var/lib/mesos")
    start(master, "batch", f"start batch {flags} --ip={master.ip}")
    for agent in agents:
        start(agent, "agent", f"agent {flags} --ip={agent.ip} --work_dir=/var/lib/mesos {RESOURCES}")
    check_programs(master, flags, agents)

    step("mesos local")
    laptop = network.add("laptop", "10.0.0.20")
    start(laptop, "local", f"local --agents=2 --with=batch --work_dir=/var/lib/mesos {RESOURCES}")
    check_programs(laptop, "", [laptop])

    step("a machine with only loopback")
    laptop.run("ip link delete eth0")
    laptop.refuses("mesos mpi -n 4 ./allreduce", "connect it to a network")
