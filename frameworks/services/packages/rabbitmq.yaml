name: rabbitmq
package:
  version: "1.4.0"
  description: RabbitMQ, a message broker, as a cluster with replicated queues
  tags: [messaging, queue, amqp]
  tested: RabbitMQ 4.1.3 and 4.2.5 on Erlang 27 from conda-forge
  notes: |
    Clients log in as mesos-admin, with the password that `mesos service credentials STACK` prints.
    A service of the same role gets it with `secrets: { RABBITMQ_PASSWORD: ROLE/STACK.password }`.
    Queues are quorum queues by default, with a replica on every node. Scaling and `replace` move these replicas.
    Classic queues are not replicated. A node does not leave while its classic queues hold messages, or while it has the only
    current replica of a queue or stream. A node that returns starts empty, and keeps its old files as data/node.TIME.
    Add the replicas of streams yourself: `mesos exec TASK -- sh rabbitmq.sh rabbitmq-streams add_replica …` runs the tools.
    The user guest is deleted if its password is guest. With auth=false and without the two secrets, anyone can log in as guest,
    and anyone who can see the stack knows its Erlang cookie, with which they can run code on the nodes.
    tls does not cover the ports of further plugins.
    A backup stops all nodes while it copies their volumes. A node's name keeps the address at which the node first ran.
    An upgrade keeps the feature flags. Once you trust the new version, set finalize=true, which cannot be undone.

options:
  version:
    type: string
    default: "4.2.5"
    description: The version of RabbitMQ to install
    upgrades: { "4.1": ["4.2"], "4.2": [] }
  finalize: { type: boolean, default: false, finalizes: version, description: "Enable all stable feature flags after an upgrade. That rules out a rollback." }
  nodes: { type: integer, default: 3, minimum: 1, maximum: 7, description: Number of nodes. A majority must be running. }
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of each node }
  mem: { type: integer, default: 1024, minimum: 512, description: Memory of each node in MiB }
  disk: { type: integer, default: 4096, minimum: 1024, description: Size of each node's volume in MiB. It can grow. }
  one_per_agent: { type: boolean, default: true, description: Never run two nodes on one agent }
  auth: { type: boolean, default: true, change: while_down, description: Generate an administrator and the Erlang cookie }
  tls: { type: boolean, default: false, change: while_down, description: "Encrypt AMQP, management and the traffic between nodes" }
  password_secret: { type: string, default: "", description: The secret with the first password of the user guest }
  cookie_secret: { type: string, default: "", description: The secret with the Erlang cookie. Change it only while the stack is down. }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to stop all nodes for a backup, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and keys for S3 }
  plugins: { type: string, default: "", description: "Plugins besides rabbitmq_management, separated by commas" }
  config: { type: map, default: {}, description: "Further settings for rabbitmq.conf. For passwords, use auth." }

program:
  needs: [erl]
  provides: [erl, rabbitmq-server|/usr/lib/rabbitmq/bin/rabbitmq-server]
  conda: ["rabbitmq-server={{ options.version }}", openssl]
  version_command: sh rabbitmq.sh version

