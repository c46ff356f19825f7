name: hdfs
package:
  version: "1.2.0"
  description: The Hadoop Distributed File System, with a standby NameNode and automatic failover
  tags: [storage, filesystem, hadoop]
  tested: Hadoop 3.4.1 from Maven Central
  notes: |
    The file system is hdfs://STACK. Clients need no authentication, and can act as any user.
    Clients, and agents that fetch hdfs:// URIs, need this configuration in HADOOP_CONF_DIR, and again after a NameNode was replaced:
      curl -sSf "http://$(mesos service endpoints hdfs.name --port http | cut -d, -f1)/conf" |
        sed 's|>hdfs://[^<]*<|>hdfs://hdfs<|' | tee core-site.xml > hdfs-site.xml
    Scaling hdfs.data down first copies the blocks elsewhere, so it cannot end with fewer DataNodes than `replication`.
    After scaling up, run `hdfs balancer` to move existing blocks. Do not scale hdfs.journal or hdfs.name.
    Replace one instance at a time. A new DataNode is ready when HDFS has given up the old one, by default after up to 16 minutes.
    The NameNodes hold the only copies of the directory tree, so never replace both.
    A DataNode does not know the size of its volume, and uses the free space of the agent's disk.
    Each DataNode has the command `hdfs`: mesos exec hdfs.data-0 sh run.sh dfs -ls /
    This package has no options for authentication, TLS or backups. A change of `version` only restarts the instances in turn,
    so follow Hadoop's upgrade guide.

