# For tests/vm/systemd: installs the .deb files, runs tasks, restarts the agent, upgrades the packages and reboots.
export HOME=/root
trap '[ $? = 0 ] || journalctl --no-pager -n 80 -u mesos-master -u mesos-slave -u marathon' EXIT

await() {
    local deadline=$((SECONDS + 120))
    until eval "$1"; do
        [ $SECONDS -lt $deadline ]
        sleep 2
    done
}
running='curl -fs localhost:5050/master/tasks | grep -q TASK_RUNNING'
starts() { [ "$(wc -l </starts)" = "$1" ]; }
untouched() {
    await "$running"
    mesos-execute --master="$MASTER" --name="$1" --command=true
    starts 1
    kill -0 "$(cat /starts)"
}

if [ -e /starts ]; then
    await 'starts 2'
    await "$running"
    dpkg --remove marathon mesos
    [ "$(systemctl is-active mesos-master)" = inactive ]
    echo 'The script passed.'
    exec systemctl poweroff
fi

apt-get -y install --no-install-recommends /packages/mesos_*.deb /packages/marathon_*.deb
echo '5mins' >/etc/mesos-slave/executor_registration_timeout
service marathon start
service mesos-slave start
service mesos-master start
await 'curl -fs localhost:5050/master/frameworks | grep -q marathon'
await 'curl -fs localhost:5050/master/slaves | grep -q agent_address'
await 'curl -fs localhost:8080/v2/apps | grep -F "\"apps\":[]"'

MASTER=$(mesos-resolve "$(cat /etc/mesos/zk)" 2>/dev/null)
[ "$MASTER" = 127.0.0.1:5050 ]
mesos-execute --master="$MASTER" --name=cluster-test --command='sleep 5'
mesos doctor

curl -fsS -H 'Content-Type: application/json' localhost:8080/v2/apps \
    -d '{"id": "idle", "cpus": 0.1, "mem": 64, "cmd": "echo $$ >>/starts; exec sleep 10000"}'
await '[ -s /starts ]'
grep '^0::/mesos/' "/proc/$(cat /starts)/cgroup"
systemctl restart mesos-slave
untouched after-restart

agent=$(systemctl show --value -p MainPID mesos-slave) key=$(cksum /etc/mesos/cluster-key)
dpkg --install /packages/mesos_*.deb
[ "$(systemctl show --value -p MainPID mesos-slave)" != "$agent" ]
[ "$(cksum /etc/mesos/cluster-key)" = "$key" ]
untouched after-upgrade

systemctl enable mesos-master mesos-slave marathon
exec systemctl reboot
