%% Erlang's side of the suite. The module is both the supervisor and its gen_server.
-module(bench).
-export([main/1, write_tls_options/0, receiver/1, init/1]).

-define(SERVER, 'server@localhost').

-spec main([string()]) -> no_return().
main([Round, Count]) ->
    io:format("~p~n", [measure(Round, list_to_integer(Count))]),
    halt().

measure("erlang_tell", Count) ->
    Receiver = start_receiver(100),
    Payload = <<7:96/unit:8>>,
    per_second(Count, fun() ->
        repeat(Count, fun() -> Receiver ! {add, 1, Payload} end),
        Count = total(Receiver)
    end);
measure("erlang_ask", Count) ->
    Receiver = start_receiver(100),
    Times = [nanoseconds(fun() -> total(Receiver) end) || _ <- lists:seq(1, Count)],
    lists:nth(Count div 2, lists:sort(Times));
measure("erlang_spawn", Count) ->
    {ok, Supervisor} = supervisor:start_link(?MODULE, supervisor),
    per_second(Count, fun() -> repeat(Count, fun() -> {ok, _} = supervisor:start_child(Supervisor, []) end) end).

-spec init(supervisor | worker) -> {ok, term()}.
init(supervisor) ->
    Child = #{id => worker, start => {gen_server, start_link, [?MODULE, worker, []]}},
    {ok, {#{strategy => simple_one_for_one}, [Child]}};
init(worker) ->
    {ok, 0}.

start_receiver(Attempts) when Attempts > 0 ->
    case net_kernel:connect_node(?SERVER) of
        true ->
            Receiver = spawn_link(?SERVER, ?MODULE, receiver, [0]),
            0 = total(Receiver),
            Receiver;
        false ->
            timer:sleep(100),
            start_receiver(Attempts - 1)
    end.

-spec receiver(integer()) -> no_return().
receiver(Total) ->
    receive
        {add, Amount, _Payload} ->
            receiver(Total + Amount);
        {total, From} ->
            From ! {total, Total},
            receiver(Total)
    end.

total(Receiver) ->
    Receiver ! {total, self()},
    receive
        {total, Total} -> Total
    end.

%% The handshake is not timed, so certificates are not verified.
-spec write_tls_options() -> no_return().
write_tls_options() ->
    #{cert := Certificate, key := Key} =
        public_key:pkix_test_root_cert("bench", [{digest, sha256}, {key, {namedCurve, secp256r1}}]),
    Server = [{cert, Certificate}, {key, {'ECPrivateKey', public_key:der_encode('ECPrivateKey', Key)}}],
    Options = [{server, [{verify, verify_none} | Server]}, {client, [{verify, verify_none}]}],
    ok = file:write_file("tls.conf", io_lib:format("~w.~n", [Options])),
    halt().

repeat(0, _Work) ->
    ok;
repeat(Count, Work) ->
    Work(),
    repeat(Count - 1, Work).

per_second(Count, Work) ->
    Count * 1.0e9 / nanoseconds(Work).

nanoseconds(Work) ->
    Start = erlang:monotonic_time(nanosecond),
    Work(),
    erlang:monotonic_time(nanosecond) - Start.
