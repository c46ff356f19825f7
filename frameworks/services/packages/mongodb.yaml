name: mongodb
package:
  version: "2.2.0"
  description: MongoDB, a document database, as a replica set
  tags: [database, documents, nosql]
  tested: MongoDB 8.0.23 and 8.3.7 from conda-forge
  notes: |
    Clients log in as admin, with the password that `mesos service credentials STACK` prints. That user can add further ones.
    A service of the same role gets it with `secrets: { MONGODB_PASSWORD: ROLE/STACK.password }`.
    The replica set has the stack's name: mongodb://admin:PASSWORD@$(mesos service endpoints STACK)/?replicaSet=STACK
    Scaling and `replace` change the members without restarts, and need a majority of them.
    Replace a lost member before you scale down: `scale --force` leaves it in the replica set.
    An upgrade keeps the feature compatibility version. Once you trust the new version, set finalize=true, which cannot be undone.

options:
  members: { type: integer, default: 3, minimum: 1, maximum: 7, description: Number of members. A majority must be running. }
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of each member }
  mem: { type: integer, default: 1024, minimum: 768, description: Memory of each member in MiB. A third of it is the cache. }
  disk: { type: integer, default: 4096, minimum: 1024, description: Size of each member's volume in MiB. A tenth is the oplog. }
  one_per_agent: { type: boolean, default: true, description: Never run two members on one agent }
  config:
    type: map
    default: {}
    description: Further settings for mongod.conf, such as net.maxIncomingConnections
    refused:
      "security.keyFile if auth": it conflicts with auth=true, so remove it or set auth=false
  parameters: { type: map, default: {}, description: Server parameters (setParameter) }
  version:
    type: string
    default: "8.3.7"
    description: The version to install from conda-forge
    upgrades: { "7.0": ["8.0"], "8.0": ["8.3"], "8.3": [] }
  finalize: { type: boolean, default: false, finalizes: version, description: "Raise the feature compatibility version after an upgrade. That rules out a rollback." }
  auth: { type: boolean, default: true, change: while_down, description: Require a generated password from clients and members }
  tls: { type: boolean, default: false, change: while_down, description: Encrypt the connections of clients and members }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to make backups, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and the keys for S3 }

program:
  needs: [mongod, perl]
  conda: ["mongodb={{ options.version }}", mongo-tools=100.13.0, perl, openssl]
  version_command: mongod --version | sed -n 's/^db version v/MongoDB /p'

security:
  auth: "{{ options.auth }}"
  tls: "{{ options.tls }}"
  passwords: [PASSWORD, MEMBER_KEY]
  client: { user: admin, password: $PASSWORD, auth_source: admin, replica_set: "{{ stack.name }}" }

