name: kafka
package:
  version: "1.3.0"
  description: Apache Kafka, a replicated log of messages
  tags: [messaging, streaming, data]
  tested: Kafka 4.1.1 and 4.2.0 from Maven Central
  notes: |
    Clients log in with SASL/PLAIN as admin. `mesos service credentials STACK` prints the password and the addresses.
    Without tls, the password is sent unencrypted.
    A service of the same role gets it with `secrets: { KAFKA_PASSWORD: ROLE/STACK.password }`.
    `mesos exec STACK.broker-0 -- sh kafka.sh tool kafka-topics.sh --list` runs one of Kafka's tools, logged in.
    The first three brokers are also the KRaft controllers. With three or more brokers, a new topic has three replicas, and a
    message sent with acks=all is on at least two.
    Scaling down moves a broker's partitions to the others, and waits while a topic has more replicas than brokers would remain.
    After scaling up, move partitions to the new brokers with kafka-reassign-partitions.sh.
    Kafka stores min.insync.replicas at the first start. Change it later with kafka-configs.sh.
    A backup stops all brokers while it copies their volumes.
    If you bring your own Java, a restore and a move of most controllers to new addresses need a JDK, not only a JRE.
    An upgrade keeps metadata.version. Once you trust the new version, set finalize=true, which cannot be undone.

