name: storm
package:
  version: "1.2.0"
  description: Apache Storm, which processes streams, with Nimbus and supervisors
  tags: [streaming, analytics]
  tested: Storm 2.8.0 from Maven Central
  notes: |
    Clients need no authentication, and a topology can run any code as the stack's user, and so read ZooKeeper's password.
    `mesos service endpoints storm.nimbus` prints HOST:PORT. Submit a topology with:
      storm jar -c 'nimbus.seeds=["HOST"]' -c nimbus.thrift.port=PORT TOPOLOGY.jar CLASS
    Topologies keep running while Nimbus is down, but get no new workers. Its volume holds their code, so do not `replace` or scale
    it: if its agent is lost, uninstall with --destroy-data, install, and submit the topologies again.
    The workers' logs are in the supervisors' sandboxes, below logs/. This package does not run Storm's web UI.
    An installed Storm has only the daemons. The command `storm` is in Storm's distribution.
    This package has no options for authentication, TLS or backups. A change of `version` only restarts the instances in turn,
    so follow Storm's upgrade guide.

options:
  version: { type: string, default: "2.8.0", description: "The version of Storm to install. If you set it, PATH is not searched." }
  java: { type: string, default: "17", description: "The version of Java to install. If you set it, PATH is not searched." }
  zookeeper: { type: string, default: zookeeper, description: The stack of the package zookeeper that holds Storm's state }
  supervisors: { type: integer, default: 3, minimum: 1, maximum: 1000, description: Number of supervisors }
  slots: { type: integer, default: 2, minimum: 1, maximum: 4, description: Most workers of each supervisor }
  supervisor_cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of each supervisor with its workers }
  supervisor_mem: { type: integer, default: 2560, minimum: 512, description: Memory of each supervisor with its workers in MiB }
  nimbus_cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of Nimbus }
  nimbus_mem: { type: integer, default: 1024, minimum: 256, description: Memory of Nimbus in MiB. Half of it is the Java heap. }
  nimbus_disk: { type: integer, default: 2048, minimum: 256, description: Size of Nimbus' volume in MiB }
  disk: { type: integer, default: 0, minimum: 0, description: "Replaces `nimbus_disk`, unless it is 0" }
  java_options: { type: string, default: "", description: "Further options for the JVMs, including the workers'" }
  config: { type: map, default: {}, description: Further settings for storm.yaml. Each value is YAML. }

program:
  needs: [java]
  provides: [storm]
  conda: ["openjdk={{ options.java }}"]
  maven: ["org.apache.storm:storm-server:{{ options.version }}", "org.apache.storm:storm-client:{{ options.version }}"]
  version_command: cat version 2>/dev/null

security: { auth: false, binds_all_addresses: true }

services:
  nimbus:
    stateful: true
    cpus: "{{ options.nimbus_cpus }}"
    mem: "{{ options.nimbus_mem }}"
    volume: "{{ options.disk or options.nimbus_disk }}"
    ports: [thrift]
    depends_on: { zookeeper: "{{ options.zookeeper }}.server" }
    env:
      JAVA_OPTIONS: "-Xmx{{ service.mem // 2 }}m {{ options.java_options }}"
    command: exec sh storm.sh nimbus.Nimbus nimbus.yaml
    ready: { tcp: thrift }
    files:
      nimbus.yaml: |
        nimbus.seeds: [{{ instance.host }}]
        nimbus.thrift.port: {{ instance.ports.thrift }}
        # A restarted Nimbus assigns nothing until all known supervisors have reported, and a replaced one never does.
        supervisor.worker.heartbeats.max.timeout.secs: 90
      common.yaml: &common |
        # Storm appends its one port to each entry, but every server has its own. So a single entry lists them all.
        storm.zookeeper.servers:
          - {{ (dependencies.zookeeper.instances[1:]|map(attribute="addresses.client")|list + [dependencies.zookeeper.instances[0].host])|join(",") }}
        storm.zookeeper.port: {{ dependencies.zookeeper.instances[0].ports.client }}
        storm.zookeeper.root: {{ "/storm-" ~ stack.id }}
        storm.local.hostname: {{ instance.host }}
        worker.childopts: {{ "-Xmx%HEAP-MEM%m " ~ options.java_options }}
        topology.worker.logwriter.childopts: {{ "-Xmx64m " ~ options.java_options }}
      settings: &settings |
        {% for key, value in options.config|items %}
        {{ key }}: {{ value }}
        {% endfor %}
      conf/cluster.xml: &logging |
        <Configuration>
          <Appenders><Console name="console"><PatternLayout pattern="%d %p %c{1}: %m%n"/></Console></Appenders>
          <Loggers><Root level="info"><AppenderRef ref="console"/></Root></Loggers>
        </Configuration>
      storm.sh: &script |
        # Starts a daemon as `storm` does, but with its configuration, logs and data in the sandbox.
        set -eu
        home=${SERVICE_PROGRAM:-}
        if [ "$SERVICE_SOURCE" = installed ]; then
          # Storm's distribution has a second directory with the jars of the workers.
          home=$PWD/program
          mkdir "$home"
          ln -s "$SERVICE_PROGRAM/jars" "$home/lib"
          ln -s lib "$home/lib-worker"
        elif [ -z "$home" ] && script=$(command -v storm); then
          home=$(dirname "$(readlink -f "$script")")/..
        fi
        if ! ls "$home"/lib/storm-server-*.jar >/dev/null 2>&1; then
          echo "cannot find Storm; put storm on PATH, or set the option path to the directory with lib/storm-server-*.jar" >&2
          exit 1
        fi
        basename "$home"/lib/storm-server-*.jar .jar | sed s/storm-server-// >version
        if [ -n "${ZOOKEEPER_URL:-}" ]; then
          login=${ZOOKEEPER_URL#*://}
          login=${login%@*}
          module=org.apache.storm.shade.org.apache.zookeeper.server.auth.DigestLoginModule
          printf 'Client { %s required username="%s" password="%s"; };\n' $module "${login%%:*}" "${login#*:}" >private/jaas.conf
          # If java.security.auth.login.config named the file, Storm would set ACLs that bind its nodes to this login.
          echo "login.config.url.1=file:$SERVICE_PRIVATE/jaas.conf" >private/java.security
          # The workers inherit this variable.
          export JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} '-Djava.security.properties=$SERVICE_PRIVATE/java.security'"
          JAVA_TOOL_OPTIONS="$JAVA_TOOL_OPTIONS -Dzookeeper.fips-mode=false -Dzookeeper.sasl.client.canonicalize.hostname=false"
        fi
        export STORM_CONF_DIR="$PWD/conf"
        # Storm takes a relative path to be in its own directory.
        cat - common.yaml "$2" settings >conf/storm.yaml <<END
        storm.local.dir: $PWD/data
        storm.metricstore.rocksdb.location: $PWD/data/metrics
        storm.log4j2.conf.dir: $PWD/conf
        END
        exec java $JAVA_OPTIONS -XX:+ExitOnOutOfMemoryError -Djava.deserialization.disabled=true \
          -Dstorm.home="$home" -Dstorm.log.dir="$PWD/logs" -Dlog4j.configurationFile=conf/cluster.xml \
          -cp "$home/lib/*:$home/extlib/*:$home/extlib-daemon/*:conf" "org.apache.storm.daemon.$1"

  supervisor:
    instances: "{{ options.supervisors }}"
    cpus: "{{ options.supervisor_cpus }}"
    mem: "{{ options.supervisor_mem }}"
    ports: [thrift, slot0, slot1, slot2, slot3]
    depends_on: { nimbus: nimbus, zookeeper: "{{ options.zookeeper }}.server" }
    update: { surge: false }
    env:
      JAVA_OPTIONS: "-Xmx256m {{ options.java_options }}"
    command: exec sh storm.sh supervisor.Supervisor supervisor.yaml
    ready: { tcp: thrift }
    files:
      supervisor.yaml: |
        nimbus.seeds: [{{ dependencies.nimbus.instances[0].host }}]
        nimbus.thrift.port: {{ dependencies.nimbus.instances[0].ports.thrift }}
        supervisor.thrift.port: {{ instance.ports.thrift }}
        supervisor.slots.ports: {{ [instance.ports.slot0, instance.ports.slot1, instance.ports.slot2, instance.ports.slot3][:options.slots] }}
        supervisor.memory.capacity.mb: {{ service.mem - 256 }}
        # In hundredths of a CPU.
        supervisor.cpu.capacity: {{ service.cpus / 0.01 }}
      common.yaml: *common
      settings: *settings
      conf/cluster.xml: *logging
      conf/worker.xml: |
        <Configuration shutdownHook="disable">
          <Properties><Property name="file">${sys:workers.artifacts}/${sys:storm.id}/${sys:worker.port}/worker.log</Property></Properties>
          <Appenders>
            <RollingFile name="file" fileName="${file}" filePattern="${file}.%i.gz">
              <PatternLayout pattern="%d %p %c{1}: %m%n"/>
              <SizeBasedTriggeringPolicy size="100 MB"/>
            </RollingFile>
          </Appenders>
          <Loggers><Root level="info"><AppenderRef ref="file"/></Root></Loggers>
        </Configuration>
      storm.sh: *script
