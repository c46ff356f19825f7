name: rabbitmq
package:
  version: "1.1.0"
  description: RabbitMQ 4.2 or later, a message broker, as a cluster with replicated queues
  tags: [messaging, queue, amqp]
  tested: RabbitMQ 4.2.5 on Erlang 27 from conda-forge
  notes: |
    Queues are quorum queues by default, with a replica on every node. Scaling and `replace` move these replicas.
    Classic queues are not replicated. A node does not leave while its classic queues hold messages, or while it has the only
    current replica of a queue or stream. A node that returns starts empty, and keeps its old files as data/node.TIME.
    Add the replicas of streams yourself: `mesos exec TASK sh rabbitmq.sh rabbitmq-streams add_replica …` runs the tools.
    Unless you name secrets when you install, anyone who reaches the nodes can log in as guest with the password guest,
    and anyone who can see the stack knows its Erlang cookie, with which they can run code on the nodes.

options:
  nodes: { type: integer, default: 3, minimum: 1, maximum: 7, description: Number of nodes. A majority must be running. }
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of each node }
  mem: { type: integer, default: 1024, minimum: 512, description: Memory of each node in MiB }
  disk: { type: integer, default: 4096, minimum: 1024, description: Size of each node's volume in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two nodes on one agent }
  password_secret: { type: string, default: "", description: The secret with the first password of the user guest }
  cookie_secret: { type: string, default: "", description: The secret with the Erlang cookie. Change it only while the stack is down. }
  plugins: { type: string, default: "", description: "Plugins besides rabbitmq_management, separated by commas" }
  config: { type: map, default: {}, description: Further settings for rabbitmq.conf }

program:
  needs: [erl]

services:
  node:
    stateful: true
    instances: "{{ options.nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [amqp, management, distribution]
    placement: { one_per_agent: "{{ options.one_per_agent }}" }
    secrets:
      RABBITMQ_DEFAULT_PASS: "{{ options.password_secret }}"
      COOKIE: "{{ options.cookie_secret }}"
    command: exec sh rabbitmq.sh start
    ready: { command: sh rabbitmq.sh ready }
    kill_grace: 60s
    hooks:
      join: sh rabbitmq.sh join
      leave: sh rabbitmq.sh leave
      # The nodes store their members themselves.
      reload: "true"
    files:
      enabled_plugins: |
        [rabbitmq_management{{ "," if options.plugins else "" }}{{ options.plugins }}].
      conf.d/10-defaults.conf: |
        listeners.tcp.1 = {{ instance.addresses.amqp }}
        distribution.listener.interface = {{ instance.host }}
        management.tcp.ip = {{ instance.host }}
        management.tcp.port = {{ instance.ports.management }}
        cluster_name = {{ stack.name }}
        loopback_users = none
        default_queue_type = quorum
        quorum_queue.initial_cluster_size = 7
        total_memory_available_override_value = {{ options.mem }}MiB
        log.console = true
        log.console.use_colors = off
        log.file = false
      conf.d/20-options.conf: |
        {% for key, value in options.config|items %}
        {{ key }} = {{ value }}
        {% endfor %}
      port_in_name.erl: |
        % Takes the place of epmd, which needs the same port on all hosts. A node's name ends in its port.
        -module(port_in_name).
        -export([start_link/0, register_node/3, port_please/2, names/1]).

        start_link() -> ignore.
        register_node(_Name, _Port, _Family) -> {ok, -1}.
        names(_Host) -> {ok, []}.

        port_please(Name, _Host) when is_atom(Name) -> port_please(atom_to_list(Name), none);
        port_please(Name, _Host) ->
            case string:to_integer(lists:last(string:split(Name, "-", trailing))) of
                {Port, []} -> {port, Port, 6};
                _ -> noport
            end.
      rabbitmq.sh: |
        # Instance 0 starts the cluster, and the others join it. data/member marks a node that has joined and not left.
        set -eu
        cd "$(dirname "$0")"
        self=$SERVICE_HOST:$PORT_DISTRIBUTION
        stack_id={{ stack.id }}
        peers="{% for peer in peers %} {{ peer.addresses.distribution }}{% endfor %}"
        is_first={{ "true" if instance.index == 0 and (not instance.replaces or peers|length == 1) else "false" }}

        # `mesos exec` sets neither this nor the program's PATH.
        export SERVICE_DATA="$PWD/data"
        # Debian's scripts in /usr/sbin would switch to the user rabbitmq.
        if [ -n "${SERVICE_PROGRAM:-}" ]; then
          program=$(cd "$SERVICE_PROGRAM" && pwd)
          PATH=$program/sbin:$program/bin:$PATH
        elif [ -d /usr/lib/rabbitmq/bin ]; then
          PATH=/usr/lib/rabbitmq/bin:$PATH
        fi
        # conda-forge links only some of the tools into its bin.
        ! server=$(command -v rabbitmq-server) || PATH=$PATH:$(dirname "$(readlink -f "$server")")
        export HOME="$PWD" LANG=C.UTF-8 ERL_AFLAGS="-pa $PWD -start_epmd false -epmd_module port_in_name"
        export RABBITMQ_USE_LONGNAME=true RABBITMQ_NODENAME="$(cat data/name 2>/dev/null)" RABBITMQ_DIST_PORT="$PORT_DISTRIBUTION"
        export RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf" RABBITMQ_CONFIG_FILES="$PWD/conf.d" RABBITMQ_CONF_ENV_FILE=/dev/null
        export RABBITMQ_ENABLED_PLUGINS_FILE="$PWD/enabled_plugins" RABBITMQ_LOG_BASE="$PWD" RABBITMQ_MNESIA_BASE="$SERVICE_DATA/node"
        export RABBITMQ_SCHEDULER_BIND_TYPE=u RABBITMQ_CTL_ERL_ARGS="-dist_listen false"
        # RabbitMQ asks the standard module for its own port.
        export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-erl_epmd_port $PORT_DISTRIBUTION"

        fail() {
          echo "$1" >&2
          exit 1
        }

        start() {
          command -v rabbitmq-server >/dev/null || fail "cannot find rabbitmq-server; set the option path to RabbitMQ's directory"
          (umask 077 && printf %s "${COOKIE:-$stack_id}" >.erlang.cookie)
          ERL_AFLAGS= erl -noshell -eval '{ok, _} = compile:file(port_in_name), io:put_chars(code:root_dir()), halt().' >erlang-root
          # A node outside the cluster has no queues. With a new name, it is not mistaken for its predecessor.
          if [ ! -e data/member ]; then
            [ ! -e data/node ] || mv data/node "data/node.$(date +%s)"
            RABBITMQ_NODENAME=rabbit-$SERVICE_INDEX-$(date +%s)-$PORT_DISTRIBUTION@$SERVICE_HOST
            echo "$RABBITMQ_NODENAME" >data/name
          fi
          exec rabbitmq-server
        }

        # Evaluates an Erlang expression on a node. Unlike rabbitmqctl, it starts no virtual machine.
        evaluate() { # address, expression
          echo "$2." | "$(cat erlang-root)/bin/erl_call" -address "$1" -R -timeout 10 -e 2>/dev/null |
            sed -n 's/^{ok, \(.*\)}$/\1/p' | tr -d "'\""
        }

        is_serving() {
          [ "$(evaluate "$1" 'rabbit:is_serving()')" = true ]
        }

        # Prints the name of another node that serves and is a member.
        other_member() {
          for peer in $peers; do
            [ "$peer" != "$self" ] && is_serving "$peer" || continue
            evaluate "$peer" 'true = filelib:is_file(os:getenv("SERVICE_DATA") ++ "/member"), node()' | grep . && return
          done
          return 1
        }

        # Prints the members that have this instance's index, as the node $1 knows them.
        members_of_index() {
          members=$(rabbitmqctl --node "$1" eval 'rabbit_nodes:list_members().')
          echo "$members" | grep -o "rabbit-$SERVICE_INDEX-[^']*" || true
        }

        join() {
          until is_serving "$self"; do sleep 1; done
          RABBITMQ_NODENAME=$(cat data/name)
          if [ ! -e data/member ]; then
            join_cluster
            touch data/member
            sync data/name data/member data
          fi
          rabbitmq-queues grow "$RABBITMQ_NODENAME" all
        }

        join_cluster() {
          if ! other=$(other_member); then
            $is_first || fail "no member of the cluster is running"
            return
          fi
          names=$(members_of_index "$other")
          for name in $names; do
            [ "$name" = "$RABBITMQ_NODENAME" ] || rabbitmqctl --node "$other" forget_cluster_node "$name"
          done
          echo "$names" | grep -qxF "$RABBITMQ_NODENAME" || rabbitmqctl join_cluster "$other"
        }

        classic_queues_with_messages() {
          rabbitmqctl eval '[element(4, amqqueue:get_name(Queue)) ||
            Host <- rabbit_vhost:list_names(), Queue <- rabbit_amqqueue:list_local(Host),
            amqqueue:is_classic(Queue), rabbit_amqqueue:info(Queue, [messages]) =/= [{messages, 0}]].'
        }

        # The queues of a type for which this node has a replica, and no other node has a current one.
        unreplicated() { # module of the type
          rabbitmqctl eval "Type = $1,"'
            Current = fun
              (rabbit_quorum_queue, Rows) ->
                [proplists:get_value(<<"Node Name">>, Row) || Row <- Rows, proplists:get_value(<<"Membership">>, Row) == voter,
                  lists:member(proplists:get_value(<<"Raft State">>, Row), [leader, follower])];
              (rabbit_stream_queue, Rows) ->
                Committed = lists:max([-1 | [proplists:get_value(committed_offset, Row, -1) || Row <- Rows]]),
                [proplists:get_value(node, Row) || Row <- Rows, proplists:get_value(offset, Row, -2) >= Committed]
            end,
            [Name || Queue <- rabbit_amqqueue:list_by_type(Type), lists:member(node(), maps:get(nodes, amqqueue:get_type_state(Queue))),
              {resource, Host, queue, Name} <- [amqqueue:get_name(Queue)], Current(Type, Type:status(Host, Name)) -- [node()] == []].'
        }

        # The message is one line, which the scheduler cuts off at 200 characters.
        require_replicas() { # module of the type, command that adds a replica, other node
          queues=$(unreplicated "$1")
          [ "$queues" = "[]" ] ||
            fail "only this node has $(echo $queues | cut -c 1-50); delete them, or run rabbitmq.sh $2 NAME $3 with mesos exec"
        }

        leave() {
          other=$(other_member) || fail "no other member of the cluster is running"
          names=$(members_of_index "$other")
          if [ -n "$names" ]; then
            is_serving "$self" || rabbitmqctl start_app
            queues=$(classic_queues_with_messages)
            [ "$queues" = "[]" ] || fail "empty or delete the classic queues on this node: $queues"
            require_replicas rabbit_quorum_queue "rabbitmq-queues add_member" "$other"
            require_replicas rabbit_stream_queue "rabbitmq-streams add_replica" "$other"
            rabbitmq-queues shrink "$RABBITMQ_NODENAME"
            # The streams' coordinator needs a majority for these changes, which may include this node.
            rabbitmqctl --node "$other" eval "Node = '$RABBITMQ_NODENAME',"'
              rabbit_stream_queue:delete_all_replicas(Node), rabbit_stream_coordinator:forget_node(Node).'
            rabbitmqctl stop_app
            rabbitmqctl --node "$other" forget_cluster_node "$RABBITMQ_NODENAME"
          fi
          rm -f data/member
        }

        ready() {
          [ -e data/member ] && is_serving "$self"
        }

        "$@"