services:
  member:
    stateful: true
    instances: "{{ options.members }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    env:
      # Hooks log in with the members' key, as the members do.
      KEY_FILE: "{{ 'private/MEMBER_KEY' if options.auth else options.config['security.keyFile'] | default('') }}"
      CA_FILE: "{{ 'private/ca.pem' if options.tls else '' }}"
    command: |
      if [ -n "$KEY_FILE" ] && ! perl -MDigest::SHA -MMIME::Base64 -e 1; then
        echo "authentication needs Perl's standard modules; install the package perl" >&2
        exit 127
      fi
      while sleep 3; do perl replica-set.pl follow_moves; done &
      exec mongod --config mongod.yaml
    update: { last: primary }
    ready: { command: perl replica-set.pl ready }
    role_probe: { command: perl replica-set.pl role, interval: 5s }
    # A primary hands over, and then waits up to 15 s for its clients.
    kill_grace: 60s
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
      role: primary
    hooks:
      join: perl replica-set.pl join
      leave: perl replica-set.pl leave
      # The members learn of each other from the primary.
      reload: "true"
      updated: |
        perl replica-set.pl set_password
        {% if options.finalize %}
        perl replica-set.pl finalize
        {% endif %}
      backup: |
        command -v mongodump >/dev/null || { echo "mongodump is not on PATH; install MongoDB's database tools" >&2; exit 127; }
        [ -z "$CA_FILE" ] || set -- --ssl --sslCAFile "$CA_FILE"
        if [ -n "$KEY_FILE" ]; then
          printf 'password: "%s"\n' "$(tr -d '[:space:]' <"$KEY_FILE")" >private/dump.yaml
          set -- "$@" --config private/dump.yaml --username __system --authenticationDatabase local
        fi
        # With the oplog, the backup shows one point in time.
        exec mongodump --host "$SERVICE_HOST" --port "$PORT" --oplog --archive --gzip --numParallelCollections 1 "$@"
      # A private server takes the data. It then founds the replica set, and the others copy from it.
      restore: |
        mongod --config restore.yaml </dev/null >restore.log &
        server=$!
        mongorestore --uri mongodb://private%2Frestore.sock --oplogReplay --archive --gzip --stopOnError --numParallelCollections 1
        kill "$server"
        wait "$server"
    files:
      mongod.yaml: |
        net.bindIp: {{ instance.host }}
        net.port: {{ instance.ports.client }}
        net.unixDomainSocket.enabled: false
        storage.dbPath: data
        storage.wiredTiger.engineConfig.cacheSizeGB: {{ service.mem / 3072 }}
        replication.replSetName: {{ stack.name }}
        replication.oplogSizeMB: {{ options.disk // 10 }}
        # The checks connect often, and each connection would be logged.
        systemLog.quiet: true
        {% if options.auth %}
        security.keyFile: private/MEMBER_KEY
        {% endif %}
        {% if options.tls %}
        net.tls.mode: requireTLS
        net.tls.certificateKeyFile: private/both.pem
        net.tls.CAFile: private/ca.pem
        net.tls.allowConnectionsWithoutCertificates: true
        {% endif %}
        {% for key, value in options.config|items %}
        {{ key }}: {{ value }}
        {% endfor %}
        setParameter: {
          {% if options.auth and "enableLocalhostAuthBypass" not in options.parameters %}
          # Until the first user exists, any process of the host could otherwise create one.
          enableLocalhostAuthBypass: false,
          {% endif %}
          {% for key, value in options.parameters|items %}
          {{ key }}: {{ value }},
          {% endfor %}
          }
      restore.yaml: |
        net.bindIp: private/restore.sock
        net.unixDomainSocket.enabled: false
        storage.dbPath: data
        storage.wiredTiger.engineConfig.cacheSizeGB: {{ service.mem / 3072 }}
        {% for key, value in options.config|items if key[:8] == "storage." %}
        {{ key }}: {{ value }}
        {% endfor %}
      replica-set.pl: |
        # MongoDB's archive has no client, so this script sends its few commands itself.
        use strict;
        use warnings;
        use IO::Socket::INET;
        use IPC::Open3;

        my $self = "$ENV{SERVICE_HOST}:$ENV{PORT}";
        my $index = $ENV{SERVICE_INDEX};
        my @peers = qw({% for peer in peers %} {{ peer.addresses.client }}{% endfor %} );
        my $is_first = {{ 1 if instance.index == 0 and (not instance.replaces or peers|length == 1) else 0 }};

        # BSON. Documents, arrays and strings become Perl's. Any other value is a reference to its type and bytes.
        my %sizes = (1 => 8, 7 => 12, 8 => 1, 9 => 8, 10 => 0, 16 => 4, 17 => 8, 18 => 8);
        my %formats = (1 => "d<", 8 => "C", 9 => "q<", 16 => "l<", 18 => "q<");
        sub integer { \pack("C l<", 16, $_[0]) }
        sub boolean { \pack("C C", 8, $_[0]) }
        sub binary { \pack("C V x a*", 5, length $_[0], $_[0]) }
        sub number { my $value = shift // return 0; unpack("x $formats{ord $$value}", $$value) }

        sub encode {
            my $body = "";
            while (my ($key, $value) = splice(@_, 0, 2)) {
                my ($type, $bytes) =
                    ref $value eq "HASH" ? (3, encode(%$value))
                  : ref $value eq "ARRAY" ? (4, encode(map { $_ => $value->[$_] } keys @$value))
                  : ref $value ? unpack("C a*", $$value)
                  : (2, pack("V/a*", "$value\0"));
                $body .= pack("C Z* a*", $type, $key, $bytes);
            }
            return pack("V a* x", length($body) + 5, $body);
        }

        sub decode {
            my $rest = substr($_[0], 4, -1);
            my %document;
            while (length $rest) {
                (my $type, my $key, $rest) = unpack("C Z* a*", $rest);
                my $size = $sizes{$type} // unpack("V", $rest) + ($type == 2 ? 4 : $type == 5 ? 5 : 0);
                my $bytes = substr($rest, 0, $size, "");
                my $value = $type == 2 ? substr($bytes, 4, -1) : $type == 3 || $type == 4 ? decode($bytes) : \(chr($type) . $bytes);
                $document{$key} = $type == 4 ? [map { $value->{$_} } 0 .. keys(%$value) - 1] : $value;
            }
            return \%document;
        }

        sub open_connection {
            my $address = shift;
            my $socket = IO::Socket::INET->new(PeerAddr => $address, Timeout => 3) or die "cannot connect to $address: $!\n";
            return { address => $address, to => $socket, from => $socket } if !$ENV{CA_FILE};
            my @client = (qw(openssl s_client -quiet -no_ign_eof -nocommands -verify_quiet -verify_return_error -cert private/both.pem));
            my $pid = open3(my $to, my $from, ">&STDERR", @client, -CAfile => $ENV{CA_FILE}, -connect => $address);
            return { address => $address, to => $to, from => $from, pid => $pid };
        }

        sub exchange {
            my ($connection, $database, @command) = @_;
            my $body = encode(@command, '$db' => $database);
            # The header of OP_MSG, its flags, and the kind of its section.
            print { $connection->{to} } pack("V5 C", length($body) + 21, 1, 0, 2013, 0, 0), $body;
            read($connection->{from}, my $header, 21) or die "$connection->{address} has closed the connection\n";
            read($connection->{from}, $body, unpack("V", $header) - 21);
            my $reply = decode($body);
            number($reply->{ok}) or die "$command[0] on $connection->{address}: $reply->{errmsg}\n";
            return $reply;
        }

        # SCRAM-SHA-256, from RFC 7677.
        sub log_in {
            my $connection = shift;
            require Digest::SHA;
            require MIME::Base64;
            open(my $file, "<", $ENV{KEY_FILE}) or die "cannot read $ENV{KEY_FILE}: $!\n";
            my $key = join("", <$file>) =~ s/\s//gr;
            open(my $random, "<", "/dev/urandom") or die "cannot read /dev/urandom: $!\n";
            read($random, my $nonce, 16);
            my $first = "n=__system,r=" . unpack("H*", $nonce);
            my $reply = exchange($connection, "local", saslStart => integer(1), mechanism => "SCRAM-SHA-256",
                payload => binary("n,,$first"), options => { skipEmptyExchange => boolean(1) });
            my $challenge = substr(${ $reply->{payload} }, 6);
            my %fields = map { split /=/, $_, 2 } split /,/, $challenge;
            my $block = MIME::Base64::decode_base64($fields{s}) . pack("N", 1);
            my $salted = "\0" x 32;
            for (1 .. $fields{i}) {
                $block = Digest::SHA::hmac_sha256($block, $key);
                $salted ^= $block;
            }
            my $client_key = Digest::SHA::hmac_sha256("Client Key", $salted);
            my $final = "c=biws,r=$fields{r}";
            my $proof = $client_key ^ Digest::SHA::hmac_sha256("$first,$challenge,$final", Digest::SHA::sha256($client_key));
            exchange($connection, "local", saslContinue => integer(1), conversationId => $reply->{conversationId},
                payload => binary("$final,p=" . MIME::Base64::encode_base64($proof, "")));
        }

        my %connections;

        sub close_connection {
            my $connection = delete $connections{ $_[0] };
            return if !$connection->{pid};
            # waitpid would otherwise replace this script's exit status.
            local $?;
            kill TERM => $connection->{pid};
            waitpid($connection->{pid}, 0);
        }

        END { close_connection($_) for keys %connections }

        sub command {
            my ($address, @command) = @_;
            my $is_hello = $command[0] eq "hello";
            local $SIG{PIPE} = "IGNORE";
            local $SIG{ALRM} = sub { die "$address does not answer $command[0]\n" };
            alarm($is_hello ? 10 : 60);
            my $reply = eval {
                my $connection = $connections{$address} //= open_connection($address);
                $connection->{login} //= log_in($connection) if $ENV{KEY_FILE} && !$is_hello;
                exchange($connection, "admin", @command);
            };
            my $error = $@;
            alarm 0;
            return $reply if $reply;
            close_connection($address);
            die $error;
        }

        sub hello { eval { command($_[0], hello => integer(1)) } // {} }

        sub primary {
            for my $peer ($self, @peers) {
                return $peer if number(hello($peer)->{isWritablePrimary});
            }
            return;
        }

        # It gives up, so that the hook is repeated with the present addresses.
        sub wait_for_primary {
            my $deadline = time + 120;
            while (time < $deadline) {
                my $primary = primary();
                return $primary if $primary;
                sleep 1;
            }
            die "the replica set has no primary; a majority of its members must run\n";
        }

        sub config { command($_[0], replSetGetConfig => integer(1))->{config} }

        # One change may add or remove only one voter.
        sub set_members {
            my ($primary, $config, @members) = @_;
            my $version = integer(number($config->{version}) + 1);
            command($primary, replSetReconfig => { %$config, version => $version, members => \@members });
        }

        sub remove_member {
            my $primary = shift;
            my $config = config($primary);
            my @others = grep { number($_->{_id}) != $index } @{ $config->{members} };
            set_members($primary, $config, @others) if @others < @{ $config->{members} };
        }

        sub join_set {
            my $member = { _id => integer($index), host => $self };
            sleep 1 until %{ hello($self) };
            if ($is_first && !grep { hello($_)->{setName} } @peers) {
                command($self, replSetInitiate => { _id => $ENV{SERVICE_STACK}, members => [$member] });
            }
            my $primary = wait_for_primary();
            if (!grep { $_->{host} eq $self } @{ config($primary)->{members} }) {
                remove_member($primary);
                my $config = config($primary);
                set_members($primary, $config, @{ $config->{members} }, $member);
            }
            # A new member gets its vote when it has copied the data.
            until (has_all_voters(wait_for_primary())) { sleep 1 }
        }

        sub has_all_voters {
            my $voters = grep { number($_->{votes}) } @{ config($_[0])->{members} };
            return $voters == number(command($_[0], replSetGetStatus => integer(1))->{votingMembersCount});
        }

        sub leave_set {
            command($self, replSetStepDown => integer(120)) if wait_for_primary() eq $self;
            remove_member(wait_for_primary());
        }

        sub role {
            my $hello = hello($self);
            return number($hello->{isWritablePrimary}) ? "primary" : number($hello->{secondary}) ? "secondary" : "";
        }

        sub last_write { number(command($_[0], hello => integer(1))->{lastWrite}{lastWriteDate}) }

        # An idle primary writes every 10 s.
        sub ready {
            my $primary = role() && hello($self)->{primary} or die "this member has no primary\n";
            last_write($primary) - last_write($self) <= 15_000 or die "this member is more than 15 s behind its primary\n";
        }

        sub present_host { $peers[number($_[0]{_id})] // $_[0]{host} }

        # Gives members whose hosts have moved their new addresses. The voters stay the same, so no majority is overruled.
        sub follow_moves {
            my $hello = hello($self);
            return if !%$hello || $hello->{primary};
            # An empty member has no configuration, and is left to `join`.
            eval { config($self) } or return;
            if (my $primary = primary()) {
                my $config = config($primary);
                my ($own) = grep { number($_->{_id}) == $index && $_->{host} ne $self } @{ $config->{members} } or return;
                $own->{host} = $self;
                return set_members($primary, $config, @{ $config->{members} });
            }
            my %configs = map { my $config = eval { config($_) }; $config ? ($_ => $config) : () } @peers;
            delete @configs{ grep { $configs{$_}{_id} ne $ENV{SERVICE_STACK} } keys %configs };
            my ($first) = grep { $configs{$_} } @peers or return;
            my ($config) = sort { number($b->{version}) <=> number($a->{version}) } values %configs;
            my @reached = grep { $configs{ present_host($_) } } @{ $config->{members} };
            my $half = @{ $config->{members} } / 2;
            my $unmoved = grep { $_->{host} eq present_host($_) } @reached;
            return if $first ne $self || @reached <= $half || $unmoved > $half;
            $_->{host} = present_host($_) for @reached;
            command($self, replSetReconfig => $config, force => boolean(1));
        }

        # A restored user has the password of another stack.
        sub set_password {
            my $password = $ENV{PASSWORD} or return;
            my $primary = wait_for_primary();
            my $exists = @{ command($primary, usersInfo => "admin")->{users} };
            command($primary, $exists ? (updateUser => "admin") : (createUser => "admin", roles => ["root"]), pwd => $password);
        }

        sub finalize {
            my %series = map { (command($_, buildInfo => integer(1))->{version} =~ /^(\d+\.\d+)/)[0] => 1 } @peers;
            my ($series, @others) = keys %series;
            die "the members have different versions; upgrade them all first\n" if @others;
            my @confirmation = $series >= 7 ? (confirm => boolean(1)) : ();
            command(wait_for_primary(), setFeatureCompatibilityVersion => $series, @confirmation);
        }

        my %actions = (
            join => \&join_set, leave => \&leave_set, ready => \&ready, role => sub { print role(), "\n" },
            follow_moves => \&follow_moves, set_password => \&set_password, finalize => \&finalize,
        );
        $actions{ $ARGV[0] }->();
