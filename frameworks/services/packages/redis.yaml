name: redis
package:
  version: "2.1.0"
  description: Redis, an in-memory data store, as a primary and replicas with failover by Sentinel
  tags: [database, cache, key-value]
  tested: Redis 7.4.7 and 8.8.0 from conda-forge, and 7.0.15 from Debian 12
  notes: |
    Clients need the password that `mesos service credentials STACK` prints, for the servers and the Sentinels alike.
    A service of the same role gets it with `secrets: { REDIS_PASSWORD: ROLE/STACK.password }`.
    Clients ask a Sentinel for the primary, under the stack's name: `mesos service endpoints STACK --port sentinel`.
    Redis replicates asynchronously. A write that must survive the loss of the primary needs `WAIT 1 TIMEOUT` after it.
    A replica is promoted only if it has been in sync since it started. If the primary's host stays away after a power cut,
    `mesos exec STACK.node-1 sh redis.sh promote`, on any running node, promotes the replica that has the most data.

options:
  nodes: { type: integer, default: 3, minimum: 1, description: Number of nodes. Failover needs a majority of them. }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each node }
  mem: { type: integer, default: 512, minimum: 64, description: Memory of each node in MiB. Half of it is for data. }
  disk: { type: integer, default: 2048, minimum: 64, description: Size of each node's volume in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two nodes on one agent }
  down_after: { type: integer, default: 5000, minimum: 1000, description: Milliseconds of silence after which a primary is replaced }
  config:
    type: map
    default: {}
    description: Further settings for redis.conf
    refused:
      "requirepass if auth": it conflicts with auth=true; to choose the password, put the secret ROLE/STACK.password
  version:
    type: string
    default: "8.8.0"
    description: The version to install from conda-forge
    # An older series cannot read the files of a newer one.
    upgrades: { "7.0": ["7.2", "7.4", "8.6", "8.8"], "7.2": ["7.4", "8.6", "8.8"], "7.4": ["8.6", "8.8"], "8.6": ["8.8"], "8.8": [] }
  auth: { type: boolean, default: true, change: while_down, description: Require a generated password from clients and members }
  tls: { type: boolean, default: false, change: while_down, description: Encrypt the connections of clients and members }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to make backups, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and the keys for S3 }

program:
  needs: [redis-server, redis-cli]
  conda: ["redis-server={{ options.version }}", openssl]
  version_command: redis-server --version | sed 's/.* v=\([^ ]*\).*/Redis \1/'

security:
  auth: "{{ options.auth }}"
  tls: "{{ options.tls }}"
  passwords: [PASSWORD]
  client: { user: default, password: $PASSWORD, primary_name: "{{ stack.name }}" }

