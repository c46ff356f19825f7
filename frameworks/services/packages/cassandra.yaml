name: cassandra
package:
  version: "1.1.0"
  description: Apache Cassandra, a partitioned and replicated database
  tags: [database, nosql, data]
  tested: Cassandra 5.0.6 from Maven Central
  notes: |
    Clients connect to the addresses that `mesos service endpoints STACK` prints. Cassandra has no authentication or encryption here.
    Each node has its own port, which needs a driver for Cassandra 4 or later. The data center is named datacenter1.
    Run `nodetool repair` regularly, and `nodetool cleanup` after scaling up:
      mesos exec cassandra.node-0 sh run.sh nodetool repair
    Scaling down decommissions a node, and waits while a keyspace has more replicas than nodes would remain. If the node returns,
    it starts empty, and keeps its old files in left-TIME on its volume.
    Cassandra 5.0 needs Java 11 or 17. An installed Cassandra has no cqlsh.
    This package has no options for authentication, TLS or backups. A change of `version` only restarts the instances in turn,
    so follow Cassandra's upgrade guide.
options:
  version: { type: string, default: "5.0.6", description: "The version of Cassandra to install. If you set it, PATH is not searched." }
  java: { type: string, default: "17", description: "The version of Java to install. If you set it, PATH is not searched." }
  java_home: { type: string, default: "", description: "The directory of the Java to run, in place of the installed one or that on PATH" }
  nodes: { type: integer, default: 3, minimum: 1, maximum: 100, description: Number of nodes }
  cpus: { type: number, default: 0.5, minimum: 0.1, description: CPUs of each node }
  mem: { type: integer, default: 4096, minimum: 1024, description: Memory of each node in MiB. Half of it is the Java heap. }
  volume: { type: integer, default: 4096, minimum: 512, description: Size of each node's volume in MiB. }
  disk: { type: integer, default: 0, minimum: 0, description: "Replaces `volume`, unless it is 0" }
  one_per_agent: { type: boolean, default: true, description: Never put two nodes on one agent }
  java_options: { type: string, default: "", description: More options for the JVM }
  config: { type: map, default: {}, description: "Settings for cassandra.yaml, such as config.concurrent_writes=64" }
program:
  needs: [bash]
  provides: [cassandra, nodetool]
  conda: ["openjdk={{ options.java }}"]
  maven: ["org.apache.cassandra:cassandra-all:{{ options.version }}"]
  version_command: sh run.sh cassandra -v
security: { auth: false }
services:
  node:
    stateful: true
    instances: "{{ options.nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk or options.volume }}"
    ports: [client, storage, jmx]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    # Only one node may bootstrap at a time.
    start: ordered
    kill_grace: 60s
    # A new node first copies its share of the data.
    update: { timeout: 24hrs }
    env:
      CASSANDRA_LOG_DIR: logs
    files:
      logback.xml: |
        <configuration>
          <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
            <encoder><pattern>%date %level %logger{0} %message%n</pattern></encoder>
          </appender>
          <root level="${level}"><appender-ref ref="console"/></root>
        </configuration>
      run.sh: |
        # Runs `cassandra` or `nodetool`. Maven has only the jars, without those scripts.
        {% if options.java_home %}
        export JAVA_HOME={{ options.java_home }} PATH={{ options.java_home }}/bin:"$PATH"
        {% endif %}
        program=$1
        shift
        [ "$program" != nodetool ] || set -- -p "$PORT_JMX" "$@"
        [ "${SERVICE_SOURCE:-}" = installed ] || exec "$program" "$@"

        export CLASSPATH="$(printf %s: "$SERVICE_PROGRAM"/jars/*.jar)"
        options="-Dlogback.configurationFile=logback.xml -Djava.net.preferIPv4Stack=true"
        for package in java.io java.lang java.lang.reflect java.math java.net java.nio java.util java.util.concurrent \
            java.util.concurrent.atomic jdk.internal.misc jdk.internal.ref sun.nio.ch; do
            options="$options --add-opens=java.base/$package=ALL-UNNAMED"
        done
        for package in java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.management/com.sun.jmx.remote.security \
            java.management.rmi/com.sun.jmx.remote.internal.rmi jdk.management/com.sun.management.internal; do
            options="$options --add-opens=$package=ALL-UNNAMED"
        done
        tool="java $options -Dlevel=ERROR -Xmx128m -XX:TieredStopAtLevel=1 org.apache.cassandra.tools"
        [ "$program" != nodetool ] || exec $tool.NodeTool "$@"
        [ "$1" != -v ] || exec $tool.GetVersion
        # The first arguments are -f and -R.
        shift 2
        exec java $options -javaagent:"$(echo "$SERVICE_PROGRAM"/jars/jamm-*.jar)" -Dlevel=INFO -Dcassandra-foreground=yes \
            -Xmx"$MAX_HEAP_SIZE" -XX:MaxDirectMemorySize="$MAX_DIRECT_MEMORY_SIZE" -XX:+ExitOnOutOfMemoryError \
            $JVM_EXTRA_OPTS "$@" org.apache.cassandra.service.CassandraDaemon
      settings.yaml: |
        cluster_name: {{ stack.name }}
        listen_address: {{ instance.host }}
        rpc_address: {{ instance.host }}
        storage_port: {{ instance.ports.storage }}
        native_transport_port: {{ instance.ports.client }}
        partitioner: org.apache.cassandra.dht.Murmur3Partitioner
        endpoint_snitch: SimpleSnitch
        num_tokens: 16
        allocate_tokens_for_local_replication_factor: 3
        commitlog_sync: periodic
        commitlog_sync_period: 10s
        commitlog_total_space: {{ ((options.disk or options.volume) // 4) ~ "MiB" }}
        disk_failure_policy: die
        commit_failure_policy: die
        {% for key, value in options.config | items %}
        {{ key }}: {{ value }}
        {% endfor %}
      # A node that is its own seed joins without fetching its data, but can start while all others are down.
      # So only the node that founds the ring, and those that have joined it, list themselves.
      configure.sh: |
        seeds={{ peers[:3] | rejectattr('index', 'eq', instance.index) | map(attribute='addresses.storage') | join(',') }}
        {% if instance.index == 0 and (not instance.replaces or peers | length == 1) %}
        seeds=$seeds,{{ instance.addresses.storage }}
        {% else %}
        [ ! -e data/cassandra/joined ] || seeds=$seeds,{{ instance.addresses.storage }}
        {% endif %}
        cat - settings.yaml >cassandra.yaml <<END
        seed_provider:
          - class_name: org.apache.cassandra.locator.SimpleSeedProvider
            parameters: [seeds: "${seeds#,}"]
        END
    command: |
      set -e
      # Rows from before a decommission could undo later deletions.
      [ ! -e data/cassandra/left ] || mv data/cassandra "data/left-$(date +%s)"
      sh configure.sh
      set -- -Dcassandra.config="file://$PWD/cassandra.yaml" -Dcassandra.storagedir=data/cassandra \
          -Dcassandra.jmx.local.port="$PORT_JMX"
      {% if instance.replaces %}
      # Cassandra's replace_address needs one storage port for all nodes. So this node joins as a new one, and removes the old one.
      [ -e data/replaced ] || set -- "$@" -Dcassandra.consistent.rangemovement=false \
          -Dcassandra.skip_schema_check_for_endpoints={{ instance.replaces.addresses.storage }}
      {% endif %}
      export MAX_HEAP_SIZE={{ service.mem // 2 }}M MAX_DIRECT_MEMORY_SIZE={{ service.mem // 4 }}M
      export JVM_EXTRA_OPTS={{ options.java_options }}
      exec sh run.sh cassandra -f -R "$@"
    # A node opens this port when it has its data and its gossip has settled.
    ready:
      command: "bash -c ': </dev/tcp/$SERVICE_HOST/$PORT_CLIENT' 2>/dev/null"
    hooks:
      timeout: 24hrs
      join: |
        until bash -c ': </dev/tcp/$SERVICE_HOST/$PORT_CLIENT' 2>/dev/null; do sleep 1; done
        touch data/cassandra/joined
        {% if instance.replaces %}
        [ ! -e data/replaced ] || exit 0
        sh run.sh nodetool --print-port status >status.txt
        old=$(awk -v old={{ instance.replaces.addresses.storage }} '$1 !~ /^U/ && $2 == old { print $(NF - 1) }' status.txt)
        [ -z "$old" ] || sh run.sh nodetool removenode "$old"
        # The node has copied each range from one replica, which may have missed writes.
        sh run.sh nodetool repair --full
        touch data/replaced
        {% endif %}
      leave: |
        [ -e data/cassandra/left ] || sh run.sh nodetool decommission
        touch data/cassandra/left
      reload: |
        sh -e configure.sh
        sh run.sh nodetool reloadseeds