options:
  version:
    type: string
    default: "4.2.0"
    description: The version of Kafka to install
    upgrades: { "4.1": ["4.2"], "4.2": [] }
  finalize: { type: boolean, default: false, finalizes: version, description: "Raise metadata.version after an upgrade. That rules out a rollback." }
  brokers: { type: integer, default: 3, minimum: 1, maximum: 100, description: Number of brokers }
  cpus: { type: number, default: 0.5, minimum: 0.1, description: CPUs of each broker }
  mem: { type: integer, default: 2048, minimum: 512, description: Memory of each broker in MiB. Half of it is the Java heap. }
  disk: { type: integer, default: 0, minimum: 0, description: Size of each broker's volume in MiB. It can grow. 0 means 4096. }
  volume: { type: integer, default: 0, minimum: 0, description: The former name of disk. The larger of the two counts. }
  one_per_agent: { type: boolean, default: true, description: Never put two brokers on one agent }
  auth: { type: boolean, default: true, change: while_down, description: Clients and brokers must log in }
  tls: { type: boolean, default: false, change: while_down, description: Encrypt the connections of clients and brokers }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to stop all brokers for a backup, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and keys for S3 }
  java_options: { type: string, default: "", description: JVM options that replace Kafka's options for the garbage collector }
  config:
    type: map
    default: {}
    description: Settings for server.properties, such as config.log.retention.hours=24
    refused:
      "*sasl.jaas.config if auth": it conflicts with auth=true, so remove it or set auth=false
      "*sasl.enabled.mechanisms if auth": it conflicts with auth=true, so remove it or set auth=false
      "sasl.mechanism.* if auth": it conflicts with auth=true, so remove it or set auth=false
      "*ssl.key* if tls": it conflicts with tls=true, so remove one of them
      "listener.security.protocol.map if auth": it conflicts with auth=true, so remove it or set auth=false
      "listener.security.protocol.map if tls": it conflicts with tls=true, so remove one of them
      "security.inter.broker.protocol if auth": it conflicts with auth=true, so remove it or set auth=false
      "security.inter.broker.protocol if tls": it conflicts with tls=true, so remove one of them
      metadata.log.dir: the metadata must stay in the volume
program:
  needs: [bash]
  provides: [kafka-server-start.sh]
  conda: [openjdk=21, openssl]
  maven:
    - "org.apache.kafka:kafka_2.13:{{ options.version }}"
    - "org.apache.kafka:kafka-tools:{{ options.version }}"
    - org.apache.logging.log4j:log4j-slf4j-impl:2.25.3
  version_command: sh kafka.sh run kafka-topics.sh --version
security:
  auth: "{{ options.auth }}"
  tls: "{{ options.tls }}"
  passwords: [PASSWORD, MEMBER_KEY]
  client: { user: admin, password: $PASSWORD, mechanism: PLAIN }
services:
  broker:
    stateful: true
    instances: "{{ options.brokers }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ [options.disk, options.volume] | max or 4096 }}"
    ports: [client, controller]
    client_url: "{{ 'kafka://admin:$PASSWORD@$ADDRESS' if options.auth }}"
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    kill_grace: 60s
    update: { timeout: 30mins, last: controller }
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
    env:
      # A change of this number restarts the brokers, which `reload` would not do.
      REPLICAS: "{{ peers[:3] | length }}"
      PROTOCOL: "{{ 'SASL_' if options.auth }}{{ 'SSL' if options.tls else 'PLAINTEXT' }}"
      # These are for the tools in hooks and checks. The server overrides them.
      KAFKA_HEAP_OPTS: -Xmx128m
      KAFKA_JVM_PERFORMANCE_OPTS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
      LOG_DIR: logs
    command: exec sh kafka.sh supervise
    ready: { command: sh kafka.sh ready, timeout: 90s }
    role_probe:
      command: |
        if grep -qs "\"leaderId\":$SERVICE_INDEX," data/kafka/__cluster_metadata-0/quorum-state; then
            echo controller
        else
            echo broker
        fi
    hooks:
      # The first broker founds the quorum, and the next two join it.
      init: |
        {% if instance.index == 0 and (not instance.replaces or peers | length == 1) %}
        sh kafka.sh format --standalone
        {% else %}
        sh kafka.sh format --no-initial-controllers
        {% endif %}
      join: sh kafka.sh join
      leave: sh kafka.sh leave
      # A restart now could break the quorum, so `supervise` decides.
      reload: cmp -s controllers data/controllers || rm -f data/controllers
      restore: sh kafka.sh restore
      updated: "{% if options.finalize %}sh kafka.sh finalize{% else %}true{% endif %}"
    files:
      controllers: |
        {% for peer in peers if peer.index < 3 %}
        {{ peer.index }}={{ peer.addresses.controller }}
        {% endfor %}
      brokers: |
        {% for peer in peers %}
        {{ peer.index }}={{ peer.addresses.client }}
        {% endfor %}
      # The clients' listener has the name PLAINTEXT with every protocol, because the metadata stores that name.
      server.properties: |
        node.id={{ instance.index }}
        log.dirs=data/kafka
        {% if instance.index < 3 %}
        process.roles=broker,controller
        listeners=PLAINTEXT://{{ instance.addresses.client }},CONTROLLER://{{ instance.addresses.controller }}
        {% else %}
        process.roles=broker
        listeners=PLAINTEXT://{{ instance.addresses.client }}
        {% endif %}
        {% if 'security.inter.broker.protocol' not in options.config %}
        inter.broker.listener.name=PLAINTEXT
        {% endif %}
        controller.listener.names=CONTROLLER
        controller.quorum.bootstrap.servers={{ peers[:3] | map(attribute='addresses.controller') | join(',') }}
        # By default, a broker exits if it finds no quorum within a minute.
        initial.broker.registration.timeout.ms=600000
        default.replication.factor={{ peers[:3] | length }}
        offsets.topic.replication.factor={{ peers[:3] | length }}
        transaction.state.log.replication.factor={{ peers[:3] | length }}
        share.coordinator.state.topic.replication.factor={{ peers[:3] | length }}
        min.insync.replicas=2
        {% if options.auth %}
        sasl.enabled.mechanisms=PLAIN
        sasl.mechanism.inter.broker.protocol=PLAIN
        sasl.mechanism.controller.protocol=PLAIN
        listener.name.plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
        listener.name.plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
        super.users=User:admin;User:member
        {% endif %}
        {% if options.tls %}
        ssl.keystore.type=PEM
        ssl.keystore.location=private/both.pem
        listener.name.controller.ssl.client.auth=required
        {% endif %}
        {% for key, value in options.config | items %}
        {{ key }}={{ value | split('\\') | join('\\\\') }}
        {% endfor %}
      kafka.sh: |
        # data/controllers has the controllers' addresses with which the server last started. It is removed when they change.
        set -eu
        cd "$(dirname "$0")"
        metadata=data/kafka/__cluster_metadata-0
        # `mesos exec` does not set the program's PATH.
        PATH=${SERVICE_PROGRAM:+$SERVICE_PROGRAM/bin:}$PATH

        fail() {
            echo "$1" >&2
            exit 1
        }

        # Replaces the shell with a script of Kafka's distribution. Maven has only the jars, so there it runs the script's class.
        launch() { # script, arguments...
            jars=${SERVICE_PROGRAM:+$SERVICE_PROGRAM/jars}
            [ -d "$jars" ] || exec "$@"
            tools=org.apache.kafka.tools
            case $1 in
            kafka-run-class.sh) class= ;;
            kafka-server-start.sh) class=kafka.Kafka ;;
            kafka-storage.sh) class=kafka.tools.StorageTool ;;
            kafka-acls.sh) class=$tools.AclCommand ;;
            kafka-cluster.sh) class=$tools.ClusterTool ;;
            kafka-configs.sh) class=kafka.admin.ConfigCommand ;;
            kafka-consumer-groups.sh) class=$tools.consumer.group.ConsumerGroupCommand ;;
            kafka-features.sh) class=$tools.FeatureCommand ;;
            kafka-get-offsets.sh) class=$tools.GetOffsetShell ;;
            kafka-log-dirs.sh) class=$tools.LogDirsCommand ;;
            kafka-metadata-quorum.sh) class=$tools.MetadataQuorumCommand ;;
            kafka-reassign-partitions.sh) class=$tools.reassign.ReassignPartitionsCommand ;;
            kafka-topics.sh) class=$tools.TopicCommand ;;
            *) fail "this package does not know $1; run its class with: sh kafka.sh run kafka-run-class.sh CLASS" ;;
            esac
            shift
            collector="-XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"
            exec java $KAFKA_HEAP_OPTS ${KAFKA_JVM_PERFORMANCE_OPTS:-$collector} ${KAFKA_LOG4J_OPTS:-} -cp "$jars/*" $class "$@"
        }

        run() { # script, arguments...
            (launch "$@")
        }

        # Runs a tool that connects to the brokers.
        tool() { # script, arguments...
            script=$1
            shift
            servers=${servers:-$(sed -n '1,3s/.*=//p' brokers | paste -s -d , -)}
            if [ "$script" = kafka-cluster.sh ]; then
                run "$script" "$@" --bootstrap-server "$servers" --config private/client.properties
            else
                run "$script" --bootstrap-server "$servers" --command-config private/client.properties "$@"
            fi
        }

        # The settings that the server and the tools share.
        connection_settings() {
            echo "listener.security.protocol.map=PLAINTEXT:$PROTOCOL,CONTROLLER:$PROTOCOL"
            {% if options.tls %}
            echo ssl.truststore.type=PEM
            echo ssl.truststore.location=private/ca.pem
            {% endif %}
        }

        configure() {
            connection_settings | cat - server.properties >private/server.properties
            {
                connection_settings
                echo "security.protocol=$PROTOCOL"
                # add-controller reads these.
                grep -E '^(node.id|log.dirs|process.roles|listeners|advertised.listeners|controller.listener.names)=' server.properties
            } >private/client.properties
            {% if options.auth %}
            login="org.apache.kafka.common.security.plain.PlainLoginModule required username=member password=\"$MEMBER_KEY\""
            members="$login user_member=\"$MEMBER_KEY\""
            echo "listener.name.controller.plain.sasl.jaas.config=$members;" >>private/server.properties
            echo "listener.name.plaintext.plain.sasl.jaas.config=$members user_admin=\"$PASSWORD\";" >>private/server.properties
            echo sasl.mechanism=PLAIN >>private/client.properties
            echo "sasl.jaas.config=$login;" >>private/client.properties
            {% endif %}
        }

        format() { # mode
            configure
            run kafka-storage.sh format --config private/server.properties --cluster-id {{ stack.id[:22] }} --ignore-formatted "$1"
            cp controllers data/controllers
        }

        readdress() { # file of controllers, file of brokers
            run kafka-run-class.sh Readdress.java $metadata "$1" "$2" && return
            echo "cannot store new addresses in Kafka's metadata; if java is only a JRE, install a JDK" >&2
            return 1
        }

        # The stack that was backed up may still run, so none of its addresses may remain.
        restore() {
            readdress controllers brokers
            cp controllers data/controllers
        }

        start_server() {
            rm -f in-sync
            cp controllers controllers.used
            if ! cmp -s controllers.used data/controllers; then
                # This node's own address stays. Kafka sees that it is out of date, and tells the other nodes.
                sed "/^$SERVICE_INDEX=/d" controllers.used >controllers.others
                # After a failure, the server still finds a quorum that has kept its addresses.
                if readdress controllers.others /dev/null; then
                    cp controllers.used data/controllers
                fi
            fi
            configure
            (
                export KAFKA_HEAP_OPTS="-Xmx{{ service.mem // 2 }}m -XX:+ExitOnOutOfMemoryError"
                export KAFKA_JVM_PERFORMANCE_OPTS={{ options.java_options }}
                export KAFKA_LOG4J_OPTS=-Dlog4j2.level=INFO
                launch kafka-server-start.sh private/server.properties
            ) &
            server=$!
        }

        has_quorum() {
            if grep -q '^metadata\.max\.idle\.interval\.ms=' server.properties; then
                grep -qs '"leaderId":[0-9]' $metadata/quorum-state
                return
            fi
            # By default, the leading controller appends to the metadata twice a second.
            written=$(stat -c %Y $metadata/*.log 2>/dev/null | tail -n 1)
            [ $(($(date +%s) - ${written:-0})) -lt 15 ]
        }

        # Kafka learns a controller's new address only from a quorum. Without one, the server must restart to learn it.
        supervise() {
            start_server
            trap 'kill "$server"; wait "$server"; exit' TERM
            while kill -0 "$server" 2>/dev/null; do
                if ! cmp -s controllers controllers.used && ! has_quorum; then
                    echo "restarting Kafka, because it has no quorum and the controllers have moved"
                    # A graceful shutdown would wait for the quorum.
                    kill -KILL "$server"
                    wait "$server" || true
                    start_server
                fi
                # SIGTERM reaches this process too.
                sleep 1 || true
            done
            wait "$server"
        }

        is_listening() {
            bash -c ': </dev/tcp/$SERVICE_HOST/$PORT_CLIENT' 2>/dev/null
        }

        # A broker must first catch up on all its partitions. From then on, the check starts no JVM.
        ready() {
            has_quorum || fail "this broker hears from no quorum of controllers"
            is_listening
            [ ! -e in-sync ] || return 0
            servers={{ instance.addresses.client }}
            tool kafka-topics.sh --describe >partitions.txt
            awk -v node=",$SERVICE_INDEX," '
                $3 == "Partition:" && index("," $8 ",", node) && !index("," $10 ",", node) { exit 1 }
            ' partitions.txt
            touch in-sync
        }

        # Prints the id of the directory with which this node votes, if it does. After `replace`, that is the lost directory.
        voter() {
            tool kafka-metadata-quorum.sh describe --replication >quorum.txt || return
            awk -v node="$SERVICE_INDEX" '$1 == node && $NF != "Observer" { print $2 }' quorum.txt
        }

        remove_voter() { # id of the directory, if any
            [ -z "$1" ] || tool kafka-metadata-quorum.sh remove-controller --controller-id "$SERVICE_INDEX" --controller-directory-id "$1"
        }

        join() {
            [ "$SERVICE_INDEX" -lt 3 ] || return 0
            until is_listening; do sleep 1; done
            directory=$(voter)
            [ "$directory" != "$(sed -n 's/^directory.id=//p' data/kafka/meta.properties)" ] || return 0
            remove_voter "$directory"
            tool kafka-metadata-quorum.sh add-controller
        }

        # Fails, and so is repeated, until the broker holds no partition.
        leave() {
            tool kafka-topics.sh --describe >leaving.txt
            rm -f moves.json
            if ! awk -v node="$SERVICE_INDEX" -f moves.awk leaving.txt; then
                if [ -e moves.json ]; then
                    tool kafka-reassign-partitions.sh --reassignment-json-file moves.json --execute --additional >moves.txt || cat moves.txt
                fi
                exit 1
            fi
            directory=$(voter)
            remove_voter "$directory"
            # Kafka would otherwise still place new partitions here. An unregistered broker stops only after kill_grace.
            tool kafka-cluster.sh list-endpoints --include-fenced-brokers >registered.txt
            if grep -q "^$SERVICE_INDEX " registered.txt; then
                tool kafka-cluster.sh unregister --id "$SERVICE_INDEX"
            fi
        }

        finalize() {
            tool kafka-features.sh describe >features.txt
            # The columns are SupportedMaxVersion and FinalizedVersionLevel.
            release=$(awk '$2 == "metadata.version" && $6 != $8 { print $6 }' features.txt)
            [ -z "$release" ] || tool kafka-features.sh upgrade --release-version "$release"
        }

        "$@"
      # Reads the output of `kafka-topics.sh --describe`, and moves each replica of `node` to a broker with a lower id.
      moves.awk: |
        $3 == "Partition:" && index("," $8 ",", "," node ",") {
            held++
            if (/Removing Replicas:/) next
            for (tried = 0; tried < node; tried++) {
                target = (held + tried) % node
                if (!index("," $8 ",", "," target ",")) break
            }
            if (tried == node) {
                print "topic " $2 " has more replicas than brokers would remain; reassign or delete it, or scale up again"
                refused = 1
                exit
            }
            replicas = "," $8 ","
            sub("," node ",", "," target ",", replicas)
            replicas = substr(replicas, 2, length(replicas) - 2)
            moves = moves (moves ? "," : "") sprintf("{\"topic\":\"%s\",\"partition\":%d,\"replicas\":[%s]}", $2, $4, replicas)
        }
        END {
            if (refused) exit 1
            if (moves) print "{\"version\":1,\"partitions\":[" moves "]}" >"moves.json"
            if (held) print "waiting for " held " partitions to move to other brokers"
            exit (held > 0)
        }
      Readdress.java: |
        import java.io.IOException;
        import java.nio.ByteBuffer;
        import java.nio.channels.FileChannel;
        import java.nio.file.*;
        import java.util.Properties;
        import org.apache.kafka.common.compress.Compression;
        import org.apache.kafka.common.errors.CorruptRecordException;
        import org.apache.kafka.common.metadata.RegisterBrokerRecord;
        import org.apache.kafka.common.protocol.*;
        import org.apache.kafka.common.record.*;
        import org.apache.kafka.common.record.Record;
        import org.apache.kafka.common.utils.Utils;
        import org.apache.kafka.metadata.MetadataRecordSerde;

        /**
         * Replaces addresses in the metadata log and snapshots of a stopped node. Kafka has no tool for that.
         * Offsets, epochs and the set of voters stay the same, so elections remain safe.
         * The arguments are the log's directory, and files with lines ID=HOST:PORT for the controllers and for the brokers.
         */
        public class Readdress {
            static Properties controllers;
            static Properties brokers;

            public static void main(String[] arguments) throws IOException {
                controllers = Utils.loadProps(arguments[1]);
                brokers = Utils.loadProps(arguments[2]);
                Path directory = Path.of(arguments[0]);
                if (!Files.exists(directory)) {
                    return;
                }
                try (var files = Files.newDirectoryStream(directory, "[0-9]*.{log,checkpoint}")) {
                    for (Path file : files) {
                        rewriteFile(file);
                    }
                }
            }

            static void rewriteFile(Path file) throws IOException {
                Path copy = file.resolveSibling("readdressed.tmp");
                Files.deleteIfExists(copy);
                boolean hasChanged = false;
                try (var input = FileChannel.open(file);
                        var output = FileChannel.open(copy, StandardOpenOption.CREATE_NEW, StandardOpenOption.WRITE)) {
                    ByteBuffer rest = input.map(FileChannel.MapMode.READ_ONLY, 0, input.size());
                    try {
                        for (RecordBatch batch : MemoryRecords.readableRecords(rest.duplicate()).batches()) {
                            batch.ensureValid();
                            ByteBuffer original = rest.slice(rest.position(), batch.sizeInBytes());
                            ByteBuffer rewritten = rewriteBatch(batch, original);
                            hasChanged |= rewritten != original;
                            Utils.writeFully(output, rewritten);
                            rest.position(rest.position() + batch.sizeInBytes());
                        }
                    } catch (CorruptRecordException error) {
                        System.out.println("leaving the damaged end of " + file + " to Kafka's recovery: " + error.getMessage());
                    }
                    Utils.writeFully(output, rest);
                    output.force(true);
                }
                if (!hasChanged) {
                    Files.delete(copy);
                    return;
                }
                // The index holds positions in the file. Kafka rebuilds a missing one.
                Files.deleteIfExists(file.resolveSibling(file.getFileName().toString().replaceFirst("\\.\\w+$", ".index")));
                Utils.flushDir(file.getParent());
                Files.setLastModifiedTime(copy, Files.getLastModifiedTime(file));
                Utils.atomicMoveWithFallback(copy, file);
                System.out.println("stored new addresses in " + file);
            }

            /** Returns `original` if no address changes. */
            static ByteBuffer rewriteBatch(RecordBatch batch, ByteBuffer original) {
                var builder = MemoryRecords.builder(ByteBuffer.allocate(batch.sizeInBytes()), batch.magic(), Compression.NONE,
                    batch.timestampType(), batch.baseOffset(), batch.maxTimestamp(), batch.producerId(), batch.producerEpoch(),
                    batch.baseSequence(), batch.isTransactional(), batch.isControlBatch(), batch.partitionLeaderEpoch());
                boolean hasChanged = false;
                for (Record record : batch) {
                    ByteBuffer value = batch.isControlBatch() ? rewriteVoters(record) : rewriteBroker(record);
                    hasChanged |= !value.equals(record.value());
                    var rewritten = new SimpleRecord(record.timestamp(), record.key(), value, record.headers());
                    if (batch.isControlBatch()) {
                        builder.appendControlRecordWithOffset(record.offset(), rewritten);
                    } else {
                        builder.appendWithOffset(record.offset(), rewritten);
                    }
                }
                return hasChanged ? builder.build().buffer() : original;
            }

            static ByteBuffer rewriteVoters(Record record) {
                if (ControlRecordType.parse(record.key()) != ControlRecordType.KRAFT_VOTERS) {
                    return record.value();
                }
                var voters = ControlRecordUtils.deserializeVotersRecord(record.value());
                for (var voter : voters.voters()) {
                    String address = controllers.getProperty(String.valueOf(voter.voterId()));
                    if (address != null) {
                        voter.endpoints().find("CONTROLLER").setHost(Utils.getHost(address)).setPort(Utils.getPort(address));
                    }
                }
                return MessageUtil.toByteBufferAccessor(voters, voters.version()).buffer();
            }

            static ByteBuffer rewriteBroker(Record record) {
                var serde = MetadataRecordSerde.INSTANCE;
                var entry = serde.read(new ByteBufferAccessor(record.value()), record.valueSize());
                if (!(entry.message() instanceof RegisterBrokerRecord broker)) {
                    return record.value();
                }
                String address = brokers.getProperty(String.valueOf(broker.brokerId()));
                if (address == null) {
                    return record.value();
                }
                broker.endPoints().find("PLAINTEXT").setHost(Utils.getHost(address)).setPort(Utils.getPort(address));
                var cache = new ObjectSerializationCache();
                ByteBuffer value = ByteBuffer.allocate(serde.recordSize(entry, cache));
                serde.write(entry, cache, new ByteBufferAccessor(value));
                return value.flip();
            }
        }
