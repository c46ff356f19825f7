name: marathon
package:
  version: "1.0.0"
  description: Marathon, which keeps services running, with standbys
  tags: [services, scheduler]
  tested: The `mesos` program of the same release
  notes: |
    The framework has the stack's name, and `mesos app` finds it. The instances elect a leader, and the others forward requests to it.
    Its state is in the masters' log, so uninstalling keeps that and leaves its tasks running. Remove its work first.
    Unless the agents have the cluster key, it needs a join token, which is valid for 90 days by default:
      mesos cluster token --role framework --principal marathon | mesos secret put services/marathon-token
    Then set `join_token_secret` to that name. In a cluster with users, the principal must be a user with the grant `framework`.

options:
  instances: { type: integer, default: 2, minimum: 1, maximum: 9, description: "Number of schedulers, of which one leads" }
  master: { type: string, default: "127.0.0.1:5050", description: "The masters, separated by commas, or a zk:// URL" }
  join_token_secret: { type: string, default: "", description: "A secret in the stack's role that holds a join token" }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each scheduler }
  mem: { type: integer, default: 512, minimum: 64, description: Memory of each scheduler in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two schedulers on one agent }
  config: { type: map, default: {}, description: "Further flags of `mesos start marathon`, without dashes. A switch has an empty value." }

program:
  needs: [mesos, curl]

services:
  scheduler:
    instances: "{{ options.instances }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [http]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    # With one scheduler on each agent, there is no place for another.
    update: { surge: false }
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    command: |
      # Without a token or /etc/mesos/cluster-key, it uses the key of `mesos local`, which is in the home directory.
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      exec mesos start marathon --master={{ options.master }} \
        {% for flag, value in options.config|items %}
        {{ "--" ~ flag ~ ("=" ~ value if value else "") }} \
        {% endfor %}
        --http_address="$SERVICE_HOST" --http_port="$PORT" \
        --framework_name={{ stack.name }} --zk=zk://unused/{{ stack.name }}
    ready: &ping
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/ping"
    health: *ping
