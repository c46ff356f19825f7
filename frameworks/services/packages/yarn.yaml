name: yarn
package:
  version: "1.2.0"
  description: Hadoop YARN, whose NodeManagers borrow resources from Mesos while jobs need them
  tags: [analytics, compute, hadoop, mapreduce]
  tested: Hadoop 3.4.1 from Maven Central
  notes: |
    YARN starts without capacity, and Myriad adds NodeManagers when a job waits. See `mesos myriad state --name STACK`.
    Clients need this configuration in HADOOP_CONF_DIR:
      curl -sSf "http://$(mesos service endpoints STACK.manager --port http)/conf" |
        tee core-site.xml hdfs-site.xml mapred-site.xml > yarn-site.xml
    The agents and the clients must be able to resolve each agent's host name. Otherwise a submitted job hangs.
    YARN has no authentication: anyone who reaches it can run code as the stack's user.
    A restart of the ResourceManager ends the running jobs. Changing its configuration or replacing a NameNode restarts it.
    In a cluster with users, an administrator must first create its principal, task/ROLE/STACK:
      mesos user add task/services/yarn --framework --no-password
    This package has no options for authentication or TLS. An installed Hadoop has only the daemons, so clients need their own.

options:
  version: { type: string, default: "3.4.1", description: "The version of Hadoop to install. If you set it, PATH is not searched." }
  java: { type: string, default: "17", description: "The version of Java to install. If you set it, PATH is not searched." }
  java_home: { type: string, default: "", description: "The directory of the Java to run, in place of the installed one or that on PATH" }
  hdfs: { type: string, default: hdfs, description: "The stack of the package hdfs. If it is empty, set fs.defaultFS in `config`." }
  master: { type: string, default: "127.0.0.1:5050", description: "Not needed, since the default stands for the task's own masters" }
  join_token_secret: { type: string, default: "", description: "A secret with a join token, for another principal than the task's. Uninstalling cannot stop that one's NodeManagers." }
  min_nodes: { type: integer, default: 0, minimum: 0, maximum: 500, description: Least number of automatic NodeManagers }
  max_nodes: { type: integer, default: 10, minimum: 0, maximum: 500, description: Greatest number of automatic NodeManagers }
  profile: { type: string, default: zero, description: Their profile. Those of the profile zero grow and shrink in place. }
  constraint: { type: string, default: "", description: "Their agents, such as `hostname LIKE worker-.*`" }
  profiles: { type: map, default: {}, description: "Further profiles, each as VCORES:MIB" }
  node_role: { type: string, default: "*", description: The role of the NodeManagers' resources }
  schedulers: { type: integer, default: 2, minimum: 1, maximum: 9, description: "Number of Myriad's instances, of which one leads" }
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of the ResourceManager }
  mem: { type: integer, default: 1024, minimum: 512, description: Memory of the ResourceManager in MiB. Half of it is the Java heap. }
  java_options: { type: string, default: "", description: Further options for the daemons' JVMs }
  config: { type: map, default: {}, description: "Further settings of Hadoop, for the daemons and the clients" }
  myriad: { type: map, default: {}, description: "Further flags of `mesos start myriad`, without dashes" }

program:
  needs: [curl]
  provides: [yarn, hadoop]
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
  version_command: |
    curl -sf --noproxy '*' "http://$SERVICE_HOST:$PORT_HTTP/ws/v1/cluster/info" | sed -n 's/.*"hadoopVersion":"\([^"]*\).*/\1/p'

security: { auth: false, binds_all_addresses: true }

services:
  manager:
    # It keeps its address unless its agent is lost.
    stateful: true
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [client, http, scheduler, tracker, admin]
    depends_on: { hdfs: &hdfs "{{ options.hdfs ~ '.name' if options.hdfs else '' }}" }
    env:
      HADOOP_HEAPSIZE_MAX: "{{ service.mem // 2 }}m"
      # Java 17 needs --add-opens, and Java 8 must ignore it.
      HADOOP_OPTS: &java >-
        -Djava.net.preferIPv4Stack=true -XX:+ExitOnOutOfMemoryError
        -XX:+IgnoreUnrecognizedVMOptions --add-opens=java.base/java.lang=ALL-UNNAMED {{ options.java_options }}
      CHOSEN_JAVA: "{{ options.java_home }}"
    command: |
      HADOOP_SITE=$(cat site.xml) exec sh start.sh resourcemanager
    ready:
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT_HTTP/ws/v1/cluster/info" | grep -q STARTED
    files:
      conf/fair-scheduler.xml: |
        <allocations>
          <defaultQueueSchedulingPolicy>drf</defaultQueueSchedulingPolicy>
          <queue name="default"/>
        </allocations>
      site.xml: &site |
        <configuration>
          {% for manager in service.name == "manager" and peers or dependencies.manager.instances %}
          <property><name>yarn.resourcemanager.address</name><value>{{ manager.addresses.client }}</value></property>
          <property><name>yarn.resourcemanager.webapp.address</name><value>{{ manager.addresses.http }}</value></property>
          <property><name>yarn.resourcemanager.scheduler.address</name><value>{{ manager.addresses.scheduler }}</value></property>
          <property><name>yarn.resourcemanager.resource-tracker.address</name><value>{{ manager.addresses.tracker }}</value></property>
          <property><name>yarn.resourcemanager.admin.address</name><value>{{ manager.addresses.admin }}</value></property>
          {% endfor %}

          {% if options.hdfs %}
          <property><name>fs.defaultFS</name><value>hdfs://{{ options.hdfs }}</value></property>
          <property><name>dfs.nameservices</name><value>{{ options.hdfs }}</value></property>
          <property><name>dfs.ha.namenodes.{{ options.hdfs }}</name><value>nn0,nn1</value></property>
          {% for node in dependencies.hdfs.instances %}
          <property><name>dfs.namenode.rpc-address.{{ options.hdfs }}.nn{{ node.index }}</name><value>{{ node.addresses.rpc }}</value></property>
          {% endfor %}
          <property>
            <name>dfs.client.failover.proxy.provider.{{ options.hdfs }}</name>
            <value>org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider</value>
          </property>
          <!-- With few DataNodes, a writer finds no substitute for one that restarts. It then goes on with the others. -->
          <property><name>dfs.client.block.write.replace-datanode-on-failure.best-effort</name><value>true</value></property>
          {% endif %}

          <!-- A NodeManager must register with the minimum allocation, and only this scheduler allows a minimum of zero. -->
          <property>
            <name>yarn.resourcemanager.scheduler.class</name>
            <value>org.apache.hadoop.yarn.server.resourcemanager.scheduler.fair.FairScheduler</value>
          </property>
          <property><name>yarn.scheduler.minimum-allocation-mb</name><value>0</value></property>
          <property><name>yarn.scheduler.minimum-allocation-vcores</name><value>0</value></property>
          <property><name>yarn.resource-types.memory-mb.increment-allocation</name><value>256</value></property>
          <property><name>yarn.scheduler.fair.user-as-default-queue</name><value>false</value></property>
          <property><name>yarn.scheduler.fair.assignmultiple</name><value>true</value></property>
          <!-- Once this time has passed, YARN refuses containers that exceed its largest node. So it must never pass. -->
          <property><name>yarn.resourcemanager.work-preserving-recovery.scheduling-wait-ms</name><value>3000000000000</value></property>
          <property><name>yarn.resourcemanager.work-preserving-recovery.enabled</name><value>false</value></property>
          <!-- NodeManagers come and go, each with another port. -->
          <property><name>yarn.nm.liveness-monitor.expiry-interval-ms</name><value>90000</value></property>
          <property><name>yarn.resourcemanager.enable-node-untracked-without-include-path</name><value>true</value></property>

          <property><name>yarn.nodemanager.aux-services</name><value>mapreduce_shuffle</value></property>
          <property><name>yarn.nodemanager.vmem-check-enabled</name><value>false</value></property>
          <property><name>yarn.nodemanager.env-whitelist</name><value>JAVA_HOME,HADOOP_CONF_DIR,NODE_CLASSPATH,HISTORY_ADDRESS,PATH,LANG,TZ</value></property>
          <property><name>yarn.application.classpath</name><value>$NODE_CLASSPATH</value></property>
          <property><name>mapreduce.application.classpath</name><value>$NODE_CLASSPATH</value></property>
          <property><name>mapreduce.framework.name</name><value>yarn</value></property>
          <property><name>yarn.app.mapreduce.am.staging-dir</name><value>/tmp/{{ stack.name }}/staging</value></property>
          <!-- There is no history server, so clients get no address. An application master needs one, but only for a link. -->
          <property><name>mapreduce.jobhistory.address</name><value>${env.HISTORY_ADDRESS:-}</value></property>

          {% for key, value in options.config|items %}
          <property><name>{{ key }}</name><value>{{ value }}</value></property>
          {% endfor %}
        </configuration>
      start.sh: &start |
        set -e
        export HADOOP_CONF_DIR="$PWD/conf" HADOOP_LOG_DIR="$PWD" HADOOP_PID_DIR="$PWD"
        export JAVA_HOME="${CHOSEN_JAVA:-$JAVA_HOME}"
        if [ -z "$JAVA_HOME" ]; then
          java=$(readlink -f "$(command -v java)") || { echo "cannot find java; put it on PATH, or set JAVA_HOME" >&2; exit 1; }
          export JAVA_HOME="${java%/bin/java}"
        fi
        mkdir -p conf
        for name in core hdfs mapred yarn; do
          printf '%s\n' "$HADOOP_SITE" >"conf/$name-site.xml"
        done
        unset HADOOP_SITE
        cat >conf/log4j.properties <<'END'
        log4j.rootLogger=INFO,console
        log4j.appender.console=org.apache.log4j.ConsoleAppender
        log4j.appender.console.target=System.err
        log4j.appender.console.layout=org.apache.log4j.PatternLayout
        log4j.appender.console.layout.ConversionPattern=%d %p %c{1}: %m%n
        log4j.logger.http.requests=WARN
        END
        export NODE_CLASSPATH HISTORY_ADDRESS=0.0.0.0:10020
        if [ "$SERVICE_SOURCE" != installed ]; then
          NODE_CLASSPATH=$(hadoop classpath)
          exec yarn "$@"
        fi
        # Maven has only the jars, without Hadoop's scripts.
        mkdir lib
        ln -s "$SERVICE_PROGRAM"/jars/*.jar lib
        rm lib/hadoop-hdfs-*-tests.jar
        NODE_CLASSPATH="$HADOOP_CONF_DIR:$PWD/lib/*"
        case $1 in
        resourcemanager) class=resourcemanager.ResourceManager ;;
        nodemanager) class=nodemanager.NodeManager ;;
        esac
        shift
        exec "$JAVA_HOME/bin/java" "-Xmx$HADOOP_HEAPSIZE_MAX" $HADOOP_OPTS -cp "$NODE_CLASSPATH" "org.apache.hadoop.yarn.server.$class" "$@"

  myriad:
    # It passes the stack's source of Hadoop on to the NodeManagers.
    program: { image: "", needs: [mesos, curl], version_command: mesos --version }
    instances: "{{ options.schedulers }}"
    cpus: 0.1
    mem: 256
    ports: [http]
    depends_on: { manager: manager, hdfs: *hdfs }
    framework: true
    teardown: true
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    env:
      HADOOP_OPTS: *java
      CHOSEN_JAVA: "{{ options.java_home }}"
      NODE_PROGRAM: "{{ options.path or ('.' if options.url else '') }}"
    files:
      site.xml: *site
      start.sh: *start
      node.sh: |
        case $NODE_PROGRAM in
        /*) PATH=$NODE_PROGRAM/bin:$PATH ;;
        ?*) PATH=$PWD/$NODE_PROGRAM/bin:$PATH ;;
        esac
        set -- nodemanager $NODE_MANAGER_OPTIONS
    command: |
      # On `mesos local` it uses that cluster's key, which is in the home directory.
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      export HADOOP_SITE="$(cat site.xml)"
      exec mesos start myriad --master={{ options.master }} --role={{ options.node_role }} \
        --resource_manager=http://{{ dependencies.manager.instances|map(attribute="addresses.http")|join("") }} \
        --min_nodes={{ options.min_nodes }} --max_nodes={{ options.max_nodes }} --scaling_profile={{ options.profile }} \
        --node_command="$(cat node.sh start.sh)" --node_env=HADOOP_SITE --node_env=HADOOP_OPTS --node_env=NODE_PROGRAM \
        --node_env=CHOSEN_JAVA ${SERVICE_INSTALL:+--node_env=SERVICE_INSTALL} \
        {% if options.constraint %}
        --scaling_constraint={{ options.constraint }} \
        {% endif %}
        {% if options.url %}
        --node_uri={{ options.url ~ "#sha256=" ~ options.sha256 }} \
        {% endif %}
        {% if options.image %}
        --node_image={{ options.image }} \
        {% endif %}
        {% for name, size in options.profiles|items %}
        --profile={{ name ~ "=" ~ size }} \
        {% endfor %}
        {% for flag, value in options.myriad|items %}
        {{ "--" ~ flag ~ ("=" ~ value if value else "") }} \
        {% endfor %}
        --ip="$SERVICE_HOST" --port="$PORT" --framework_name={{ stack.name }}
    ready: &ping
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/ping"
    health: *ping
