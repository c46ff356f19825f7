name: mongodb
package:
  version: "1.0.0"
  description: MongoDB, a document database, as a replica set
  tags: [database, documents, nosql]
  tested: MongoDB 8.3.7 from conda-forge
  notes: |
    The replica set has the stack's name: mongodb://$(mesos service endpoints mongodb)/?replicaSet=mongodb
    Scaling and `replace` change the members without restarts, and need a majority of them.
    Replace a lost member before you scale down: `scale --force` leaves it in the replica set.
    There is no authentication.

options:
  members: { type: integer, default: 3, minimum: 1, maximum: 7, description: Number of members. A majority must be running. }
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of each member }
  mem: { type: integer, default: 1024, minimum: 768, description: Memory of each member in MiB. A third of it is the cache. }
  disk: { type: integer, default: 4096, minimum: 1024, description: Size of each member's volume in MiB. A tenth is the oplog. }
  one_per_agent: { type: boolean, default: true, description: Never run two members on one agent }
  config: { type: map, default: {}, description: "Further settings for mongod.conf, such as net.maxIncomingConnections" }
  parameters: { type: map, default: {}, description: Server parameters (setParameter) }

program:
  needs: [mongod, perl]

services:
  member:
    stateful: true
    instances: "{{ options.members }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    command: exec mongod --config mongod.yaml
    ready: { command: perl replica-set.pl ready }
    role_probe: { command: perl replica-set.pl role, interval: 5s }
    # A primary hands over, and then waits up to 15 s for its clients.
    kill_grace: 60s
    hooks:
      join: perl replica-set.pl join
      leave: perl replica-set.pl leave
      # The members learn of each other from the primary.
      reload: "true"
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
        {% for key, value in options.config|items %}
        {{ key }}: {{ value }}
        {% endfor %}
        setParameter: {{ options.parameters }}
      replica-set.pl: |
        # MongoDB's archive has no client, so this script sends its few commands itself. It needs only perl-base.
        use strict;
        use warnings;
        use IO::Socket::INET;

        my $self = "$ENV{SERVICE_HOST}:$ENV{PORT}";
        my $index = $ENV{SERVICE_INDEX};
        my @peers = qw({% for peer in peers %} {{ peer.addresses.client }}{% endfor %} );
        my $is_first = {{ 1 if instance.index == 0 and (not instance.replaces or peers|length == 1) else 0 }};

        # BSON. Documents, arrays and strings become Perl's. Any other value is a reference to its type and bytes.
        my %sizes = (1 => 8, 7 => 12, 8 => 1, 9 => 8, 10 => 0, 16 => 4, 17 => 8, 18 => 8);
        my %formats = (1 => "d<", 8 => "C", 9 => "q<", 16 => "l<", 18 => "q<");
        sub integer { \pack("C l<", 16, $_[0]) }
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

        sub command {
            my ($address, @command) = @_;
            my $socket = IO::Socket::INET->new(PeerAddr => $address, Timeout => 3) or die "cannot connect to $address: $!\n";
            my $body = encode(@command, '$db' => "admin");
            # The header of OP_MSG, its flags, and the kind of its section.
            print $socket pack("V5 C", length($body) + 21, 1, 0, 2013, 0, 0), $body;
            local $SIG{ALRM} = sub { die "$address does not answer $command[0]\n" };
            alarm 60;
            read($socket, my $header, 21) == 21 or die "$address has closed the connection\n";
            read($socket, $body, unpack("V", $header) - 21);
            alarm 0;
            my $reply = decode($body);
            number($reply->{ok}) or die "$command[0] on $address: $reply->{errmsg}\n";
            return $reply;
        }

        sub hello { eval { command($_[0], hello => integer(1)) } // {} }

        sub primary {
            for my $peer ($self, @peers) {
                return $peer if number(hello($peer)->{isWritablePrimary});
            }
            return;
        }

        sub wait_for_primary {
            while (1) {
                my $primary = primary();
                return $primary if $primary;
                sleep 1;
            }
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

        my %actions = (join => \&join_set, leave => \&leave_set, ready => \&ready, role => sub { print role(), "\n" });
        $actions{ $ARGV[0] }->();
