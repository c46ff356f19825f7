name: spark
package:
  version: "1.2.0"
  description: Apache Spark's dispatcher, which runs the drivers of submitted jobs on the cluster
  tags: [analytics, compute, sql]
  tested: Spark 3.5.3, the package pyspark from conda-forge
  notes: |
    Submit a job whose file every agent can fetch:
      spark-submit --master "mesos://$(mesos service endpoints STACK)" --deploy-mode cluster --conf spark.master.rest.enabled=true URL
    If `mesos service show STACK` says that Spark is installed, add this, so that the job's agents install it too:
      --conf "spark.mesos.driverEnv.SERVICE_INSTALL=$(mesos exec STACK.dispatcher-0 cat install.json)"
    Every agent needs libmesos.so. Your own copy of Spark must be in the same directory on all. Spark 4 cannot run on Mesos.
    A job cannot set spark.executor.uri, spark.mesos.executor.home or an image, because of a bug in Spark (SPARK-39617).
    The dispatcher has no authentication: anyone who reaches it can run code as the stack's user, and so read ZooKeeper's password.
    Unless the agents have the cluster key, give each job spark.mesos.principal and spark.mesos.secret, and set
    `join_token_secret` to a secret with a join token, which is valid for 90 days by default:
      mesos cluster token --role framework --principal spark | mesos secret put services/spark-token
    In a cluster with users, the principal must be a user with the grant `framework`.
    Uninstalling leaves the jobs running. To end them, tear down the framework that has the stack's name.
    This package has no options for authentication or TLS.

options:
  version: { type: string, default: "3.5.3", description: "The version of Spark to install. If you set it, PATH is not searched." }
  java: { type: string, default: "17", description: "The version of Java to install. If you set it, PATH is not searched." }
  zookeeper: { type: string, default: zookeeper, description: The stack of the package zookeeper that holds the queue of jobs }
  master: { type: string, default: "127.0.0.1:5050", description: "The masters, separated by commas, or a zk:// URL" }
  join_token_secret: { type: string, default: "", description: "A secret in the stack's role that holds a join token" }
  library: { type: string, default: /usr/lib/libmesos.so, description: The path of libmesos.so on the agents }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of the dispatcher }
  mem: { type: integer, default: 1024, minimum: 512, description: Memory of the dispatcher in MiB. Half of it is the Java heap. }
  java_options: { type: string, default: "", description: Further options for the dispatcher's JVM }
  config: { type: map, default: {}, description: "Spark's settings for the dispatcher, such as spark.mesos.role" }

program:
  needs: [spark-class, java, bash]
  conda: ["pyspark={{ options.version }}", python=3.11, "openjdk={{ options.java }}"]
  version_command: spark-submit --version 2>&1 | sed -n 's/.*  version //p'

security: { auth: false }

services:
  dispatcher:
    # It keeps its address unless its agent is lost. Its state is in ZooKeeper.
    stateful: true
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [submit, ui]
    depends_on: { zookeeper: "{{ options.zookeeper }}.server" }
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    env:
      MESOS_NATIVE_JAVA_LIBRARY: "{{ options.library }}"
      SPARK_DAEMON_MEMORY: "{{ service.mem // 2 }}m"
      SPARK_DAEMON_JAVA_OPTS: "{{ options.java_options }}"
    files:
      dispatcher.properties: |
        spark.deploy.recoveryMode=ZOOKEEPER
        spark.deploy.zookeeper.url={{ dependencies.zookeeper.instances|map(attribute="addresses.client")|join(",") }}
        spark.deploy.zookeeper.dir=/spark-{{ stack.id }}
        spark.mesos.dispatcher.webui.url=http://{{ instance.addresses.ui }}
        {% for key, value in options.config|items %}
        {{ key }}={{ value|split('\\')|join('\\\\') }}
        {% endfor %}
    command: |
      # Without a token or /etc/mesos/cluster-key, it uses the key of `mesos local`, which is in the home directory.
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      export SPARK_LOCAL_IP="$SERVICE_HOST"
      if [ -n "${ZOOKEEPER_URL:-}" ]; then
        login=${ZOOKEEPER_URL#*://}
        login=${login%@*}
        printf 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="%s" password="%s"; };\n' \
          "${login%%:*}" "${login#*:}" >private/jaas.conf
        SPARK_DAEMON_JAVA_OPTS="$SPARK_DAEMON_JAVA_OPTS -Djava.security.auth.login.config=private/jaas.conf"
        SPARK_DAEMON_JAVA_OPTS="$SPARK_DAEMON_JAVA_OPTS -Dzookeeper.sasl.client.canonicalize.hostname=false"
      fi
      # spark.home begins each driver's shell command. Since Spark 3.2, spark-submit refuses the dispatcher's
      # `--driver-cores 1.0` (SPARK-39617), so this function removes the fraction.
      submit='submit() {
        for word; do shift; [ "$last" != --driver-cores ] || word=${word%.0}; set -- "$@" "$word"; last=$word; done
        if [ "$SERVICE_SOURCE" = installed ]; then
          export "$1" "$2"; shift 3
          set -- spark-submit --conf "spark.mesos.executor.home=\$SERVICE_PROGRAM" \
            --conf "spark.executorEnv.SERVICE_INSTALL=$SERVICE_INSTALL" "$@"
        fi
        exec env "$@"
      }; submit'
      words=$(bash -c 'printf " %q" "$@"' bash "HOME=$HOME" "MESOS_NATIVE_JAVA_LIBRARY=$MESOS_NATIVE_JAVA_LIBRARY" \
        "$(dirname "$(command -v spark-class)")/..")
      # The dispatcher cannot set a driver's variables, so each job passes this file on. See the notes.
      if [ "$SERVICE_SOURCE" = installed ]; then
        echo "$SERVICE_INSTALL" | sed 's/"provides":\[[^]]*]/"provides":[]/' >install.json
        advice="submit the job with spark.mesos.driverEnv.SERVICE_INSTALL; see mesos package describe spark"
        submit=": \"\${SERVICE_INSTALL:?$advice}\"; $submit"
      fi
      exec spark-class org.apache.spark.deploy.mesos.MesosClusterDispatcher --properties-file dispatcher.properties \
        --conf "spark.home=$submit$words" \
        --master mesos://{{ options.master }} --name {{ stack.name }} \
        --host "$SERVICE_HOST" --port "$PORT_SUBMIT" --webui-port "$PORT_UI"
    # The dispatcher keeps listening after the masters have refused it.
    ready: &works
      command: |
        ! grep 'MesosClusterScheduler: Error received' stderr && bash -c ': </dev/tcp/$SERVICE_HOST/$PORT_SUBMIT'
    health: *works
