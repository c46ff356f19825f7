name: zookeeper
package:
  version: "1.0.0"
  description: Apache ZooKeeper, a replicated coordination service
  tags: [coordination, consensus, hadoop]
  tested: ZooKeeper 3.8.0 from Debian 12 (libzookeeper-java)
  notes: |
    `mesos service endpoints zookeeper` prints the connection string. Clients need no authentication.
    Scaling and `replace` change the ensemble without restarts, and need a majority of its servers.
    Replace a lost server before you scale down: `scale --force` leaves it in the ensemble, where it counts as failed.

options:
  servers: { type: integer, default: 3, minimum: 1, maximum: 9, description: Number of servers. A majority must be running. }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each server }
  mem: { type: integer, default: 1024, minimum: 128, description: Memory of each server in MiB. Half of it is the Java heap. }
  disk: { type: integer, default: 2048, minimum: 256, description: Size of each server's volume in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two servers on one agent }
  java_options: { type: string, default: "", description: Further options for the JVM }
  config: { type: map, default: {}, description: Further settings for zoo.cfg }

program:
  needs: [java, bash]

services:
  server:
    stateful: true
    instances: "{{ options.servers }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client, quorum, election]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env:
      JAVA_OPTIONS: "-Xmx{{ service.mem // 2 }}m -XX:+ExitOnOutOfMemoryError {{ options.java_options }}"
    command: exec bash zookeeper.sh start
    ready: { command: bash zookeeper.sh role, interval: 1s }
    role_probe: { command: bash zookeeper.sh role, interval: 3s }
    update: { watch: 2s }
    hooks:
      join: bash zookeeper.sh join
      leave: bash zookeeper.sh leave
      # The servers learn of new members from their leader.
      reload: "true"
    files:
      zoo.cfg: |
        dataDir=data
        tickTime=2000
        initLimit=30
        syncLimit=5
        maxClientCnxns=300
        autopurge.purgeInterval=1
        admin.enableServer=false
        standaloneEnabled=false
        reconfigEnabled=true
        4lw.commands.whitelist=srvr,conf,mntr,ruok
        {% for key, value in options.config|items %}
        {{ key }}={{ value }}
        {% endfor %}
      logging/logback.xml: |
        <configuration>
          <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
            <encoder><pattern>%d %level %logger{0} - %msg%n</pattern></encoder>
          </appender>
          <logger name="org.apache.zookeeper.server.NIOServerCnxn" level="WARN"/>
          <root level="INFO"><appender-ref ref="console"/></root>
        </configuration>
      logging/simplelogger.properties: |
        org.slf4j.simpleLogger.showDateTime=true
        org.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd HH:mm:ss,SSS
        org.slf4j.simpleLogger.log.org.apache.zookeeper.server.NIOServerCnxn=warn
      zookeeper.sh: |
        # Instance 0 starts an ensemble of one, and the others are added by dynamic reconfiguration. So servers with empty
        # volumes never form a majority of their own.
        # A server's id ends in the digit index + 1. Its replacement gets another id, because it lacks the votes and data.
        set -eu
        digit=$((SERVICE_INDEX + 1))
        self=$SERVICE_HOST:$PORT_CLIENT
        peers=({% for peer in peers %} {{ peer.addresses.client }}{% endfor %} )
        is_first={{ "true" if instance.index == 0 and (not instance.replaces or peers|length == 1) else "false" }}

        fail() {
          echo "$1" >&2
          exit 1
        }

        zookeeper_java() {
          local home=${SERVICE_PROGRAM:-} jars script
          if [ -z "$home" ] && script=$(command -v zkServer.sh); then
            home=${script%/*}/..
          fi
          if [ -n "$home" ] && compgen -G "$home/lib/zookeeper*.jar" >/dev/null; then
            jars="$home/lib/*"
          elif [ -z "${SERVICE_PROGRAM:-}" ] && [ -e /usr/share/java/zookeeper.jar ]; then
            jars=/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar
          else
            fail "cannot find ZooKeeper; set the option path to the directory with lib/zookeeper*.jar, or install libzookeeper-java"
          fi
          exec java $JAVA_OPTIONS -cp "logging:$jars" "$@"
        }

        ask() { # address, four-letter command
          timeout 5 bash -c 'exec 3<>"/dev/tcp/${1%:*}/${1##*:}" && echo "$2" >&3 && cat <&3' ask "$1" "$2" 2>/dev/null
        }

        # Only a server that is in sync with a majority has a role.
        role() {
          ask "$self" srvr | sed -n 's/^Mode: //p' | grep .
        }

        # Prints the ensemble, as the first running server knows it.
        members() {
          local peer
          for peer in "${peers[@]}"; do
            ask "$peer" conf | grep '^server\.' && return
          done
          return 1
        }

        own_entry() {
          echo "server.$(cat data/myid)=$SERVICE_HOST:$PORT_QUORUM:$PORT_ELECTION:participant;$self"
        }

        # Of the members on standard input, prints the ids that belong to this index.
        ids_of_index() {
          sed -n "s/^server\.\([0-9]*$digit\)=.*/\1/p"
        }

        write_first_members() {
          local current previous
          until current=$(members) || $is_first; do
            echo "waiting for the ensemble"
            sleep 1
          done
          if [ ! -s data/myid ]; then
            previous=$(ids_of_index <<<"$current" | tail -n 1)
            echo $((previous ? (previous + 10) % 250 : digit)) >data/myid
          fi
          { grep -v "^server\.[0-9]*$digit=" <<<"$current"; own_entry; } | grep . >data/conf/members
        }

        start() {
          # ZooKeeper stores each new ensemble beside zoo.cfg, and writes the file's name into zoo.cfg.
          local stored digest
          mkdir -p data/conf
          stored=$(sed -n 's|^dynamicConfigFile=.*/||p' data/conf/zoo.cfg 2>/dev/null || true)
          if [ -z "$stored" ] || ! grep -q "^server\.$(cat data/myid)=" "data/conf/$stored"; then
            write_first_members
            stored=members
          fi
          { cat zoo.cfg; echo "dynamicConfigFile=data/conf/$stored"; } >data/conf/zoo.cfg.new
          sync data/conf/zoo.cfg.new data/myid "data/conf/$stored"
          mv data/conf/zoo.cfg.new data/conf/zoo.cfg

          # Only the superuser may change the ensemble. Its password is valid on this server, for this task.
          (umask 077 && echo "super:$(head -c 24 /dev/urandom | base64)" >superuser)
          digest=$(printf "$(tr -d '\n' <superuser | sha1sum | sed 's/ .*//; s/../\\x&/g')" | base64)
          zookeeper_java "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:$digest" \
            org.apache.zookeeper.server.quorum.QuorumPeerMain data/conf/zoo.cfg
        }

        # The client's exit status does not tell whether it has worked.
        reconfig() {
          printf '%s\n' "addauth digest $(cat superuser)" "reconfig $*" quit |
            zookeeper_java org.apache.zookeeper.ZooKeeperMain -server "$self" || true
        }

        is_member() {
          ask "$self" conf | grep -q "^server\.$(cat data/myid)="
        }

        join() {
          local previous
          until role >/dev/null; do sleep 0.5; done
          is_member && return
          previous=$(ask "$self" conf | ids_of_index | paste -s -d ,)
          reconfig -add "$(own_entry)" ${previous:+-remove "$previous"}
          is_member || fail "the ensemble has not added this server"
        }

        has_left() {
          local current
          current=$(members) && [ -z "$(ids_of_index <<<"$current")" ]
        }

        leave() {
          has_left && return
          reconfig -remove "$(cat data/myid)"
          has_left || fail "the ensemble has not removed this server"
        }

        [ "$digit" -le 9 ] || fail "this package runs at most 9 servers; scale down with --force"
        "$1"
