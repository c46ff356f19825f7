# Kills a test's processes when its standard input closes, which also happens if the test is killed.
#
# The input has two lines: a tag and a directory. They are not arguments, so that this script does not find itself.
# It kills each process that has the tag in its command line or environment, or works in the directory, and its descendants.
# Then it removes the cgroups that the killed agents have left.
# shellcheck shell=sh

read -r tag && read -r directory && [ -n "$tag" ] && [ -n "$directory" ] || exit 2
while read -r _; do :; done

find_processes() {
    {
        echo "$tag" | grep --files-with-matches --fixed-strings --file=- /proc/[0-9]*/cmdline /proc/[0-9]*/environ
        find /proc/[0-9]*/cwd -maxdepth 0 -lname "$directory" -o -lname "$directory/*"
    } | cut -d/ -f3 | sort -u
}

kill_tree() { # pid
    [ "$1" != "$PPID" ] || return 0
    children=$(cat "/proc/$1"/task/*/children)
    kill -KILL "$1"
    for child in $children; do
        kill_tree "$child"
    done
}

# A process may fork before it is killed, so repeat until none is found.
for _ in $(seq 50); do
    found=$(find_processes)
    [ -n "$found" ] || break
    for pid in $found; do
        kill_tree "$pid"
    done
    sleep 0.02
done

# All tests share the default root, so only the containers' records tell whose a cgroup is.
cgroups=$(find "$directory" -xdev -name slaves -prune -o -path '*/meta/containers/*' \
    -exec grep --no-filename --only-matching '"path":"mesos/[^"/]*"' {} + | cut -d'"' -f4 | sort -u)
for cgroup in $cgroups; do
    for path in "/sys/fs/cgroup/$cgroup" /sys/fs/cgroup/*/"$cgroup"; do
        # A cgroup is busy until its killed processes have exited.
        for _ in $(seq 50); do
            [ -d "$path" ] || break
            find "$path" -depth -type d -exec rmdir {} + || sleep 0.02
        done
    done
done
[ -z "$cgroups" ] || rmdir /sys/fs/cgroup/mesos /sys/fs/cgroup/*/mesos
exit 0
