name: zookeeper
package:
  version: "2.1.0"
  description: Apache ZooKeeper, a replicated coordination service
  tags: [coordination, consensus, hadoop]
  tested: ZooKeeper 3.8.6 and 3.9.5 from Maven Central, and 3.8.0 from Debian 12 (libzookeeper-java)
  notes: |
    Clients log in with SASL DIGEST-MD5 as admin. `mesos service credentials STACK` prints the password and the addresses.
    A service of the same role gets it with `secrets: { ZOOKEEPER_PASSWORD: ROLE/STACK.password }`.
    The Java client of 3.9 needs -Dzookeeper.fips-mode=false. The packages hdfs, storm and spark log in by themselves.
    Mesos cannot log in, so install a stack for --zk and zk:// addresses with --set auth=false.
    Scaling and `replace` change the ensemble without restarts, and need a majority of its servers.
    Replace a lost server before you scale down: `scale --force` leaves it in the ensemble, where it counts as failed.

options:
  servers: { type: integer, default: 3, minimum: 1, maximum: 9, description: Number of servers. A majority must be running. }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each server }
  mem: { type: integer, default: 1024, minimum: 128, description: Memory of each server in MiB. Half of it is the Java heap. }
  disk: { type: integer, default: 2048, minimum: 256, description: Size of each server's volume in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two servers on one agent }
  java_options: { type: string, default: "", description: Further options for the JVM }
  config:
    type: map
    default: {}
    description: Further settings for zoo.cfg
    refused:
      "enforce.auth.* if auth": it conflicts with auth=true, so remove it or set auth=false
      "sessionRequireClientSASLAuth if auth": it conflicts with auth=true, so remove it or set auth=false
  version:
    type: string
    default: "3.9.5"
    description: The version to install with Maven
    upgrades: { "3.8": ["3.9"], "3.9": [] }
  auth: { type: boolean, default: true, change: while_down, description: Require a generated password from clients and members }
  tls: { type: boolean, default: false, change: while_down, description: Encrypt the connections of clients and members }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to make backups, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and the keys for S3 }

program:
  needs: [java, bash]
  provides: [java, zkServer.sh|/usr/share/java/zookeeper.jar]
  conda: [openjdk=21, openssl]
  maven:
    - org.apache.zookeeper:zookeeper:{{ options.version }}
    # ZooKeeper leaves these to its distribution.
    - io.dropwizard.metrics:metrics-core:4.1.12.1
    - org.xerial.snappy:snappy-java:1.1.10.5
    - commons-cli:commons-cli:1.5.0
    - ch.qos.logback:logback-classic:1.3.15
  version_command: bash zookeeper.sh version

security:
  auth: "{{ options.auth }}"
  tls: "{{ options.tls }}"
  passwords: [PASSWORD, MEMBER_KEY]
  client: { user: admin, password: $PASSWORD, mechanism: DIGEST-MD5 }

