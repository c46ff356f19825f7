# Isolation on cgroup v2. Run it with tests/vm/run.
set -u

fail() { echo "FAILED: $*"; tail -n 15 ./*.log; exit 1; }

eventually() {
    for _ in $(seq 240); do "$@" && return; sleep 0.5; done
    fail "timed out: $*"
}

# expect PATTERN COMMAND...
expect() {
    pattern=$1; shift
    "$@" >output.log 2>&1
    grep -Eq "$pattern" output.log || fail "no '$pattern' from: $*"
    echo "ok: $pattern"
}

start_default_agent() {
    : >agent.log
    mesos agent --master=127.0.0.1 --work_dir=agent '--resources=cpus:4;mem:800;disk:200' "$@" >>agent.log 2>&1 &
    agent=$!
    eventually grep -q registered agent.log
}

start_agent() {
    start_default_agent --isolation=cgroups/cpu,cgroups/mem,cgroups/pids,cgroups/devices,namespaces/pid \
        --cgroups_enable_cfs --cgroups_pids_limit=64 --image_providers=docker --docker_registry="$PWD/images" "$@"
}

task() { mesos execute --name="$1" '--resources=cpus:1;mem:32' --command="$2"; }
statistics() { wget -qO- http://127.0.0.1:5051/monitor/statistics; }
cgroups() { find /sys/fs/cgroup/mesos -mindepth 1 -maxdepth 1 -type d; }
no_cgroups() { [ -z "$(cgroups)" ]; }

hog='dd if=/dev/zero of=/dev/null bs=200M count=1'

# Writes the image `box` in the format of `docker save`.
save_image() {
    mkdir -p images root/bin saved
    cp /bin/busybox root/bin/
    for name in sh cat; do ln -s busybox "root/bin/$name"; done
    # The libraries, in case busybox is not static.
    for directory in /lib /lib64; do [ ! -d $directory ] || cp -a $directory root/; done
    tar -C root -cf saved/layer.tar .
    layer=$(sha256sum saved/layer.tar | cut -d' ' -f1)
    echo '{"architecture": "amd64", "os": "linux", "config": {},
           "rootfs": {"type": "layers", "diff_ids": ["sha256:'"$layer"'"]}}' >saved/config.json
    echo '[{"Config": "config.json", "RepoTags": ["box:latest"], "Layers": ["layer.tar"]}]' >saved/manifest.json
    tar -C saved -cf images/box.tar manifest.json config.json layer.tar
}

save_image

# Without --isolation, only a `mem` that the user has set is a limit.
expect REASON_CONTAINER_LIMITATION_MEMORY mesos run --mem=32 "$hog"
expect '^survived$' mesos run "$hog && echo survived"
[ ! -e /sys/fs/cgroup/mesos ] || fail 'mesos run has left its cgroups'

mesos master --registry=in_memory >master.log 2>&1 &
start_default_agent
! mesos status | grep 'not enforced' || fail 'the default agent has no limits'
mesos execute --name=steady --checkpoint '--resources=cpus:0.1;mem:200' \
    --command='dd if=/dev/zero bs=150M count=1 | { head -c 1; touch /tmp/full; until [ -e /tmp/end ]; do sleep 1; done; }' \
    >steady.log 2>&1 &
eventually test -e /tmp/full
kill $agent
wait $agent
start_default_agent
# The root stands for the host. The task without a limit is killed, although the other is larger.
echo 240M >/sys/fs/cgroup/mesos/memory.max
expect 'had no limit.*REASON_CONTAINER_LIMITATION_MEMORY' mesos run --master=127.0.0.1 "$hog"
echo max >/sys/fs/cgroup/mesos/memory.max
touch /tmp/end
eventually grep -q TASK_FINISHED steady.log
eventually no_cgroups
kill $agent
wait $agent

start_agent

mesos execute --name=neighbour --checkpoint '--resources=cpus:0.1;mem:32' \
    --command="until [ -e go ]; do sleep 1; done; $hog" >neighbour.log 2>&1 &
eventually grep -q TASK_RUNNING neighbour.log
cgroup=$(cgroups)

# The limits include the executor's 0.1 CPUs and 32 MB.
expect '^67108864$' cat "$cgroup/memory.max"
expect '^20000 100000$' cat "$cgroup/cpu.max"
expect '^64$' cat "$cgroup/pids.max"
expect "^0::/mesos/${cgroup##*/}/" mesos exec neighbour cat /proc/self/cgroup
# The JVM and Go read the limits of the process's own cgroup.
own='cat /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)'
expect '^67108864$' mesos exec neighbour -- sh -c "$own/memory.max"
expect '^20000 100000$' mesos exec neighbour -- sh -c "$own/cpu.max"
expect '^64$' mesos exec neighbour -- sh -c "$own/pids.max"
expect '/dev/pts/' mesos exec -t neighbour tty