services:
  node:
    stateful: true
    instances: "{{ options.nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client, sentinel]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    command: exec sh redis.sh start
    ready: { command: sh redis.sh ready, interval: 1s }
    role_probe: { command: sh redis.sh role, interval: 3s }
    # A replica cannot copy the data of a primary that has a newer version.
    update: { watch: 2s, last: primary }
    # A primary that is told to stop waits up to 10 s for its replicas.
    kill_grace: 30s
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
      role: primary
    hooks:
      reload: sh redis.sh reload
      backup: sh redis.sh backup
      restore: sh redis.sh restore
    env:
      DOWN_AFTER: "{{ options.down_after }}"
      CONFIG_PASSWORD: "{{ options.config.requirepass | default('') }}"
    files:
      redis.conf: |
        bind {{ instance.host }}
        port {{ instance.ports.client }}
        replica-announce-ip {{ instance.host }}
        protected-mode no
        dir data
        appendonly yes
        save ""
        maxmemory {{ service.mem // 2 }}mb
        repl-diskless-sync-delay 0
        min-replicas-to-write {{ 1 if peers|length > 1 else 0 }}
        {% for key, value in options.config|items if key != "requirepass" %}
        {{ key }} {{ value }}
        {% endfor %}
      redis.sh: |
        # Each node runs a server and a Sentinel. The Sentinels decide which server is the primary, also after a restart.
        set -eu
        # `mesos exec` does not put the program on PATH.
        [ -z "${SERVICE_PROGRAM:-}" ] || PATH=$(cd "$SERVICE_PROGRAM" && pwd)/bin:$PATH
        # Redis and Sentinel write the password into their configuration files.
        umask 077
        password=$CONFIG_PASSWORD
        [ -z "${PASSWORD:-}" ] || password=$(cat private/PASSWORD)
        [ -z "$password" ] || export REDISCLI_AUTH="$password"
        tls="{% if options.tls %}--tls --cacert private/ca.pem{% endif %}"
        self=$SERVICE_HOST:$PORT_CLIENT
        sentinel=$SERVICE_HOST:$PORT_SENTINEL
        count={{ peers|length }}
        majority=$((count / 2 + 1))

        # Prints the index, server and Sentinel of each node.
        nodes() {
          {% for peer in peers %}
          echo {{ peer.index }} {{ peer.addresses.client }} {{ peer.addresses.sentinel }}
          {% endfor %}
          :
        }

        ask() { # address, command...
          address=$1
          shift
          timeout 5 redis-cli $tls -h "${address%:*}" -p "${address##*:}" "$@" </dev/null 2>/dev/null
        }

        # A host may return at another address, so data/addresses has the recent addresses of each index, the newest last.
        remember_addresses() {
          touch data/addresses
          { grep -vxF "$(nodes)" data/addresses || true; nodes; } | tail -n 1000 >data/addresses.new
          sync data/addresses.new
          mv data/addresses.new data/addresses
        }

        # Prints the present address of the server that had this one.
        present_address() {
          index=$({ cat data/addresses 2>/dev/null || true; nodes; } | awk -v old="$1" '$2 == old { found = $1 } END { print found }')
          nodes | awk -v wanted="${index:--1}" -v address="$1" '$1 == wanted { address = $2 } END { print address }'
        }

        # Points this node's Sentinel and server at a primary that has moved.
        follow_primary() {
          known=$(view_of "$sentinel" | cut -d ' ' -f 2)
          [ "$(present_address "$known")" = "$known" ] || ask "$sentinel" shutdown || true
          known=$(ask "$self" role | paste -s | awk '$1 == "slave" { print $2 ":" $3 }')
          present=$(present_address "$known")
          [ "$present" = "$known" ] || [ "$present" = "$self" ] || ask "$self" replicaof "${present%:*}" "${present##*:}"
        }

        # Prints the settings for auth and tls.
        security_config() { # port, the setting with the password for the primary
          if [ -n "$password" ]; then
            quoted=\"$(printf %s "$password" | sed 's/["\\]/\\&/g')\"
            printf '%s\n' "requirepass $quoted" "$2 $quoted"
          fi
          if [ -n "$tls" ]; then
            printf '%s\n' "port 0" "tls-port $1" "tls-replication yes" "tls-auth-clients no"
            printf '%s "%s"\n' tls-cert-file "$PWD/private/cert.pem" tls-key-file "$PWD/private/key.pem" \
              tls-ca-cert-file "$PWD/private/ca.pem"
          fi
        }

        # Prints the epoch and the primary that a Sentinel knows, and the primary's flags.
        view_of() {
          ask "$1" sentinel master "$SERVICE_STACK" | awk '
            NR % 2 { key = $0; next }
            { value[key] = $0 }
            END { if (value["ip"]) print value["config-epoch"], value["ip"] ":" value["port"], value["flags"] }'
        }

        # A replacement has the id of its predecessor, so that it does not count twice.
        sentinel_id() {
          printf '%s%08d' {{ stack.id }} "$1"
        }

        # Keeps the stored primary and epochs. The members are listed anew, since a Sentinel never forgets one by itself.
        sentinel_config() {
          primary=$(awk '$2 == "monitor" { print $4 ":" $5 }' data/sentinel.conf)
          primary=$(present_address "${primary:-$(nodes | awk 'NR == 1 { print $2 }')}")
          echo "bind $SERVICE_HOST"
          echo "port $PORT_SENTINEL"
          echo "protected-mode no"
          echo "sentinel announce-ip $SERVICE_HOST"
          echo "sentinel myid $(sentinel_id "$SERVICE_INDEX")"
          echo "sentinel monitor $SERVICE_STACK ${primary%:*} ${primary##*:} $majority"
          echo "sentinel down-after-milliseconds $SERVICE_STACK $DOWN_AFTER"
          echo "sentinel failover-timeout $SERVICE_STACK $((2 * DOWN_AFTER))"
          security_config "$PORT_SENTINEL" "sentinel auth-pass $SERVICE_STACK"
          awk '$1 == "sentinel" && $2 ~ /-epoch$/' data/sentinel.conf
          nodes | while read -r index server other; do
            [ "$server" = "$primary" ] || echo "sentinel known-replica $SERVICE_STACK ${server%:*} ${server##*:}"
            [ "$other" = "$sentinel" ] || echo "sentinel known-sentinel $SERVICE_STACK ${other%:*} ${other##*:} $(sentinel_id "$index")"
          done
        }

        run_sentinel() {
          remember_addresses
          touch data/sentinel.conf
          sentinel_config >data/sentinel.conf.new
          sync data/sentinel.conf.new
          mv data/sentinel.conf.new data/sentinel.conf
          exec redis-server data/sentinel.conf --sentinel
        }

        # Prints the primary with the highest epoch, if enough Sentinels answer.
        elected_primary() { # number of answers
          elected=$(nodes | while read -r _ _ other; do view_of "$other"; done | sort -n |
            awk -v needed="$1" '{ primary = $2 } END { if (NR >= needed) print primary }')
          present_address "$elected"
        }

        is_promotable() {
          ask "$1" config get replica-priority | grep -q '^[1-9]'
        }

        # A former primary must not take writes while the Sentinels may be replacing it, nor erase the replicas' data.
        may_be_primary() {
          for server in $(nodes | cut -d ' ' -f 2); do
            ! is_promotable "$server" || return 1
          done
          {% if instance.replaces and peers|length > 1 %}
          [ -e data/synced ]
          {% endif %}
        }

        # Prints the primary if this server is that one, or in sync with it.
        synced_primary() {
          ask "$self" ping | grep -q PONG || return 0
          ask "$self" role | paste -s | awk -v self="$self" '$1 == "master" { print self } $4 == "connected" { print $2 ":" $3 }'
        }

        is_failing_over() {
          nodes | while read -r _ _ other; do view_of "$other"; done | grep -q 'o_down\|failover_in_progress'
        }

        # Until then, its data may be empty or old. A failover that began before the primary returned goes on, and would
        # lose that primary's last writes, so it must find no replica to promote.
        allow_promotion_when_synced() {
          until ! sh redis.sh is_failing_over && [ -n "$(synced_primary)" ] && ask "$self" config set replica-priority 100 | grep -q OK; do
            sleep 0.5
          done
          touch data/synced
        }

        # Redis forgets its replication offset in a crash. So a primary leaves marks in the append-only files of all nodes,
        # with a key that no client ever sees.
        leave_marks() {
          while sleep 5; do
            mark=mesos-mark-$(date +%s)
            [ "$(role)" != primary ] || printf 'multi\nset %s 1\ndel %s\nexec\n' "$mark" "$mark" |
              timeout 5 redis-cli $tls -h "$SERVICE_HOST" -p "$PORT_CLIENT" >/dev/null 2>&1 || true
          done
        }

        # Prints the time of the last mark in this node's files, and the number of bytes that follow it.
        stored_position() {
          file=$(ls -t data/appendonlydir/*.incr.aof data/appendonly.aof 2>/dev/null | head -n 1)
          last=$(grep -abo 'mesos-mark-[0-9]*' "$file" 2>/dev/null | tail -n 1)
          if [ -n "$last" ]; then
            echo "${last##*-}-$(($(wc -c <"$file") - ${last%%:*}))"
          elif [ -e data/synced ]; then
            echo unknown
          else
            echo 0-0
          fi
        }

        # Prints the position that each replica had at its start, and its address.
        replica_positions() { # primary
          for server in $(nodes | cut -d ' ' -f 2); do
            [ "$server" != "$1" ] || continue
            position=$(ask "$server" config get syslog-ident | sed -n 's/^redis-//p')
            echo "${position:-unknown} $server"
          done
        }

        fail() {
          echo "$1" >&2
          exit 1
        }

        # With the argument force, replicas whose position is not known are passed over.
        promote() {
          old=$(elected_primary "$majority")
          [ -n "$old" ] || fail "fewer than $majority Sentinels answer; bring hosts back, or scale down with --force"
          [ -z "$(ask "$old" ping)" ] || fail "the primary $old answers, so no replica is promoted"
          positions=$(replica_positions "$old")
          unknown=$(echo "$positions" | sed -n 's/^unknown //p' | paste -s)
          [ -z "$unknown" ] || [ "${1:-}" = force ] ||
            fail "cannot tell how much data these nodes have: $unknown; start them, or run redis.sh promote force"
          best=$(echo "$positions" | grep -v '^0-0 ' | sed 's/^unknown/0-1/' | sort -t - -k 1,1n -k 2,2n | cut -d ' ' -f 2 |
            while read -r server; do [ "$(ask "$server" ping)" = "" ] || echo "$server"; done | tail -n 1)
          [ -n "$best" ] || fail "no running replica has data; bring the primary's host back"
          ask "$best" config set replica-priority 100 | grep -q OK || fail "$best does not answer; try again"
          for _ in $(seq 120); do
            if ask "$best" role | grep -qx master; then
              echo "promoted $best"
              return
            fi
            sleep 1
          done
          fail "the Sentinels have not promoted $best yet; see mesos service logs $SERVICE_STACK"
        }

        start() {
          # Each round reads this file again, which may have new members.
          while :; do
            sh redis.sh run_sentinel || sleep 1
          done &
          while sleep 3; do
            sh redis.sh follow_primary || true
          done &
          attempts=0
          until arguments=$(sh redis.sh server_arguments $attempts); do
            echo "waiting for the Sentinels to name a primary"
            attempts=$((attempts + 1))
            sleep 1
          done
          allow_promotion_when_synced &
          leave_marks &
          { cat redis.conf; security_config "$PORT_CLIENT" masterauth; } >private/redis.conf
          # The other nodes read the position from this setting, which is otherwise unused.
          exec redis-server private/redis.conf --replica-priority 0 --syslog-ident "redis-$(stored_position)" $arguments
        }

        server_arguments() { # earlier attempts
          primary=$(elected_primary "$majority")
          case $primary in
          "") return 1 ;;
          "$self")
            # After scaling or a restore, only one Sentinel may know of the last failover, so all get time to start.
            [ "$1" -ge 15 ] || [ "$(elected_primary "$count")" = "$self" ] || return 1
            may_be_primary
            ;;
          *) echo --replicaof "${primary%:*}" "${primary##*:}" ;;
          esac
        }

        ready() {
          primary=$(synced_primary)
          [ -n "$primary" ] && is_promotable "$self" && [ "$(view_of "$sentinel" | cut -d ' ' -f 2-)" = "$primary master" ]
        }

        role() {
          own=$(ask "$self" role | sed -n '1s/^master$/primary/p; 1s/^slave$/replica/p')
          if [ "$own" = replica ] && ! is_promotable "$self" && view_of "$sentinel" | grep -q o_down; then
            own="no primary; see redis.sh promote"
          fi
          echo "$own"
        }

        reload() {
          if view_of "$sentinel" | grep -q failover_in_progress; then
            echo "waiting for the failover to end"
            return 1
          fi
          ask "$sentinel" shutdown || true
          {% if "min-replicas-to-write" not in options.config %}
          if ask "$self" ping >/dev/null; then
            ask "$self" config set min-replicas-to-write $((count > 1)) | grep -q OK
          fi
          {% endif %}
        }

        backup() {
          [ "$(role)" = primary ] || fail "this node is no longer the primary; try again"
          redis-cli $tls -h "$SERVICE_HOST" -p "$PORT_CLIENT" --rdb -
        }

        # A server with an append-only file ignores a dump. So a private one loads the dump, and writes that file.
        restore() {
          dump={{ options.config.dbfilename | default("dump.rdb") }}
          cat >"data/$dump"
          unset REDISCLI_AUTH
          redis-server redis.conf --port 0 --unixsocket restore.sock --appendonly no --maxmemory 0 >&2 &
          server=$!
          await_server loading:0
          {% if options.config.appendonly | default("yes") != "no" %}
          redis-cli -s data/restore.sock config set appendonly yes | grep -q OK || fail "Redis cannot write its append-only file"
          await_server aof_rewrite_scheduled:0
          await_server aof_rewrite_in_progress:0
          server_shows aof_last_bgrewrite_status:ok || fail "Redis cannot write its append-only file; check disk and mem"
          rm "data/$dump"
          {% endif %}
          redis-cli -s data/restore.sock shutdown nosave
          wait "$server"
        }

        server_shows() { # line of INFO
          redis-cli -s data/restore.sock info persistence 2>/dev/null | grep -q "^$1"
        }

        await_server() { # line of INFO
          until server_shows "$1"; do
            kill -0 "$server" 2>/dev/null || fail "Redis cannot load the backup; see mesos service logs $SERVICE_STACK"
            sleep 0.2
          done
        }

        "$@"