options:
  version: { type: string, default: "3.4.1", description: "The version of Hadoop to install. If you set it, PATH is not searched." }
  java: { type: string, default: "17", description: "The version of Java to install. If you set it, PATH is not searched." }
  java_home: { type: string, default: "", description: "The directory of the Java to run, in place of the installed one or that on PATH" }
  zookeeper: { type: string, default: zookeeper, description: The stack of the package zookeeper that elects the active NameNode }
  data_nodes: { type: integer, default: 3, minimum: 1, maximum: 100, description: Number of DataNodes }
  replication: { type: integer, default: 3, minimum: 1, description: Default number of copies of a block }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each instance }
  journal_mem: { type: integer, default: 512, minimum: 256, description: Memory of each JournalNode in MiB. Half of it is the Java heap. }
  name_mem: { type: integer, default: 2048, minimum: 512, description: Memory of each NameNode in MiB. Half of it is the Java heap. }
  data_mem: { type: integer, default: 1024, minimum: 256, description: Memory of each DataNode in MiB. Half of it is the Java heap. }
  journal_disk: { type: integer, default: 1024, minimum: 256, description: Size of each JournalNode's volume in MiB }
  name_disk: { type: integer, default: 2048, minimum: 256, description: Size of each NameNode's volume in MiB }
  data_disk: { type: integer, default: 4096, minimum: 256, description: Size of each DataNode's volume in MiB }
  disk: { type: integer, default: 0, minimum: 0, description: "Replaces `data_disk`, unless it is 0" }
  one_per_agent: { type: boolean, default: true, description: Never run two instances of a service on one agent }
  java_options: { type: string, default: "", description: Further options for the JVMs }
  config: { type: map, default: {}, description: Further settings for hdfs-site.xml }

program:
  needs: [curl]
  provides: [hdfs]
  # The packages hdfs and yarn have the same lists, so that they share an installation.
  conda: ["openjdk={{ options.java }}", curl=8]
  maven:
    - "org.apache.hadoop:hadoop-common:{{ options.version }}"
    - "org.apache.hadoop:hadoop-hdfs:{{ options.version }}"
    - "org.apache.hadoop:hadoop-hdfs-client:{{ options.version }}"
    - "org.apache.hadoop:hadoop-hdfs:{{ options.version }}:jar:tests"
    - "org.apache.hadoop:hadoop-yarn-server-resourcemanager:{{ options.version }}"
    - "org.apache.hadoop:hadoop-yarn-server-nodemanager:{{ options.version }}"
    - "org.apache.hadoop:hadoop-yarn-server-timelineservice:{{ options.version }}"
    - "org.apache.hadoop:hadoop-mapreduce-client-app:{{ options.version }}"
    - "org.apache.hadoop:hadoop-mapreduce-client-jobclient:{{ options.version }}"
    # Otherwise Maven picks an older version than Hadoop ships.
    - com.fasterxml.jackson.core:jackson-core:2.12.7
  version_command: sh run.sh version | grep '^Hadoop'

security: { auth: false }

services:
  journal:
    stateful: true
    instances: 3
    cpus: "{{ options.cpus }}"
    mem: "{{ options.journal_mem }}"
    volume: "{{ options.journal_disk }}"
    ports: [rpc, http]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env: &env
      HADOOP_HEAPSIZE_MAX: "{{ service.mem // 2 }}m"
      # Java 17 needs --add-opens, and Java 8 must ignore it.
      HADOOP_OPTS: >-
        -Djava.net.preferIPv4Stack=true -XX:+ExitOnOutOfMemoryError
        -XX:+IgnoreUnrecognizedVMOptions --add-opens=java.base/java.lang=ALL-UNNAMED {{ options.java_options }}
    command: exec sh hdfs.sh journal_start
    ready: { command: sh hdfs.sh journal_ready }
    hooks:
      init: sh hdfs.sh journal_init
      # A JournalNode needs its peers only to fill gaps in its log, and the remaining one is enough for that.
      reload: "true"
    files: &files
      conf/core-site.xml: |
        <configuration>
          <property><name>fs.defaultFS</name><value>hdfs://{{ stack.name }}</value></property>
        </configuration>
      conf/hdfs-site.xml: |
        <configuration>
          <property><name>dfs.nameservices</name><value>{{ stack.name }}</value></property>
          {% if service.name != "data" %}
          <property>
            <name>dfs.namenode.shared.edits.dir</name>
            <value>qjournal://{{ (peers if service.name == "journal" else dependencies.journal.instances)|map(attribute="addresses.rpc")|join(";") }}/edits</value>
          </property>
          {% endif %}

          {% if service.name != "journal" %}
          <property><name>dfs.ha.namenodes.{{ stack.name }}</name><value>nn0,nn1</value></property>
          <property>
            <name>dfs.client.failover.proxy.provider.{{ stack.name }}</name>
            <value>org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider</value>
          </property>
          <property><name>dfs.replication</name><value>{{ options.replication }}</value></property>
          <!-- With few DataNodes, a writer finds no substitute for one that restarts. It then goes on with the others. -->
          <property><name>dfs.client.block.write.replace-datanode-on-failure.best-effort</name><value>true</value></property>
          {% endif %}

          {% if service.name == "journal" %}
          <property><name>dfs.journalnode.edits.dir</name><value>${env.SERVICE_DATA}/journal</value></property>
          <property><name>dfs.journalnode.rpc-address</name><value>{{ instance.addresses.rpc }}</value></property>
          <property><name>dfs.journalnode.http-address</name><value>{{ instance.addresses.http }}</value></property>
          <!-- A JournalNode lacks the segments from while it was down, and a NameNode reads the log from any two of them. -->
          <property><name>dfs.journalnode.sync.interval</name><value>5000</value></property>
          {% elif service.name == "name" %}
          {% for node in peers %}
          <property><name>dfs.namenode.rpc-address.{{ stack.name }}.nn{{ node.index }}</name><value>{{ node.addresses.rpc }}</value></property>
          <property><name>dfs.namenode.http-address.{{ stack.name }}.nn{{ node.index }}</name><value>{{ node.addresses.http }}</value></property>
          <property><name>dfs.ha.zkfc.port.{{ stack.name }}.nn{{ node.index }}</name><value>{{ node.ports.controller }}</value></property>
          {% endfor %}
          <property><name>dfs.ha.namenode.id</name><value>nn{{ instance.index }}</value></property>
          <property><name>dfs.namenode.name.dir</name><value>file://${env.SERVICE_DATA}/name</value></property>
          <property><name>dfs.hosts.exclude</name><value>data/leaving</value></property>
          <property><name>dfs.namenode.datanode.registration.ip-hostname-check</name><value>false</value></property>
          <property><name>dfs.ha.automatic-failover.enabled</name><value>true</value></property>
          <property><name>ha.zookeeper.quorum</name><value>{{ dependencies.zookeeper.instances|map(attribute="addresses.client")|join(",") }}</value></property>
          <property><name>ha.zookeeper.parent-znode</name><value>/hadoop-ha/{{ stack.id }}</value></property>
          <!-- The JournalNodes accept only one writer, so the former active NameNode need not be killed. -->
          <property><name>dfs.ha.fencing.methods</name><value>shell(true)</value></property>
          <!-- A restarted JournalNode takes part again from the next segment of the log. -->
          <property><name>dfs.ha.log-roll.period</name><value>30s</value></property>
          <property><name>dfs.ha.tail-edits.period</name><value>5s</value></property>
          {% else %}
          {% for node in dependencies.name.instances %}
          <property><name>dfs.namenode.rpc-address.{{ stack.name }}.nn{{ node.index }}</name><value>{{ node.addresses.rpc }}</value></property>
          {% endfor %}
          <property><name>dfs.datanode.data.dir</name><value>file://${env.SERVICE_DATA}/blocks</value></property>
          <property><name>dfs.datanode.hostname</name><value>{{ instance.host }}</value></property>
          <property><name>dfs.datanode.address</name><value>{{ instance.addresses.transfer }}</value></property>
          <property><name>dfs.datanode.ipc.address</name><value>{{ instance.addresses.rpc }}</value></property>
          <property><name>dfs.datanode.http.address</name><value>{{ instance.addresses.http }}</value></property>
          {% endif %}

          {% for key, value in options.config|items %}
          <property><name>{{ key }}</name><value>{{ value }}</value></property>
          {% endfor %}
        </configuration>
      conf/log4j.properties: |
        log4j.rootLogger=INFO,console
        log4j.appender.console=org.apache.log4j.ConsoleAppender
        log4j.appender.console.target=System.err
        log4j.appender.console.layout=org.apache.log4j.PatternLayout
        log4j.appender.console.layout.ConversionPattern=%d %p %c{1}: %m%n
        log4j.logger.org.apache.hadoop.hdfs.server.namenode.FSNamesystem.audit=WARN
        log4j.logger.http.requests=WARN
        log4j.logger.NameNodeMetricsLog=WARN
        log4j.logger.DataNodeMetricsLog=WARN
      run.sh: |
        # Runs `hdfs` with the sandbox's configuration. Maven has only the jars, without that script.
        set -eu
        export HADOOP_CONF_DIR="$PWD/conf" HADOOP_LOG_DIR="$PWD" HADOOP_PID_DIR="$PWD"
        {% if options.java_home %}
        export JAVA_HOME={{ options.java_home }} PATH={{ options.java_home }}/bin:"$PATH"
        {% endif %}
        if [ -z "${JAVA_HOME:-}" ]; then
          java=$(readlink -f "$(command -v java)") || { echo "cannot find java; put it on PATH, or set the option java_home" >&2; exit 1; }
          export JAVA_HOME="${java%/bin/java}"
        fi
        if [ "$1" = zkfc ] && [ -n "${ZOOKEEPER_URL:-}" ]; then
          login=${ZOOKEEPER_URL#*://}
          login=${login%@*}
          printf 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="%s" password="%s"; };\n' \
            "${login%%:*}" "${login#*:}" >private/jaas.conf
          export HADOOP_OPTS="$HADOOP_OPTS -Djava.security.auth.login.config=private/jaas.conf -Dzookeeper.fips-mode=false"
          HADOOP_OPTS="$HADOOP_OPTS -Dzookeeper.sasl.client.canonicalize.hostname=false"
        fi
        [ "${SERVICE_SOURCE:-}" = installed ] || exec hdfs "$@"

        case $1 in
        journalnode) class=hdfs.qjournal.server.JournalNode ;;
        namenode) class=hdfs.server.namenode.NameNode ;;
        datanode) class=hdfs.server.datanode.DataNode ;;
        zkfc) class=hdfs.tools.DFSZKFailoverController ;;
        balancer) class=hdfs.server.balancer.Balancer ;;
        dfs) class=fs.FsShell ;;
        dfsadmin) class=hdfs.tools.DFSAdmin ;;
        haadmin) class=hdfs.tools.DFSHAAdmin ;;
        version) class=util.VersionInfo ;;
        *) echo "unknown command $1; use balancer, dfs, dfsadmin, haadmin or version" >&2 && exit 1 ;;
        esac
        export CLASSPATH="$HADOOP_CONF_DIR:$PWD/web"
        for jar in "$SERVICE_PROGRAM"/jars/*.jar; do
          case $1:$jar in
          # The daemons need their web pages, which Maven has only in the jar of the tests.
          *node:*-tests.jar) (mkdir -p web && cd web && jar xf "$jar" webapps) ;;
          *-tests.jar) ;;
          *) CLASSPATH=$CLASSPATH:$jar ;;
          esac
        done
        shift
        exec "$JAVA_HOME/bin/java" "-Xmx$HADOOP_HEAPSIZE_MAX" $HADOOP_OPTS "org.apache.hadoop.$class" "$@"
      hdfs.sh: |
        set -eu
        self=$SERVICE_HOST:$PORT_HTTP
        # The JournalNodes for a JournalNode, otherwise the NameNodes.
        {% if service.name == "data" %}
        servers="{% for node in dependencies.name.instances %} {{ node.addresses.http }}{% endfor %}"
        {% else %}
        servers="{% for node in peers %} {{ node.addresses.http }}{% endfor %}"
        {% endif %}
        is_replacement={{ "true" if instance.replaces else "false" }}

        fail() {
          echo "$1" >&2
          exit 1
        }

        exists() { # the matches of a pattern
          [ -e "$1" ]
        }

        other_name_node() {
          echo $servers | cut -d ' ' -f $((2 - SERVICE_INDEX))
        }

        http() {
          curl --silent --fail --noproxy '*' --max-time 8 "$@"
        }

        # Prints a daemon's JMX attributes, each as NAME:VALUE on one line, without quotes and spaces.
        jmx() { # address, bean
          http "http://$1/jmx?qry=Hadoop:$2" | tr -d '"\\ '
        }

        active_name_node() {
          for server in $servers; do
            http "http://$server/isActive" >/dev/null && echo "$server" && return
          done
          return 1
        }

        # A NameNode reads the DataNodes to decommission from a        # in HDFS with the name HOST_PORT, and both NameNodes copy these names into that file.
        leaving() { # method, name, operation
          active=$(active_name_node) || return
          http --request "$1" "http://$active/webhdfs/v1/.mesos/leaving/$2?op=$3&user.name=$(id -un)"
        }

        # A restarted JournalNode keeps the segment that it was writing. Once it has fetched the finished one, it could serve either.
        hide_unfinished_segments() {
          while sleep 1; do
            for file in data/journal/edits/current/edits_inprogress_*[0-9]; do
              if exists "${file%inprogress_*}${file##*_}"-*[0-9]; then
                mv "$file" "$file.stale" || true
              fi
            done
          done
        }

        journal_start() {
          hide_unfinished_segments &
          exec sh run.sh journalnode
        }

        # The first NameNode formats the journals. A later JournalNode takes the file system's identity from a peer.
        journal_init() {
          directory=data/journal/edits/current
          for server in $servers; do
            info=$(jmx "$server" service=JournalNode,name=JournalNodeInfo | grep '^StorageInfos:.*NamespaceId=[1-9]') || continue
            mkdir -p "$directory/paxos"
            echo "$info" | tr -s '{},' '\n' | sed -n 's/^NamespaceId=/namespaceID=/p; s/^ClusterId=/clusterID=/p
              s/^CreationTime=/cTime=/p; s/^LayoutVersion=/layoutVersion=/p' >"$directory/VERSION"
            echo storageType=JOURNAL_NODE >>"$directory/VERSION"
            sync "$directory/VERSION"
            return
          done
          ! $is_replacement || fail "waiting for another JournalNode that has the file system's log"
        }

        has_written() {
          jmx "$1" service=JournalNode,name=Journal-edits | grep -q '^BatchesWritten:[1-9]'
        }

        # The active NameNode exits if it loses a majority. So while it writes to others, it must write to this one too.
        journal_ready() {
          has_written "$self" && return
          jmx "$self" service=JournalNode,name=RpcActivityForPort"$PORT_RPC" | grep -q '^name:' || fail "starting"
          for server in $servers; do
            ! has_written "$server" || fail "waiting for the next segment of the log"
          done
        }

        create_image() {
          touch data/leaving
          if [ "$SERVICE_INDEX" = 0 ] && ! $is_replacement; then
            # This refuses to overwrite journals that are in use.
            exec sh run.sh namenode -format -nonInteractive
          fi
          until jmx "$(other_name_node)" service=NameNode,name=NameNodeStatus | grep -q -E '^State:(active|standby)'; do
            sleep 1
          done
          # The check fails while a restarted JournalNode has an unfinished segment. The NameNode itself checks for gaps.
          sh run.sh namenode -bootstrapStandby -force -skipSharedEditsCheck
        }

        # ZooKeeper has the address of the last active NameNode. If that was replaced or has moved, no controller accepts it.
        # Clearing it can collide with the other controller's attempts.
        clear_election() {
          until active_name_node || sh run.sh zkfc -formatZK -force; do
            sleep 1
          done
        }

        name_init() {
          ! $is_replacement || clear_election
          exists data/name/current/fsimage_*.md5 || create_image
        }

        follow_leaving() {
          applied=$(cat data/leaving)
          while sleep 5; do
            listing=$(leaving GET "" LISTSTATUS) || continue
            wanted=$(echo "$listing" | grep -o '"pathSuffix":"[0-9.]*_[0-9]*"' | cut -d '"' -f 4 | tr _ :) || true
            [ "$wanted" != "$applied" ] || continue
            echo "$wanted" >data/leaving
            if sh run.sh dfsadmin -fs "hdfs://$SERVICE_HOST:$PORT_RPC" -refreshNodes; then
              applied=$wanted
            fi
          done
        }

        # A failover controller stores its host's name in ZooKeeper, and the other one takes over only if it can resolve that.
        # With this hosts file, the name is the IP address. The other names are for entries that are stored already.
        controller_hosts() {
          for server in $servers; do
            echo "${server%:*} ${server%:*}"
            getent hosts "${server%:*}" || true
          done
          echo "$SERVICE_HOST $(uname -n)"
          echo "127.0.0.1 localhost"
        }

        # The task ends with the NameNode or with its failover controller.
        name_start() {
          if [ -e data/name-nodes ] && [ "$(cat data/name-nodes)" != "$servers" ]; then
            clear_election
          fi
          echo "$servers" >data/name-nodes
          sh run.sh namenode &
          name_node=$!
          {
            # This fails if the election's node exists in ZooKeeper.
            sh run.sh zkfc -formatZK -nonInteractive || true
            controller_hosts >controller-hosts
            export HADOOP_OPTS="$HADOOP_OPTS -Djdk.net.hosts.file=controller-hosts"
            exec sh run.sh zkfc
          } &
          controller=$!
          follow_leaving &
          follower=$!
          trap 'kill $name_node $controller $follower 2>/dev/null || true; wait' EXIT
          trap exit TERM
          while kill -0 $name_node && kill -0 $controller && kill -0 $follower; do
            sleep 1
          done 2>/dev/null
          fail "the NameNode or its failover controller has exited"
        }

        name_role() {
          jmx "$self" service=NameNode,name=NameNodeStatus | sed -n 's/^State:\([a-z]*\).*/\1/p'
        }

        in_safe_mode() {
          ! http "http://$1/jmx?get=Hadoop:service=NameNode,name=NameNodeInfo::Safemode" | grep -q '"Safemode" : ""'
        }

        # A NameNode leaves safe mode when the DataNodes have reported their blocks. They start only after the NameNodes are
        # ready, so safe mode counts only while the other NameNode has left it.
        name_ready() {
          name_role | grep -q -E 'active|standby' || fail "starting"
          # Its RPC port answers an HTTP request with an error.
          [ "$(http --write-out '%{http_code}' "http://$SERVICE_HOST:$PORT_CONTROLLER")" != 000 ] || fail "the failover controller is starting"
          ! in_safe_mode "$self" || in_safe_mode "$(other_name_node)" || fail "in safe mode"
        }

        # A writer never returns to a DataNode that has failed, so an update would leave it without any. It does return to one
        # that has announced a restart. The DataNode ignores SIGTERM, so that it lives to do that.
        data_start() {
          (trap '' TERM && exec sh run.sh datanode) &
          data_node=$!
          trap data_stop TERM
          wait $data_node
        }

        data_stop() {
          trap '' TERM
          sh run.sh dfsadmin -Dipc.client.connect.max.retries=0 -shutdownDatanode "$SERVICE_HOST:$PORT_RPC" upgrade || kill -KILL $data_node
          wait $data_node
          exit
        }

        data_ready() {
          connections=$(jmx "$self" service=DataNode,name=DataNodeInfo | grep '^BPServiceActorInfo:' | tr '}' '\n' | grep ActorState:RUNNING) ||
            fail "not connected to a NameNode"
          reports=$(jmx "$self" 'service=DataNode,name=DataNodeActivity-*' | sed -n 's/^BlockReportsNumOps:\([0-9]*\).*/\1/p')
          [ "${reports:-0}" -ge "$(echo "$connections" | wc -l)" ] || fail "has not reported its blocks"
        }

        data_reload() {
          sh run.sh dfsadmin -refreshNamenodes "$SERVICE_HOST:$PORT_RPC"
        }

        wait_until() { # description, command
          echo "waiting until $1"
          shift
          until "$@"; do sleep 2; done
        }

        active_jmx() { # bean
          active=$(active_name_node) && jmx "$active" "service=NameNode,name=$1"
        }

        # The state is empty for a DataNode that the active NameNode considers dead.
        has_state() { # address, state
          nodes=$(active_jmx NameNodeInfo | grep '^LiveNodes:') || return
          [ "$(echo "$nodes" | sed -n "s/.*xferaddr:$1,[^}]*adminState:\([A-Za-z]*\).*/\1/p")" = "$2" ]
        }

        is_zero() { # bean, attribute
          active_jmx "$1" | grep -q "^$2:0"
        }

        # HDFS makes up for a lost DataNode's copies when it has removed it. Until then, no other one may be given up.
        wait_for_copies() { # the lost DataNode's address
          [ "$1" = "$SERVICE_HOST:$PORT_TRANSFER" ] || wait_until "the replaced DataNode counts as dead" has_state "$1" ""
          wait_until "HDFS has removed the silent DataNodes" is_zero FSNamesystemState NumStaleDataNodes
          # The next number is cached for 10 seconds.
          sleep 11
          wait_until "no block is down to its last copy" is_zero FSNamesystem HighestPriorityLowRedundancyReplicatedBlocks
        }

        data_join() {
          wait_until "HDFS accepts writes" leaving DELETE "${SERVICE_HOST}_$PORT_TRANSFER" DELETE
          wait_until "the DataNode is in service" has_state "$SERVICE_HOST:$PORT_TRANSFER" InService
          {% if service.name == "data" and instance.replaces %}
          wait_for_copies {{ instance.replaces.addresses.transfer }}
          {% endif %}
        }

        data_leave() {
          wait_until "HDFS accepts writes" leaving PUT "${SERVICE_HOST}_$PORT_TRANSFER" MKDIRS
          wait_until "the blocks are copied, which needs as many other DataNodes as copies" \
            has_state "$SERVICE_HOST:$PORT_TRANSFER" Decommissioned
        }

        "$1"

  name:
    stateful: true
    instances: 2
    cpus: "{{ options.cpus }}"
    mem: "{{ options.name_mem }}"
    volume: "{{ options.name_disk }}"
    ports: [rpc, http, controller]
    depends_on: { journal: journal, zookeeper: "{{ options.zookeeper }}.server" }
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env: *env
    command: exec sh hdfs.sh name_start
    ready: { command: sh hdfs.sh name_ready }
    role_probe: { command: sh hdfs.sh name_role, interval: 3s }
    hooks:
      init: sh hdfs.sh name_init
    files: *files

  data:
    stateful: true
    instances: "{{ options.data_nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.data_mem }}"
    volume: "{{ options.disk or options.data_disk }}"
    ports: [transfer, rpc, http]
    depends_on: [name]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env: *env
    kill_grace: 60s
    command: exec sh hdfs.sh data_start
    ready: { command: sh hdfs.sh data_ready }
    hooks:
      join: sh hdfs.sh data_join
      leave: sh hdfs.sh data_leave
      reload: sh hdfs.sh data_reload
      timeout: 1hrs
    files: *files
