import com.fasterxml.jackson.databind.ObjectMapper;
import com.hubspot.horizon.HttpConfig;
import com.hubspot.horizon.ning.NingHttpClient;
import com.hubspot.mesos.JavaUtils;
import com.hubspot.singularity.*;
import com.hubspot.singularity.api.*;
import com.hubspot.singularity.client.SingularityClient;
import com.hubspot.singularity.client.SingularityClientException;
import com.sun.net.httpserver.HttpServer;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;

/** Ten flows through the unmodified SingularityClient. flows.py answers each line of the output. */
public final class Flows {
    private static final String SERVER = "'command': 'echo serving $TASK_DEPLOY_ID; exec python3 -m http.server $PORT',"
        + "'healthcheck': {'uri': '/', 'startupIntervalSeconds': 1, 'startupTimeoutSeconds': 120}";
    private static final ObjectMapper MAPPER = JavaUtils.newObjectMapper();
    private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));
    private static final List<String> EVENTS = new CopyOnWriteArrayList<>();
    private static SingularityClient client;

    public static void main(String[] arguments) {
        try {
            connect(arguments[0]);
            receiveWebhooks();
            // The schedule runs while the other flows do.
            create("'id': 'cron', 'requestType': 'SCHEDULED', 'schedule': '* * * * *', 'numRetriesOnFailure': 1");
            deploy("cron", "v1", "'command': 'exit 3'");
            service();
            brokenDeploy();
            canary();
            cooldown();
            jobs();
            decommission();
            actions();
            racks();
            failover();
            webhooks();
            listings();
            System.exit(0);
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }

    static void service() throws Exception {
        ask("step 1. a service with a health check");
        create("'id': 'web', 'requestType': 'SERVICE', 'instances': 2");
        deploy("web", "v1", SERVER);
        same(DeployState.SUCCEEDED, result("web", "v1").getDeployState());
        String task = settled("web", "v1", 2).get(0).getId();
        var files = client.browseTaskSandBox(task, "").get().getFiles();
        check(files.stream().anyMatch(file -> file.getName().equals("stdout")), files);
        var chunk = client.readSandBoxFile(task, "stdout", Optional.of("serving"), Optional.of(0L), Optional.empty());
        same("serving v1\n", chunk.get().getData());
        var checks = client.getHistoryForTask(task).get().getHealthcheckResults();
        check(checks.stream().anyMatch(result -> result.getStatusCode().equals(Optional.of(200))), checks);
    }

    static void brokenDeploy() throws Exception {
        ask("step 2. a broken deploy is rolled back");
        var before = settled("web", "v1", 2);
        deploy("web", "v2", SERVER.replace("'/'", "'/missing', 'failureStatusCodes': [404]"));
        var result = result("web", "v2");
        same(DeployState.FAILED, result.getDeployState());
        same(SingularityDeployFailureReason.TASK_FAILED_HEALTH_CHECKS, result.getDeployFailures().get(0).getReason());
        same(before, settled("web", "v1", 2));
    }

    static void canary() throws Exception {
        ask("step 3. a canary deploy is canceled, and another one completes");
        client.scaleSingularityRequest("web", read("'instances': 4", SingularityScaleRequest.class));
        settled("web", "v1", 4);
        String settings = SERVER + ", 'canaryDeploySettings': {'enableCanaryDeploy': true, 'instanceGroupSize': 1,"
            + "'canaryCycleCount': 2, 'acceptanceMode': 'TIMED', 'waitMillisBetweenGroups': %d}";
        deploy("web", "v3", String.format(settings, 3_600_000));
        await("the first step", () -> request("web").getPendingDeployState().get().getDeployProgress().isStepLaunchComplete());
        same(List.of("v1", "v1", "v1", "v3"), tasks("web").getHealthy().stream().map(SingularityTaskId::getDeployId).sorted().toList());
        Replies.readAll(tasks("web").getHealthy().get(0).getId());
        same(Set.of(), Replies.MISSING);
        client.cancelPendingDeployForSingularityRequest("web", "v3");
        same(DeployState.CANCELED, result("web", "v3").getDeployState());
        settled("web", "v1", 4);
        deploy("web", "v4", String.format(settings, 100));
        settled("web", "v4", 4);
    }

    static void cooldown() throws Exception {
        ask("step 4. a killed task is replaced, and a failing request cools down");
        var victim = settled("web", "v4", 4).get(0);
        ask("kill-task " + victim.getId());
        await("the failure", () -> client.getTaskState(victim.getId()).get().isFailed());
        check(!settled("web", "v4", 4).contains(victim), victim);

        create("'id': 'flaky', 'requestType': 'WORKER', 'instances': 2");
        deploy("flaky", "v1", "'command': 'until [ -e " + System.getenv("TMPDIR")
            + "/broken ]; do sleep 0.2; done; exit 1', 'considerHealthyAfterRunningForSeconds': 0");
        settled("flaky", "v1", 2);
        check(new java.io.File(System.getenv("TMPDIR"), "broken").createNewFile(), "the file is new");
        await("the cooldown", () -> request("flaky").getState() == RequestState.SYSTEM_COOLDOWN);
        same(1, client.getCoolDownSingularityRequests().size());
        deploy("flaky", "v2", "'command': 'sleep 600', 'considerHealthyAfterRunningForSeconds': 0");
        settled("flaky", "v2", 2);
        same(RequestState.ACTIVE, request("flaky").getState());
        client.deleteSingularityRequest("flaky", Optional.empty());
        await("the removal", () -> client.getSingularityRequest("flaky").isEmpty());
    }

    static void jobs() throws Exception {
        ask("step 5. scheduled and on-demand runs");
        same(Optional.of("0 * * * * ?"), request("cron").getRequest().getQuartzSchedule());
        await("a run and its retry", () -> client.getInactiveTaskHistoryForRequest("cron").size() >= 2);
        var kinds = new HashSet<SingularityPendingRequest.PendingType>();
        for (var ended : client.getInactiveTaskHistoryForRequest("cron")) {
            same(Optional.of(ExtendedTaskState.TASK_FAILED), ended.getLastTaskState());
            var task = client.getHistoryForTask(ended.getTaskId().getId()).get().getTask();
            kinds.add(task.getTaskRequest().getPendingTask().getPendingTaskId().getPendingType());
        }
        same(Set.of(SingularityPendingRequest.PendingType.TASK_DONE, SingularityPendingRequest.PendingType.RETRY), kinds);
        create("'id': 'cron', 'requestType': 'SCHEDULED', 'schedule': '0 0 1 1 *'");
        await("the runs to end", () -> client.getActiveTaskHistoryForRequest("cron").isEmpty() && tasks("cron").getPending().size() == 1
            && tasks("cron").getPending().get(0).getPendingType() == SingularityPendingRequest.PendingType.TASK_DONE);
        deploy("cron", "v2", "'command': 'true'");
        finishedRun("cron", "'runId': 'now'", "now");

        create("'id': 'job', 'requestType': 'ON_DEMAND'");
        deploy("job", "v1", "'command': 'echo', 'arguments': ['echo']");
        String task = finishedRun("job", "'runId': 'first', 'commandLineArgs': ['a  b', '$HOME']", "first");
        var output = client.readSandBoxFile(task, "stdout", Optional.empty(), Optional.of(0L), Optional.empty());
        check(output.get().getData().contains("a  b $HOME\n"), output);
    }

    static String finishedRun(String id, String members, String runId) throws Exception {
        var response = client.runSingularityRequest(id, Optional.of(read(members, SingularityRunNowRequest.class)));
        same(Optional.of(runId), response.getPendingRequest().getRunId());
        await("the run", () -> client.getTaskState(id, runId).get().getCurrentState().equals(Optional.of(ExtendedTaskState.TASK_FINISHED)));
        return client.getTaskIdHistoryByRunId(id, runId).get().getTaskId().getId();
    }

    static void decommission() throws Exception {
        ask("step 6. an agent is decommissioned");
        String agent = client.getActiveTasks().iterator().next().getAgentId().getValue();
        client.decommissionAgent(agent, Optional.empty());
        await("the decommission", () -> {
            var ids = tasks("web");
            check(ids.getHealthy().size() + ids.getCleaning().size() - ids.getKilled().size() >= 4, ids);
            return client.getAgent(agent).get().getCurrentState().getState() == MachineState.DECOMMISSIONED;
        });
        settled("web", "v4", 4);
        same(0, client.getActiveTasksOnAgent(agent).size());
        client.activateAgent(agent, Optional.empty());
        same(4, client.getAgents(Optional.of(MachineState.ACTIVE)).size());
    }

    static void actions() throws Exception {
        ask("step 7. bounce, scale with expiry, and pause");
        var before = settled("web", "v4", 4);
        client.bounceSingularityRequest("web", Optional.empty());
        check(Collections.disjoint(before, settled("web", "v4", 4)), before);
        client.scaleSingularityRequest("web", read("'instances': 1, 'durationMillis': 60000", SingularityScaleRequest.class));
        same(Optional.of(4), request("web").getExpiringScale().get().getRevertToInstances());
        same(1, settled("web", "v4", 1).get(0).getInstanceNo());
        settled("web", "v4", 4);
        client.pauseSingularityRequest("web", Optional.empty());
        settled("web", "v4", 0);
        try {
            deploy("web", "v5", SERVER);
            check(false, "a paused request took a deploy");
        } catch (SingularityClientException refusal) {
            same(409, refusal.getStatusCode());
        }
        client.unpauseSingularityRequest("web", Optional.empty());
        settled("web", "v4", 4);
    }

    static void racks() throws Exception {
        ask("step 8. instances are spread over racks, and one rack fails");
        create("'id': 'spread', 'requestType': 'WORKER', 'instances': 4, 'rackSensitive': true");
        deploy("spread", "v1", "'command': 'sleep 600', 'considerHealthyAfterRunningForSeconds': 0");
        settled("spread", "v1", 4);
        same(Map.of("rack_0", 2L, "rack_1", 2L), perRack("spread"));
        ask("kill-second-rack");
        await("the move", () -> perRack("spread").equals(Map.of("rack_0", 4L)) && perRack("web").equals(Map.of("rack_0", 4L)));
        same(1, client.getState(Optional.empty(), Optional.empty()).getDeadRacks());
    }

    static Map<String, Long> perRack(String id) {
        return tasks(id).getHealthy().stream().collect(Collectors.groupingBy(SingularityTaskId::getSanitizedRackId, Collectors.counting()));
    }

    static void failover() throws Exception {
        ask("step 9. the leader is killed during a deploy");
        var untouched = settled("spread", "v1", 4);
        deploy("web", "v6", SERVER.replace("exec", "until [ -e " + System.getenv("TMPDIR") + "/go ]; do sleep 0.2; done; exec"));
        await("the new tasks", () -> tasks("web").getNotYetHealthy().size() == 4);
        connect("127.0.0.1:" + ask("kill-leader"));
        await("the new leader", () -> {
            try {
                return request("web").getPendingDeploy().isPresent();
            } catch (RuntimeException unavailable) {
                return false;
            }
        });
        check(new java.io.File(System.getenv("TMPDIR"), "go").createNewFile(), "the file is new");
        same(DeployState.SUCCEEDED, result("web", "v6").getDeployState());
        settled("web", "v6", 4);
        same(untouched, settled("spread", "v1", 4));
    }

    static void receiveWebhooks() throws Exception {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/", exchange -> {
            String[] path = exchange.getRequestURI().getPath().split("/");
            byte[] body = exchange.getRequestBody().readAllBytes();
            String event = switch (path[1]) {
                case "REQUEST" -> Replies.read(body, SingularityRequestHistory.class).getEventType().toString();
                case "TASK" -> Replies.read(body, SingularityTaskWebhook.class).getTaskUpdate().getTaskState().toString();
                default -> {
                    var update = Replies.read(body, SingularityDeployUpdate.class);
                    yield update.getDeployMarker().getDeployId() + " " + update.getEventType();
                }
            };
            EVENTS.add(path[1] + " " + path[2] + " " + event);
            exchange.sendResponseHeaders(204, -1);
            exchange.close();
        });
        server.start();
        for (WebhookType type : List.of(WebhookType.REQUEST, WebhookType.DEPLOY, WebhookType.TASK)) {
            String uri = "http://127.0.0.1:" + server.getAddress().getPort() + "/" + type + "/$REQUEST_ID";
            var created = client.addWebhook(new SingularityWebhook(uri, Optional.empty(), Optional.empty(), type));
            same(Optional.of(SingularityCreateResult.CREATED), created);
        }
    }

    static void webhooks() throws Exception {
        ask("step 10. webhooks got the events in order");
        await("the last event", () -> EVENTS.contains("DEPLOY web v6 FINISHED"));
        same(List.of("CREATED", "ENTERED_COOLDOWN", "EXITED_COOLDOWN", "DELETING", "DELETED"), events("REQUEST flaky "));
        same(List.of("CREATED", "SCALED", "BOUNCED", "SCALE_REVERTED", "PAUSED", "UNPAUSED"), events("REQUEST web "));
        same(List.of("v1 STARTING", "v1 FINISHED", "v2 STARTING", "v2 FINISHED"), events("DEPLOY flaky "));
        var states = events("TASK job ");
        states.remove("TASK_STARTING");
        same(List.of("TASK_LAUNCHED", "TASK_RUNNING", "TASK_FINISHED"), states);
    }

    /** Each event once, in the order of first arrival. */
    static List<String> events(String prefix) {
        var own = EVENTS.stream().filter(event -> event.startsWith(prefix)).map(event -> event.substring(prefix.length()));
        return new ArrayList<>(own.distinct().toList());
    }

    static void listings() throws Exception {
        ask("step the client reads the other lists");
        same(4, client.getSingularityRequests(true).size());
        same(Set.of("gone"), client.getRequestsBatch(Set.of("web", "gone")).getNotFound());
        same(8, client.getActiveTasksIds().size());
        same(8, client.getActiveTaskStates().size());
        same(1, client.getScheduledTasks().size());
        same(3, client.getActiveWebhook().size());
        same(5, client.getRequestDeployHistories("web", 10, 1, Optional.empty()).size());
        same(2, client.getHistoryForRequest("flaky", Optional.of(2), Optional.of(1)).size());
        String task = tasks("spread").getHealthy().get(0).getId();
        same(TaskCleanupType.USER_REQUESTED, client.killTask(task, Optional.empty()).get().getCleanupType());
        Replies.readAll(tasks("web").getHealthy().get(0).getId());
        same(Set.of(), Replies.MISSING);
    }

    static void connect(String host) {
        Replies.host = host;
        var http = new NingHttpClient(HttpConfig.newBuilder().setObjectMapper(MAPPER).build());
        client = new SingularityClient("singularity/api", http, List.of(host), Optional.empty());
    }

    /** `members` are those of a JSON object, with single quotes. */
    static <T> T read(String members, Class<T> type) throws Exception {
        return MAPPER.readValue("{" + members.replace('\'', '"') + "}", type);
    }

    static void create(String members) throws Exception {
        client.createOrUpdateSingularityRequest(read(members, SingularityRequest.class));
    }

    static void deploy(String request, String id, String members) throws Exception {
        String common = "'requestId': '" + request + "', 'id': '" + id + "', 'deployHealthTimeoutSeconds': 280,"
            + "'resources': {'cpus': 0.1, 'memoryMb': 64, 'numPorts': 1}, ";
        var deploy = read(common + members, SingularityDeploy.class);
        client.createDeployForSingularityRequest(request, deploy, Optional.empty(), Optional.empty());
    }

    static SingularityRequestParent request(String id) {
        return client.getSingularityRequest(id).get();
    }

    static SingularityTaskIdsByStatus tasks(String id) {
        return client.getTaskIdsByStatusForRequest(id).get();
    }

    static SingularityDeployResult result(String request, String id) throws Exception {
        await("the result of " + id, () -> client.getHistoryForRequestDeploy(request, id).get().getDeployResult().isPresent());
        return client.getHistoryForRequestDeploy(request, id).get().getDeployResult().get();
    }

    /** Waits until a request has exactly these tasks, all healthy, and returns them. */
    static List<SingularityTaskId> settled(String id, String deploy, int count) throws Exception {
        await(count + " tasks of " + id + " " + deploy, () -> {
            var parent = request(id);
            var ids = parent.getTaskIds().get();
            return parent.getPendingDeploy().isEmpty() && ids.getCleaning().isEmpty() && ids.getNotYetHealthy().isEmpty()
                && ids.getHealthy().size() == count && ids.getHealthy().stream().allMatch(task -> task.getDeployId().equals(deploy));
        });
        return tasks(id).getHealthy();
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + 300_000_000_000L;
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("waited too long for " + what + ": " + client.getSingularityRequests(true));
            }
            Thread.sleep(250);
        }
    }

    static String ask(String line) throws Exception {
        System.out.println(line);
        return INPUT.readLine();
    }

    static void same(Object expected, Object actual) {
        check(expected.equals(actual), "expected " + expected + ", got " + actual);
    }

    static void check(boolean condition, Object detail) {
        if (!condition) {
            throw new AssertionError(String.valueOf(detail));
        }
    }
}