mesos exec neighbour -- timeout 5 sh -c 'while :; do :; done'
expect '"cpus_nr_throttled":[1-9]' statistics
expect '"mem_rss_bytes":[1-9]' statistics

expect 'not permitted' mesos exec neighbour -- head -c 1 /dev/kmsg
expect '^4$' mesos exec neighbour -- sh -c 'head -c 4 /dev/zero | wc -c'

expect TASK_FAILED task forks 'for i in $(seq 100); do sleep 600 & done'
expect "can't fork" mesos logs --stderr forks

expect REASON_CONTAINER_LIMITATION_MEMORY task hog "$hog"
grep -Eq 'Maximum Used: [1-9]' output.log || fail 'the update does not state the peak'

# A task with an image has that cgroup as the root of its cgroup namespace.
mesos execute --name=image '--resources=cpus:1;mem:32' --docker_image=box \
    --command='cd /sys/fs/cgroup; echo $(cat /proc/self/cgroup memory.max cpu.max pids.max)' >image.log 2>&1
expect '^0::/ 67108864 110000 100000 64$' mesos logs image

# A task of a group, with cgroups of its own.
expect REASON_CONTAINER_LIMITATION_MEMORY mesos execute --task_group='{"tasks": [{
    "name": "nested", "task_id": {"value": "nested"}, "command": {"value": "'"$hog"'"},
    "container": {"type": "MESOS", "linux_info": {"share_cgroups": false}},
    "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}},
                  {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}}]}]}'

# The neighbour is unharmed, and its limit still applies after an agent restart.
kill -9 $agent
wait $agent
start_agent
expect '"mem_limit_bytes":67108864' statistics
expect 'neighbour +TASK_RUNNING' mesos tasks
touch "$(echo agent/slaves/latest/frameworks/*/executors/neighbour/runs/latest)/go"
eventually grep -q REASON_CONTAINER_LIMITATION_MEMORY neighbour.log
eventually no_cgroups

# Each task of a batch job has a cgroup of its own, which its user cannot change.
echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd
mount -o remount,nsdelegate /sys/fs/cgroup
mesos start batch --master=127.0.0.1 >batch.log 2>&1 &
batch() { mesos batch submit --user=nobody --mem=32 "$@"; }
eventually mesos batch list
batch --wait --image=box 'read own </proc/self/cgroup; cd /sys/fs/cgroup${own#0::}; echo $own $(cat memory.max cpu.max)'
expect '^0::/items/0 33554432 100000 100000$' mesos batch logs 1
batch --array=1-4 --cpus=2 'cd $MESOS_SANDBOX; case $MESOS_ARRAY_INDEX in
    1) until [ -e /tmp/go ]; do sleep 1; done ;;
    2) '"$hog"'; sleep 600 ;;
    3) setsid sleep 600 & echo $! >daemon; sleep 1 ;;
    4) touch /tmp/last; ! grep -qs sleep /proc/$(cat daemon)/cmdline && [ ! -w /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/memory.max ] ;;
esac'
eventually test -e /tmp/last
touch /tmp/go
expect 'exceeded its memory limit of 32MB' mesos batch wait 2
grep -q '3 of 4 tasks succeeded' output.log || fail 'other tasks have failed too'
batch 'touch /tmp/started; sleep 600'
eventually test -e /tmp/started
expect '/leaf/main$' mesos exec "$(mesos tasks | awk '/TASK_RUNNING/ {print $1}')" cat /proc/self/cgroup
mesos batch cancel 3
eventually no_cgroups

# A borrower has the lowest priority, and is evicted when an owner needs the memory.
kill -9 $agent
wait $agent
start_agent --resource_estimator=usage
mesos execute --task='{"name": "borrower", "task_id": {"value": "borrower"},
    "command": {"value": "cat /proc/self/oom_score_adj >/tmp/score; sleep 600"}, "resources": [
    {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}, "revocable": {}},
    {"name": "mem", "type": "SCALAR", "scalar": {"value": 560}, "revocable": {}}]}' >borrower.log 2>&1 &
eventually grep -qs 1000 /tmp/score
borrower=$(cgroups)
expect '^1 0$' echo "$(cat "$borrower/cpu.idle") $(cat "$borrower/memory.low")"
expect TASK_FINISHED mesos execute --name=owner '--resources=cpus:1;mem:300' \
    --command="dd if=/dev/zero bs=220M count=1 | while [ -d $borrower ]; do sleep 1; done"
eventually grep -q REASON_CONTAINER_PREEMPTED borrower.log