services:
  server:
    stateful: true
    instances: "{{ options.servers }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client, quorum, election]
    client_url: "{{ 'zookeeper://admin:$PASSWORD@$ADDRESS' if options.auth }}"
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env:
      JAVA_OPTIONS: "-Xmx{{ service.mem // 2 }}m -XX:+ExitOnOutOfMemoryError {{ options.java_options }}"
    command: exec bash zookeeper.sh start
    # The script only waits for its children.
    kill_mode: all
    ready: { command: bash zookeeper.sh role >/dev/null, interval: 1s }
    role_probe: { command: bash zookeeper.sh role, interval: 3s }
    update: { watch: 2s, last: leader }
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
      role: leader
    hooks:
      join: bash zookeeper.sh join
      leave: bash zookeeper.sh leave
      # The servers learn of new members from their leader.
      reload: "true"
      backup: bash zookeeper.sh backup
      restore: mkdir data/version-2 && tar -C data/version-2 -xzof -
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
        {% if options.auth %}
        authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
        sessionRequireClientSASLAuth=true
        quorum.auth.enableSasl=true
        quorum.auth.learnerRequireSasl=true
        quorum.auth.serverRequireSasl=true
        {% endif %}
        {% if options.tls %}
        serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
        secureClientPortAddress={{ instance.host }}
        secureClientPort={{ instance.ports.client }}
        ssl.clientAuth=none
        ssl.keyStore.location=private/both.pem
        ssl.trustStore.location=private/ca.pem
        sslQuorum=true
        ssl.quorum.keyStore.location=private/both.pem
        ssl.quorum.trustStore.location=private/ca.pem
        {% endif %}
        {% for key, value in options.config|items %}
        {{ key }}={{ value }}
        {% endfor %}
      logging/logback.xml: |
        <configuration>
          <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
            <encoder><pattern>%d %level %logger{0} - %msg%n</pattern></encoder>
          </appender>
          <logger name="org.apache.zookeeper.server.NIOServerCnxn" level="WARN"/>
          <logger name="org.apache.zookeeper.server.NettyServerCnxn" level="WARN"/>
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
        has_tls={{ options.tls }}
        {% if options.auth %}
        JAVA_OPTIONS+=" -Djava.security.auth.login.config=private/jaas.conf -Dzookeeper.fips-mode=false"
        {% endif %}

        # Prints the digit, the host and the three ports of each server.
        places() {
          {% for peer in peers %}
          echo {{ peer.index + 1 }} {{ peer.host }} {{ peer.ports.quorum }} {{ peer.ports.election }} {{ peer.ports.client }}
          {% endfor %}
          echo "$digit $SERVICE_HOST $PORT_QUORUM $PORT_ELECTION $PORT_CLIENT"
        }

        fail() {
          echo "$1" >&2
          exit 1
        }

        zookeeper_java() {
          local home=${SERVICE_PROGRAM:-} jars script
          if [ -z "$home" ] && script=$(command -v zkServer.sh); then
            home=${script%/*}/..
          fi
          if [ "${SERVICE_SOURCE:-}" = installed ]; then
            jars="$home/jars/*"
          elif [ -n "$home" ] && compgen -G "$home/lib/zookeeper*.jar" >/dev/null; then
            jars="$home/lib/*"
          elif [ -z "${SERVICE_PROGRAM:-}" ] && [ -e /usr/share/java/zookeeper.jar ]; then
            jars=/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar
          else
            fail "cannot find ZooKeeper; set the option path to the directory with lib/zookeeper*.jar, or install libzookeeper-java"
          fi
          exec java $JAVA_OPTIONS -cp "logging:$jars" "$@"
        }

        run_tool() { # arguments for java
          (zookeeper_java -Xmx96m -XX:TieredStopAtLevel=1 "$@")
        }

        version() {
          run_tool org.apache.zookeeper.Version --short | sed 's/^/ZooKeeper /; s/[-,].*//'
        }

        ask() { # address, four-letter command
          if $has_tls; then
            timeout 5 openssl s_client -quiet -verify_return_error -CAfile private/ca.pem -connect "$1" <<<"$2" 2>/dev/null
            return
          fi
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

        # Gives the members on standard input their present hosts. A server keeps its ports when its host moves, unlike one that
        # was replaced. A member's entry can name only a client port without TLS.
        at_present_hosts() {
          awk -F '[ =:;]' -v has_tls=$has_tls '
            NR == FNR { host[$1, $3, $4] = $2; client[$1, $3, $4] = $5; next }
            { key = substr($1, length($1)) SUBSEP $3 SUBSEP $4 }
            !(key in host) { print; next }
            { print $1 "=" host[key] ":" $3 ":" $4 ":" $5 (has_tls == "true" ? "" : ";" host[key] ":" client[key]) }
          ' <(places) -
        }

        own_entry() {
          at_present_hosts <<<"server.$(cat data/myid)=$SERVICE_HOST:$PORT_QUORUM:$PORT_ELECTION:participant"
        }

        # ZooKeeper stores each new ensemble beside zoo.cfg, and writes the file's name into zoo.cfg.
        stored_ensemble() {
          sed -n 's|^dynamicConfigFile=.*/||p' data/conf/zoo.cfg 2>/dev/null || true
        }

        # A leader tells the ensemble of new addresses. A server without a leader has to restart with them.
        follow_moves() {
          local file
          file=data/conf/$(stored_ensemble)
          [ -f "$file" ] || return 0
          at_present_hosts <"$file" | grep -qvxFf "$file" || return 0
          case $(role) in
          leader) reconfig cat ;;
          "") restart ;;
          esac
        }

        restart() {
          touch restarting && kill "$(cat server.pid)"
        }

        # Of two servers, the one with the higher id connects, and a member does not log in to a server that has yet to join.
        # So with auth, a server can join only if it has the highest id. This fails if the id need not change.
        raise_id() { # members
          local own highest
          own=$(cat data/myid)
          highest=$(sed -n 's/^server\.\([0-9]*\)=.*/\1/p' <<<"$1" | sort -n | tail -n 1)
          [ -n "${PASSWORD:-}" ] && [ "$own" -lt "${highest:-0}" ] && ! grep -q "^server\.$own=" <<<"$1" || return 1
          echo $((highest / 10 * 10 + 10 + digit)) >data/myid.new && sync data/myid.new && mv data/myid.new data/myid
        }

        # Another server may have joined first, or this one may have left before.
        follow_ids() {
          local current
          if [ -n "${PASSWORD:-}" ] && [ -s data/myid ] && ! role >/dev/null && current=$(members) && raise_id "$current"; then
            restart
          fi
        }

        write_logins() {
          local module="org.apache.zookeeper.server.auth.DigestLoginModule required"
          echo "Server { $module user_admin=\"$PASSWORD\"; };"
          echo "Client { $module username=admin password=\"$PASSWORD\"; };"
          echo "QuorumServer { $module user_member=\"$MEMBER_KEY\"; };"
          echo "QuorumLearner { $module username=member password=\"$MEMBER_KEY\"; };"
        }

        # Of the members on standard input, prints the ids that belong to this index.
        ids_of_index() {
          sed -n "s/^server\.\([0-9]*$digit\)=.*/\1/p"
        }

        without_this_index() {
          sed "/^server\.[0-9]*$digit=/d"
        }

        with_this_server() {
          without_this_index
          own_entry
        }

        write_first_members() {
          local current previous
          until current=$(bash zookeeper.sh members) || $is_first; do
            echo "waiting for the ensemble"
            sleep 1
          done
          if [ ! -s data/myid ]; then
            previous=$(ids_of_index <<<"$current" | tail -n 1)
            echo $((previous ? (previous + 10) % 250 : digit)) >data/myid
          fi
          raise_id "$current" || true
          with_this_server <<<"$current" | grep . >data/conf/members
        }

        # Each round of these loops reads this file again, which may have new addresses.
        start() {
          trap 'wait; exit' TERM
          while sleep 3; do
            bash zookeeper.sh follow_moves || true
            bash zookeeper.sh follow_ids || true
          done &
          while :; do
            bash zookeeper.sh serve &
            echo $! >server.pid
            status=0
            wait $! || status=$?
            rm restarting 2>/dev/null || exit $status
          done
        }

        serve() {
          local stored digest
          mkdir -p data/conf
          stored=$(stored_ensemble)
          if [ -z "$stored" ] || ! grep -q "^server\.$(cat data/myid)=" "data/conf/$stored"; then
            write_first_members
            stored=members
          fi
          { cat zoo.cfg; echo "dynamicConfigFile=data/conf/$stored"; } >data/conf/zoo.cfg.new
          at_present_hosts <"data/conf/$stored" >data/conf/members.new
          sync data/conf/zoo.cfg.new data/myid data/conf/members.new
          mv data/conf/members.new "data/conf/$stored"
          mv data/conf/zoo.cfg.new data/conf/zoo.cfg
          [ -z "${PASSWORD:-}" ] || write_logins >private/jaas.conf

          # Only the superuser may change the ensemble. Its password is valid on this server, for this task.
          (umask 077 && echo "super:$(head -c 24 /dev/urandom | base64)" >superuser)
          digest=$(printf "$(tr -d '\n' <superuser | sha1sum | sed 's/ .*//; s/../\\x&/g')" | base64)
          zookeeper_java "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:$digest" \
            org.apache.zookeeper.server.quorum.QuorumPeerMain data/conf/zoo.cfg
        }

        # Replaces the members with what a filter makes of them. ZooKeeper's incremental changes refuse entries without a
        # client port. The client's exit status does not tell whether it has worked.
        reconfig() { # filter
          local current version wanted
          current=$(ask "$self" conf || true)
          version=$(sed -n 's/^version=//p' <<<"$current")
          [ -n "$version" ] || return 0
          wanted=$(grep '^server\.' <<<"$current" | "$1" | at_present_hosts | paste -s -d ,)
          local flags=(-Dzookeeper.sasl.client.canonicalize.hostname=false)
          if $has_tls; then
            flags+=(-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=private/ca.pem)
            flags+=(-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty)
          fi
          # The first command waits for the login.
          printf '%s\n' whoami "addauth digest $(cat superuser)" "reconfig -v $version -members $wanted" quit |
            run_tool "${flags[@]}" org.apache.zookeeper.ZooKeeperMain -server "$self" || true
        }

        is_member() {
          ask "$self" conf | grep -q "^server\.$(cat data/myid)="
        }

        join() {
          until role >/dev/null; do sleep 0.5; done
          is_member && return
          reconfig with_this_server
          is_member || fail "the ensemble has not added this server"
        }

        has_left() {
          local current
          current=$(members) && [ -z "$(ids_of_index <<<"$current")" ]
        }

        leave() {
          has_left && return
          reconfig without_this_index
          has_left || fail "the ensemble has not removed this server"
        }

        # Succeeds if the newest copied log is intact, and has this transaction. Number 0 of an epoch is never logged.
        has_copied() { # transaction id
          local newest last
          newest=$(find copy -name 'log.*' | awk '{ print length, $0 }' | LC_ALL=C sort -k 1,1n -k 2 | tail -n 1 | cut -d ' ' -f 2)
          if [ -n "$newest" ]; then
            last=$(run_tool org.apache.zookeeper.server.persistence.TxnLogToolkit --dump "$newest" | LC_ALL=C awk '
              /^CRC ERROR/ { exit }
              match($0, / zxid 0x[0-9a-f]+ /) { zxid = substr($0, RSTART + 6, RLENGTH - 7) }
              /^EOF reached after/ { print zxid }')
            [ -n "$last" ] || return 1
          fi
          [ $(($1 & 0xffffffff)) = 0 ] || [ $((${last:-0})) -ge $(($1)) ]
        }

        # A snapshot is consistent together with the logs that were written during and after it, so those are copied second.
        backup() {
          local wanted
          trap 'rm -rf copy' EXIT
          [ "$(role)" = leader ] || fail "this server is no longer the leader; try again"
          wanted=$(ask "$self" srvr | sed -n 's/^Zxid: //p')
          for _ in 1 2 3 4 5; do
            rm -rf copy
            mkdir -m 700 copy
            if cp data/version-2/snapshot.* copy && find data/version-2 -name 'log.*' -exec cp -t copy {} + && has_copied "$wanted"; then
              tar -C copy --sparse -czf - .
              return
            fi
            sleep 1
          done
          fail "cannot get an intact copy of the transaction log; try again"
        }

        [ "$digit" -le 9 ] || fail "this package runs at most 9 servers; scale down with --force"
        "$1"