security:
  auth: "{{ options.auth }}"
  tls: "{{ options.tls }}"
  passwords: [PASSWORD, MEMBER_KEY]
  client: { user: mesos-admin, password: $PASSWORD }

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
    # See `watch` in mesos_node.erl.
    ready: { command: '[ -e serving ] && [ $(($(date +%s) - $(stat -c %Y serving))) -lt 20 ]' }
    kill_grace: 90s
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
    hooks:
      join: sh rabbitmq.sh join
      leave: sh rabbitmq.sh leave
      reload: sh rabbitmq.sh store_addresses
      # The stack that was backed up may still run, so none of its addresses may remain.
      restore: rm -rf data/addresses
      updated: |
        {% if options.finalize %}
        sh rabbitmq.sh rabbitmqctl enable_feature_flag all
        {% endif %}
        sh rabbitmq.sh rabbitmq-queues rebalance quorum
    files:
      enabled_plugins: |
        [rabbitmq_management{{ "," if options.plugins else "" }}{{ options.plugins }}].
      conf.d/10-defaults.conf: |
        {% if options.tls %}
        listeners.tcp = none
        listeners.ssl.1 = {{ instance.addresses.amqp }}
        ssl_options.cacertfile = $(SERVICE_PRIVATE)/ca.pem
        ssl_options.certfile = $(SERVICE_PRIVATE)/cert.pem
        ssl_options.keyfile = $(SERVICE_PRIVATE)/key.pem
        ssl_options.verify = verify_none
        management.ssl.ip = {{ instance.host }}
        management.ssl.port = {{ instance.ports.management }}
        management.ssl.certfile = $(SERVICE_PRIVATE)/cert.pem
        management.ssl.keyfile = $(SERVICE_PRIVATE)/key.pem
        {% else %}
        listeners.tcp.1 = {{ instance.addresses.amqp }}
        management.tcp.ip = {{ instance.host }}
        management.tcp.port = {{ instance.ports.management }}
        {% endif %}
        distribution.listener.interface = {{ instance.host }}
        cluster_name = {{ stack.name }}
        {% if options.password_secret or not options.auth %}
        loopback_users = none
        {% endif %}
        default_queue_type = quorum
        quorum_queue.initial_cluster_size = 7
        total_memory_available_override_value = {{ options.mem }}MiB
        # A node needs at least four times as much memory as its write-ahead log.
        raft.wal_max_size_bytes = {{ [options.mem // 8, 512]|min }}000000
        log.console = true
        log.console.use_colors = off
        log.file = false
      conf.d/20-options.conf: |
        {% for key, value in options.config|items %}
        {{ key }} = {{ value }}
        {% endfor %}
      peers: |
        {% for peer in peers %}
        {{ peer.index }} {{ peer.host }} {{ peer.ports.distribution }}
        {% endfor %}
      mesos_epmd.erl: |
        % Takes the place of epmd, which needs the same port on all hosts.
        % A node cannot be renamed, so only the index in its name rabbit-INDEX-… counts. data/addresses/INDEX says where it is now.
        -module(mesos_epmd).
        -export([start_link/0, register_node/2, register_node/3, address_please/3, port_please/2, names/1, address/1, node_at/1]).

        start_link() -> ignore.
        register_node(_Name, _Port) -> {ok, -1}.
        register_node(_Name, _Port, _Family) -> {ok, -1}.
        names(_Host) -> {ok, []}.

        address_please(Name, _Host, _Family) ->
            try
                ["rabbit", Index | _] = string:lexemes(lists:concat([Name]), "-"),
                {Ip, Port} = address(Index),
                {ok, Ip, Port, 6}
            catch
                error:{badmatch, _} -> {error, nxdomain}
            end.

        port_please(Name, Host) ->
            case address_please(Name, Host, inet) of
                {ok, _Ip, Port, Version} -> {port, Port, Version};
                {error, _} -> noport
            end.

        address(Index) ->
            {ok, Line} = prim_file:read_file(filename:join([os:getenv("SERVICE_DATA"), "addresses", Index])),
            [Host, Port] = string:lexemes(binary_to_list(Line), " \n"),
            {ok, Ip} = inet:parse_address(Host),
            {Ip, list_to_integer(Port)}.

        % The name of the node at an address, from the start of the distribution handshake. erl_call cannot ask over TLS.
        node_at({Ip, Port}) ->
            {Transport, Options} =
                case init:get_argument(ssl_dist_optfile) of
                    {ok, [[File]]} ->
                        {ok, [Sides]} = file:consult(File),
                        {ssl, [{packet, 4} | proplists:get_value(client, Sides)]};
                    error ->
                        {gen_tcp, [{packet, 2}]}
                end,
            {ok, Socket} = Transport:connect(Ip, Port, [binary, {active, false} | Options], 5000),
            MandatoryFlags = 16#1407070F94,
            Caller = <<"mesos-join@localhost">>,
            try
                ok = Transport:send(Socket, <<$N, MandatoryFlags:64, 0:32, (byte_size(Caller)):16, Caller/binary>>),
                {ok, <<"sok">>} = Transport:recv(Socket, 0, 5000),
                {ok, Challenge} = Transport:recv(Socket, 0, 5000),
                <<$N, _Flags:64, _Number:32, _Creation:32, Length:16, Name:Length/binary, _/binary>> = Challenge,
                binary_to_atom(Name)
            after
                Transport:close(Socket)
            end.
      mesos_node.erl: |
        % Runs inside the node, so that the readiness check starts no virtual machine, and no password is on a command line.
        -module(mesos_node).
        -export([start/0, print_other_members/0, init/1, handle_event/2]).
        -define(ADMIN, <<"mesos-admin">>).
        -define(ACTOR, <<"mesos">>).

        % Called once RabbitMQ has booted.
        start() ->
            ok = gen_event:swap_handler(erl_signal_server, {erl_signal_handler, []}, {?MODULE, []}),
            spawn(fun finish_boot/0).

        finish_boot() ->
            try set_up_users() of
                _ ->
                    ok = file:write_file(in_sandbox("booted"), <<>>),
                    watch(false)
            catch
                % Nodes that start together race for these changes. The stack trace could hold a password.
                _:Reason ->
                    logger:warning("cannot set up the users yet: ~tp", [Reason]),
                    timer:sleep(1000),
                    finish_boot()
            end.

        in_sandbox(Path) -> filename:join(filename:dirname(os:getenv("SERVICE_DATA")), Path).

        % Touches the file `serving` while this node is a member that reaches a majority. Its replicas must first have recovered.
        watch(HasServed) ->
            IsUp = filelib:is_file(in_sandbox("data/member")) andalso (catch rabbit:is_serving()) =:= true,
            IsServing = IsUp andalso (catch reaches_majority() andalso (HasServed orelse has_recovered())) =:= true,
            if
                IsServing -> file:write_file(in_sandbox("serving"), <<"yes">>);
                % The file only ages, so that an election does not make every node unready.
                IsUp -> ok;
                true -> file:delete(in_sandbox("serving"))
            end,
            timer:sleep(1000),
            watch(HasServed or IsServing).

        reaches_majority() ->
            element(1, ra:consistent_query({rabbit_khepri:get_store_id(), node()}, fun erlang:is_atom/1, 5000)) =:= ok.

        has_recovered() ->
            States = [element(2, Replica) || Replica <- ets:tab2list(ra_state)],
            not lists:any(fun(State) -> lists:member(State, [recover, recovered, receive_snapshot]) end, States).

        % The stored users may be from a backup, or from before a change of auth.
        set_up_users() ->
            case file:read_file(in_sandbox("private/PASSWORD")) of
                {ok, Password} ->
                    put_administrator(?ADMIN, Password),
                    {ok, Default} = application:get_env(rabbit, default_user),
                    [delete_user(User) || User <- [<<"guest">>, Default], has_password(User, <<"guest">>)];
                {error, enoent} ->
                    case rabbit_auth_backend_internal:exists(?ADMIN) of
                        true -> restore_default_user(), delete_user(?ADMIN);
                        false -> ok
                    end
            end.

        restore_default_user() ->
            {ok, User} = application:get_env(rabbit, default_user),
            {ok, Password} = application:get_env(rabbit, default_pass),
            case rabbit_auth_backend_internal:exists(User) of
                true -> ok;
                false -> put_administrator(User, Password)
            end.

        has_password(User, Password) ->
            element(1, rabbit_auth_backend_internal:user_login_authentication(User, [{password, Password}])) =:= ok.

        put_administrator(User, Password) ->
            Hash = base64:encode(rabbit_password:hash(Password)),
            rabbit_auth_backend_internal:put_user(#{name => User, tags => <<"administrator">>, password_hash => Hash}, ?ACTOR),
            All = <<".*">>,
            Permit = fun(Host) -> rabbit_auth_backend_internal:set_permissions(User, Host, All, All, All, ?ACTOR) end,
            lists:foreach(Permit, rabbit_vhost:list_names()).

        delete_user(User) -> rabbit_auth_backend_internal:delete_user(User, ?ACTOR).

        % Prints the names of the other nodes that serve and are members. It runs in a hidden node of its own.
        print_other_members() ->
            {ok, _} = application:ensure_all_started(ssl),
            {ok, Peers} = file:read_file(in_sandbox("peers")),
            Indexes = [hd(string:split(Line, " ")) || Line <- string:lexemes(binary_to_list(Peers), "\n")],
            lists:foreach(fun(Index) -> catch print_member(Index) end, Indexes -- [os:getenv("SERVICE_INDEX")]),
            halt().

        print_member(Index) ->
            Node = mesos_epmd:node_at(mesos_epmd:address(Index)),
            Data = erpc:call(Node, os, getenv, ["SERVICE_DATA"], 10000),
            true = erpc:call(Node, rabbit, is_serving, [], 10000),
            true = erpc:call(Node, filelib, is_file, [filename:join(Data, "member")], 10000),
            io:format("~s~n", [Node]).

        % The handler of signals. On SIGTERM, the node stops as the guide to rolling upgrades says.
        init(_) -> {ok, running}.

        handle_event(sigterm, running) ->
            spawn(fun() ->
                {_, Monitor} = spawn_monitor(fun prepare_to_stop/0),
                % When all nodes stop at once, there is nothing to wait for.
                receive {'DOWN', Monitor, _, _, _} -> ok after 30000 -> ok end,
                init:stop()
            end),
            {ok, stopping};
        handle_event(_Signal, State) ->
            {ok, State}.

        prepare_to_stop() ->
            case rabbit:is_serving() andalso length(rabbit_nodes:list_reachable()) >= 3 of
                true -> rabbit_upgrade_preparation:await_online_quorum_plus_one(20000) andalso rabbit_maintenance:drain();
                false -> ok
            end.
      mesos_repair.erl: |
        % RabbitMQ saves its list of Raft replicas, names.dets, about a second late. After a crash in that time, it would start a new
        % queue again without its confirmed messages. So this adds such replicas to the list, before the node starts.
        -module(mesos_repair).
        -export([start/0]).

        start() -> lists:foreach(fun repair/1, filelib:wildcard("data/node/*/{quorum,coordination}/*/names.dets")).

        repair(File) ->
            Configs = filelib:wildcard(filename:dirname(File) ++ "/*/config"),
            % An older directory that is not listed is left over from a deleted queue.
            Recent = [Config || Config <- Configs, modified(Config) >= modified(File) - 10],
            {ok, Names} = dets:open_file(File, []),
            [dets:insert_new(Names, {Name, Id}) || Config <- Recent, {ok, [#{id := {Name, _}, uid := Id}]} <- [file:consult(Config)]],
            ok = dets:close(Names).

        modified(File) -> calendar:datetime_to_gregorian_seconds(filelib:last_modified(File)).
      rabbitmq.sh: |
        # Instance 0 starts the cluster, and the others join it. data/member marks a node that has joined and not left.
        set -eu
        cd "$(dirname "$0")"
        is_first={{ "true" if instance.index == 0 and (not instance.replaces or peers|length == 1) else "false" }}

        # `mesos exec` sets neither these nor the program's PATH.
        export SERVICE_DATA="$PWD/data" SERVICE_PRIVATE="$PWD/private"
        # Debian's scripts in /usr/sbin would switch to the user rabbitmq.
        if [ -n "${SERVICE_PROGRAM:-}" ]; then
          program=$(cd "$SERVICE_PROGRAM" && pwd)
          PATH=$program/sbin:$program/bin:$PATH
        elif [ -d /usr/lib/rabbitmq/bin ]; then
          PATH=/usr/lib/rabbitmq/bin:$PATH
        fi
        # conda-forge links only some of the tools into its bin.
        ! server=$(command -v rabbitmq-server) || PATH=$PATH:$(dirname "$(readlink -f "$server")")
        export HOME="$SERVICE_PRIVATE" ERL_CRASH_DUMP="$SERVICE_PRIVATE/erl_crash.dump" LANG=C.UTF-8
        export ERL_AFLAGS="+sbwt none +sbwtdcpu none +sbwtdio none -pa $PWD -start_epmd false -epmd_module mesos_epmd"
        {% if options.tls %}
        ERL_AFLAGS="$ERL_AFLAGS -proto_dist inet_tls -ssl_dist_optfile $PWD/distribution.config"
        {% endif %}
        export RABBITMQ_USE_LONGNAME=true RABBITMQ_NODENAME="$(cat data/name 2>/dev/null)" RABBITMQ_DIST_PORT="$PORT_DISTRIBUTION"
        export RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf" RABBITMQ_CONFIG_FILES="$PWD/conf.d" RABBITMQ_CONF_ENV_FILE=/dev/null
        export RABBITMQ_ENABLED_PLUGINS_FILE="$PWD/enabled_plugins" RABBITMQ_LOG_BASE="$PWD" RABBITMQ_MNESIA_BASE="$SERVICE_DATA/node"
        export RABBITMQ_SCHEDULER_BIND_TYPE=u RABBITMQ_CTL_ERL_ARGS="-dist_listen false"
        # RabbitMQ asks the standard module for its own port.
        export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-erl_epmd_port $PORT_DISTRIBUTION -s mesos_node"

        fail() {
          echo "$1" >&2
          exit 1
        }

        # A node that leaves is no longer among the peers, so older entries stay.
        store_addresses() {
          mkdir -p data/addresses
          echo "$SERVICE_INDEX $SERVICE_HOST $PORT_DISTRIBUTION" | cat peers - | while read -r index address; do
            echo "$address" >"data/addresses/new.$$"
            mv "data/addresses/new.$$" "data/addresses/$index"
          done
        }

        store_credentials() {
          umask 077
          {% if options.auth %}
          printf %s "${COOKIE:-$MEMBER_KEY}" >private/.erlang.cookie
          {% else %}
          printf %s "${COOKIE:-{{ stack.id }}}" >private/.erlang.cookie
          {% endif %}
          {% if options.tls %}
          # A node's name may have a former address, so any certificate of this stack's authority is accepted.
          both="{cacertfile, \"$SERVICE_PRIVATE/ca.pem\"}, {certfile, \"$SERVICE_PRIVATE/both.pem\"}, {verify, verify_peer}"
          echo "[{server, [$both, {fail_if_no_peer_cert, true}]}, {client, [$both, {server_name_indication, disable}]}]." \
            >distribution.config
          {% endif %}
        }

        start() {
          command -v rabbitmq-server >/dev/null || fail "cannot find rabbitmq-server; set the option path to RabbitMQ's directory"
          store_addresses
          (store_credentials)
          # At the level debug, RabbitMQ logs its environment.
          unset PASSWORD MEMBER_KEY COOKIE
          ERL_AFLAGS= erl -noshell -eval '[{ok, _} = compile:file(File, [report]) || File <- filelib:wildcard("mesos_*.erl")]' \
            -pa . -s mesos_repair -s erlang halt
          # The replica of a stream tells its leader the address of the host's name.
          export ERL_INETRC="$PWD/inetrc"
          printf '{host, %s, ["%s"]}.\n{hosts_file, ""}.\n{lookup, [file, native]}.\n' \
            "{$(echo "$SERVICE_HOST" | tr . ,)}" "$(uname -n | cut -d . -f 1)" >inetrc
          # A node outside the cluster has no queues. With a new name, it is not mistaken for its predecessor.
          if [ ! -e data/member ]; then
            [ ! -e data/node ] || mv data/node "data/node.$(date +%s)"
            RABBITMQ_NODENAME=rabbit-$SERVICE_INDEX-$(date +%s)-$PORT_DISTRIBUTION@$SERVICE_HOST
            echo "$RABBITMQ_NODENAME" >data/name
            # This is the default from 4.2 on.
            export RABBITMQ_FEATURE_FLAGS=+khepri_db
          fi
          exec rabbitmq-server
        }

        version() {
          ERL_AFLAGS= rabbitmqctl version
        }

        # Fails if there is none.
        other_members() {
          erl -noshell -name "mesos-$$@$SERVICE_HOST" -dist_listen false -s mesos_node print_other_members | grep '^rabbit-'
        }

        # Prints the members that have this instance's index, as the node $1 knows them.
        members_of_index() {
          members=$(rabbitmqctl --node "$1" eval 'rabbit_nodes:list_members().')
          echo "$members" | grep -o "rabbit-$SERVICE_INDEX-[^']*" || true
        }

        join() {
          until [ -e booted ]; do sleep 1; done
          RABBITMQ_NODENAME=$(cat data/name)
          if [ ! -e data/member ]; then
            join_cluster
            touch data/member
            sync data/name data/member data
          fi
          rabbitmq-queues grow "$RABBITMQ_NODENAME" all
        }

        join_cluster() {
          if ! others=$(other_members); then
            $is_first || fail "no member of the cluster is running"
            return
          fi
          # Their hook `reload` may not have run yet.
          for other in $others; do
            rabbitmqctl --node "$other" eval \
              "file:write_file(os:getenv(\"SERVICE_DATA\") ++ \"/addresses/$SERVICE_INDEX\", \"$SERVICE_HOST $PORT_DISTRIBUTION\")."
          done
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
          others=$(other_members) || fail "no other member of the cluster is running"
          other=$(echo "$others" | head -n 1)
          names=$(members_of_index "$other")
          if [ -n "$names" ]; then
            [ "$(rabbitmqctl eval 'rabbit:is_running().')" = true ] || rabbitmqctl start_app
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

        "$@"
