import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.hubspot.mesos.JavaUtils;
import com.hubspot.mesos.json.MesosTaskStatisticsObject;
import com.hubspot.singularity.*;
import java.net.URI;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;

/** Reads replies into Singularity's own classes, writes them as its server does, and notes the members that this adds. */
final class Replies {
    static final Set<String> MISSING = new ConcurrentSkipListSet<>();
    private static final ObjectMapper MAPPER = JavaUtils.newObjectMapper();
    static String host;

    /** `task` is an active one of the request `web`. */
    static void readAll(String task) throws Exception {
        get("requests?includeFullRequestData=true", SingularityRequestParent[].class);
        get("requests/request/web/simple", SingularityRequestWithState.class);
        get("deploys/pending", SingularityPendingDeploy[].class);
        get("tasks/active", SingularityTask[].class);
        get("tasks/scheduled", SingularityTaskRequest[].class);
        get("tasks/cleaning", SingularityTaskCleanup[].class);
        get("tasks/killed", SingularityKilledTaskIdRecord[].class);
        get("tasks/task/" + task + "/statistics", MesosTaskStatisticsObject.class);
        get("history/task/" + task, SingularityTaskHistory.class);
        get("history/tasks", SingularityTaskIdHistory[].class);
        get("history/request/web/deploys", SingularityDeployHistory[].class);
        get("history/request/web/requests", SingularityRequestHistory[].class);
        get("track/task/" + task, SingularityTaskState.class);
        get("sandbox/" + task + "/browse", SingularitySandbox.class);
        get("agents", SingularityAgent[].class);
        get("racks", SingularityRack[].class);
        get("webhooks/summary", SingularityWebhookSummary[].class);
        get("state", SingularityState.class);
        get("state/task-reconciliation", SingularityTaskReconciliationStatistics.class);
    }

    private static void get(String path, Class<?> type) throws Exception {
        try (var body = URI.create("http://" + host + "/singularity/api/" + path).toURL().openStream()) {
            read(body.readAllBytes(), type);
        }
    }

    static <T> T read(byte[] body, Class<T> type) throws java.io.IOException {
        T value = MAPPER.readValue(body, type);
        compare(type.getSimpleName(), MAPPER.readTree(body), MAPPER.valueToTree(value));
        return value;
    }

    private static void compare(String path, JsonNode ours, JsonNode theirs) {
        if (ours.isMissingNode()) {
            MISSING.add(path);
        } else if (theirs.isArray()) {
            for (int index = 0; index < theirs.size(); index++) {
                compare(path, ours.path(index), theirs.get(index));
            }
        } else {
            theirs.fieldNames().forEachRemaining(name -> compare(path + "/" + name, ours.path(name), theirs.get(name)));
        }
    }
}
