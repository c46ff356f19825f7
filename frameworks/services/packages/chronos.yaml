name: chronos
package:
  version: "1.2.0"
  description: Chronos, which starts jobs on a schedule, with standbys
  tags: [cron, jobs, scheduler]
  tested: The `mesos` program of the same release
  notes: |
    The framework has the stack's name, and `mesos job` finds it. The instances elect a leader, and the others forward requests to it.
    Uninstalling kills its tasks, and keeps its state in the masters' log unless you add --destroy-data.
    In a cluster with users, an administrator must first create its principal, task/ROLE/STACK:
      mesos user add task/services/chronos --framework --no-password

options:
  instances: { type: integer, default: 2, minimum: 1, maximum: 9, description: "Number of schedulers, of which one leads" }
  master: { type: string, default: "127.0.0.1:5050", description: "Not needed, since the default stands for the task's own masters" }
  join_token_secret: { type: string, default: "", description: "A secret with a join token, for another principal than the task's" }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each scheduler }
  mem: { type: integer, default: 256, minimum: 64, description: Memory of each scheduler in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two schedulers on one agent }
  config: { type: map, default: {}, description: "Further flags of `mesos start chronos`, without dashes. A switch has an empty value." }

program:
  needs: [mesos, curl]
  provides: [curl]
  conda: [curl=8]
  version_command: mesos --version

services:
  scheduler:
    instances: "{{ options.instances }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [http]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    # With one scheduler on each agent, there is no place for another.
    update: { surge: false }
    framework: true
    teardown: true
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    command: |
      # On `mesos local` it uses that cluster's key, which is in the home directory.
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      exec mesos start chronos --master={{ options.master }} \
        {% for flag, value in options.config|items %}
        {{ "--" ~ flag ~ ("=" ~ value if value else "") }} \
        {% endfor %}
        --http_address="$SERVICE_HOST" --http_port="$PORT" \
        --mesos_framework_name={{ stack.name }} --zk_path=/{{ stack.name }}/state
    ready: &ping
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/ping"
    health: *ping
