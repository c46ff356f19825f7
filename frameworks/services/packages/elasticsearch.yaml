name: elasticsearch
package:
  version: "1.1.0"
  description: Elasticsearch, a search engine for JSON documents
  tags: [search, database, data]
  tested: Elasticsearch 8.15.5, the integ-test-zip from Maven Central
  notes: |
    Clients connect to the addresses that `mesos service endpoints STACK` prints. Elasticsearch has no authentication or
    encryption here. It refuses to run as root, so add --user if the scheduler is root. Unless it listens on loopback, it needs
    vm.max_map_count=262144 and a limit of 65535 open files.
    Scaling down moves a node's shards to the others, and waits while an index has more copies than nodes would remain.
    What agents install is Elastic's minimal distribution, the only one on Maven Central. It indexes and searches, but lacks most
    modules, such as Painless, reindexing, the language analyzers and the page `/`. For those, set `image`, `url` or `path`.
    This package has no options for authentication, TLS or backups. A change of `version` only restarts the instances in turn,
    so follow Elasticsearch's upgrade guide.
options:
  version: { type: string, default: "8.15.5", description: "The version of Elasticsearch to install. If you set it, PATH is not searched." }
  java: { type: string, default: "21", description: "The version of Java to install. If you set it, PATH is not searched." }
  nodes: { type: integer, default: 3, minimum: 1, maximum: 100, description: Number of nodes }
  cpus: { type: number, default: 0.5, minimum: 0.1, description: CPUs of each node }
  mem: { type: integer, default: 2048, minimum: 768, description: Memory of each node in MiB. Half of it is the Java heap. }
  volume: { type: integer, default: 4096, minimum: 256, description: Size of each node's volume in MiB. }
  disk: { type: integer, default: 0, minimum: 0, description: "Replaces `volume`, unless it is 0" }
  one_per_agent: { type: boolean, default: true, description: Never put two nodes on one agent }
  java_options: { type: string, default: "", description: More options for the JVM }
  config: { type: map, default: {}, description: "Settings for elasticsearch.yml, such as config.action.auto_create_index=false" }
program:
  needs: [bash, curl]
  provides: [elasticsearch]
  conda: ["openjdk={{ options.java }}", curl=8]
  maven: ["org.elasticsearch.distribution.integ-test-zip:elasticsearch:{{ options.version }}:zip"]
  version_command: |
    . ./api.sh
    api GET '_nodes/_local?filter_path=nodes.*.version' 2>/dev/null | sed -n 's/.*"version":"\([^"]*\).*/\1/p'
security: { auth: false }
services:
  node:
    stateful: true
    instances: "{{ options.nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk or options.volume }}"
    ports: [http, transport]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    kill_grace: 60s
    update: { timeout: 30mins }
    files:
      config/elasticsearch.yml: |
        cluster.name: {{ stack.name }}
        node.name: {{ instance.name }}
        node.attr.instance: {{ instance.name }}
        network.host: {{ instance.host }}
        http.port: {{ instance.ports.http }}
        transport.port: {{ instance.ports.transport }}
        path.data: ${SERVICE_DATA}/elasticsearch
        path.logs: ${ES_PATH_CONF}/../logs
        discovery.seed_providers: file
        {% if instance.index == 0 and (not instance.replaces or peers | length == 1) %}
        cluster.initial_master_nodes: [{{ instance.name }}]
        {% endif %}
        {% if "xpack.security.enabled" not in options.config %}
        xpack.security.enabled: false
        {% endif %}
        {% for key, value in options.config | items %}
        {{ key }}: {{ value }}
        {% endfor %}
      config/unicast_hosts.txt: |
        {% for peer in peers %}
        {{ peer.addresses.transport }}
        {% endfor %}
      config/jvm.options: |
        -Xms{{ service.mem // 2 }}m
        -Xmx{{ service.mem // 2 }}m
        -XX:+UseG1GC
        -XX:+ExitOnOutOfMemoryError
        -Djava.io.tmpdir=${ES_TMPDIR}
      config/log4j2.properties: |
        appender.console.type = Console
        appender.console.name = console
        appender.console.layout.type = PatternLayout
        appender.console.layout.pattern = %d{ISO8601} %p %c{1.} %m%n
        rootLogger.level = info
        rootLogger.appenderRef.console.ref = console
      api.sh: |
        api() { # method, path, options for curl
            method=$1 path=$2
            shift 2
            curl -sSfg --noproxy '*' -X "$method" -H 'Content-Type: application/json' http://{{ instance.addresses.http }}/"$path" "$@"
        }
        exclude() { # a JSON string with the instance that must hold no shard, or null
            api PUT _cluster/settings -o /dev/null -d "{\"persistent\": {\"cluster.routing.allocation.exclude.instance\": $1} }"
            api DELETE '_cluster/voting_config_exclusions?wait_for_removal=false'
        }
    command: |
      if [ "$(id -u)" = 0 ]; then
          echo "Elasticsearch refuses to run as root; uninstall it with --destroy-data, and install it with --user NAME" >&2
          exit 1
      fi
      mkdir -p tmp logs
      export ES_PATH_CONF="$PWD/config" ES_TMPDIR="$PWD/tmp" ES_JAVA_OPTS={{ options.java_options }}
      if [ "$SERVICE_SOURCE" = installed ]; then
          jar xf "$SERVICE_PROGRAM"/jars/elasticsearch-*.zip && mv elasticsearch-* program && chmod +x program/bin/* || exit
          export ES_JAVA_HOME="$JAVA_HOME" PATH="$PWD/program/bin:$PATH"
      fi
      exec elasticsearch
    # A node is ready once no shard is left to recover. From then on, the failure of another node does not make it unready.
    ready:
      command: |
        . ./api.sh
        [ ! -e recovered ] || { api GET '_cat/master?local=true' -o /dev/null; exit; }
        api GET '_cluster/health?wait_for_events=languid&master_timeout=10s&timeout=10s' -o health.json || exit
        for count in initializing_shards delayed_unassigned_shards number_of_in_flight_fetch; do
            grep -q "\"$count\":0," health.json || exit
        done
        touch recovered
    role_probe:
      command: |
        . ./api.sh
        master=$(api GET '_cat/master?h=node&local=true') || exit
        if [ "$master" = {{ instance.name }} ]; then echo master; else echo data; fi
    hooks:
      join: |
        . ./api.sh
        until api GET _cluster/health -o /dev/null 2>/dev/null; do sleep 1; done
        exclude null
      # Fails, and so is repeated, until the node holds no shard.
      leave: |
        . ./api.sh
        exclude '"{{ instance.name }}"'
        api GET '_cat/shards?h=node,index' -o shards.txt
        held=$(awk -v node={{ instance.name }} '$1 == node { print $NF }' shards.txt | sort -u | head -n 5 | xargs)
        if [ -n "$held" ]; then
            echo "waiting for shards of $held to move; each index needs as many remaining nodes as it has copies"
            exit 1
        fi
        api POST '_cluster/voting_config_exclusions?node_names={{ instance.name }}'
      # Elasticsearch rereads unicast_hosts.txt by itself.
      reload: "true"
