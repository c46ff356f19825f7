import java.lang.ref.WeakReference;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.stream.Stream;
import org.apache.mesos.Log;
import org.apache.mesos.MesosNativeLibrary;
import org.apache.mesos.MesosSchedulerDriver;
import org.apache.mesos.Protos.*;
import org.apache.mesos.SchedulerDriver;
import org.apache.mesos.state.LevelDBState;
import org.apache.mesos.state.State;
import org.apache.mesos.state.Variable;
import org.apache.mesos.state.ZooKeeperState;

/** What the jars of Mesos 1.4 and 1.11 have in common. */
@SuppressWarnings("deprecation") // Frameworks still use the deprecated methods.
public final class DriverTest {
    private static final String MASTER = "127.0.0.1:5050";

    private DriverTest() {}

    public static void main(String[] arguments) throws Exception {
        String signals = caughtSignals();
        MesosNativeLibrary.load();
        Checks.same(MesosNativeLibrary.version().minor, 11L);
        everyCallback();
        explicitAcknowledgements();
        failover();
        exceptionAborts();
        stopInCallback();
        fatalErrors();
        state();
        Checks.contains(Checks.thrown(UnsupportedOperationException.class, () -> new Log(1, "log", java.util.Set.of())), "Log");

        WeakReference<SchedulerDriver> dropped = droppedDriver();
        Checks.eventually("the driver to be collected and all threads to end", () -> {
            System.gc();
            return dropped.get() == null && ownThreads() == 0;
        });
        Checks.same(caughtSignals(), signals);
    }

    /** The C library catches two signals of its own, 32 and 33, once it needs them. */
    private static String caughtSignals() throws Exception {
        String line = Files.readAllLines(Path.of("/proc/self/status")).stream()
            .filter(each -> each.startsWith("SigCgt")).findAny().orElseThrow();
        return Long.toHexString(Long.parseUnsignedLong(line.substring(7).trim(), 16) & ~(3L << 31));
    }

    private static long ownThreads() throws Exception {
        long count = 0;
        try (Stream<Path> threads = Files.list(Path.of("/proc/self/task"))) {
            for (Path thread : threads.toList()) {
                try {
                    count += Files.readString(thread.resolve("comm")).matches("(?s)(lib|actix|zookeeper).*") ? 1 : 0;
                } catch (java.io.IOException ended) {
                    continue;
                }
            }
        }
        return count;
    }

    private static TaskInfo echoTask(String id, String executor, Offer offer) {
        String unsafeAccess = Runtime.version().feature() >= 23 ? " --sun-misc-unsafe-memory-access=allow" : "";
        String java = "exec '" + System.getProperty("java.home") + "/bin/java' -Xcheck:jni -Xshare:auto"
            + " --enable-native-access=ALL-UNNAMED" + unsafeAccess + " -XX:TieredStopAtLevel=1 -cp '"
            + System.getProperty("java.class.path") + "' EchoExecutor";
        ExecutorInfo.Builder info = ExecutorInfo.newBuilder().setExecutorId(ExecutorID.newBuilder().setValue(executor))
            .setName("Echo").setCommand(CommandInfo.newBuilder().setValue(java));
        return Recorder.task(id, offer).setExecutor(info).build();
    }

    private static void everyCallback() throws Exception {
        Recorder recorder = new Recorder();
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("java-ü").build(), MASTER);
        Checks.same(driver.reviveOffers(), Status.DRIVER_NOT_STARTED);
        Checks.same(driver.join(), Status.DRIVER_NOT_STARTED);
        Checks.same(driver.start(), Status.DRIVER_RUNNING);
        FrameworkID id = recorder.registered.next();
        MasterInfo master = recorder.masters.next();
        Checks.same(master.getPort(), 5050);
        Checks.check(ownThreads() > 0, "the library's threads are not recognised");
        Checks.same(Checks.request("tree " + id.getValue()), "driver framework");

        Offer offer = recorder.offers.next();
        SlaveID agent = offer.getSlaveId();
        Checks.same(offer.getResources(0).getRole(), "*");
        TaskInfo invalid = Recorder.command("invalid", offer, "true").toBuilder().addResources(Recorder.scalar("disk", -1)).build();
        driver.launchTasks(List.of(offer.getId()), List.of(invalid, echoTask("first", "echo", offer)), Recorder.refuse(0));
        Checks.contains(recorder.update("invalid", TaskState.TASK_ERROR).getMessage(), "resources");
        Checks.same(recorder.update("first", TaskState.TASK_RUNNING).getMessage(), "from Java");
        Checks.same(recorder.messages.next(), "echo: registered java-ü Echo " + agent.getValue());
        ExecutorID echo = ExecutorID.newBuilder().setValue("echo").build();
        driver.sendFrameworkMessage(echo, agent, "hé\0llo".getBytes(StandardCharsets.UTF_8));
        Checks.same(recorder.messages.next(), "echo: echo hé\0llo");
        Checks.same(driver.requestResources(List.of(Request.newBuilder().setSlaveId(agent).build())), Status.DRIVER_RUNNING);
        Checks.thrown(NullPointerException.class, () -> driver.killTask(null));

        Checks.request("restart-agent " + agent.getValue());
        Checks.request("wait-for-output echo disconnected and reregistered");
        Checks.request("restart-master");
        recorder.disconnections.next();
        Checks.check(!recorder.masters.next().getId().equals(master.getId()), "the new master has the old id");
        Checks.check(recorder.registered.isEmpty(), "registered was called again");

        TaskID unknown = TaskID.newBuilder().setValue("unknown").build();
        driver.reconcileTasks(List.of(TaskStatus.newBuilder().setTaskId(unknown).setState(TaskState.TASK_RUNNING).build()));
        recorder.update("unknown", TaskState.TASK_LOST);
        driver.killTask(TaskID.newBuilder().setValue("first").build());
        recorder.update("first", TaskState.TASK_KILLED);

        // The other agent's offer stays unanswered.
        Offer one = recorder.offers.next();
        Offer other = recorder.offers.next(each -> !each.getSlaveId().equals(one.getSlaveId()));
        Offer here = one.getSlaveId().equals(agent) ? one : other;
        Offer elsewhere = here == one ? other : one;
        Offer.Operation launch = Offer.Operation.newBuilder().setType(Offer.Operation.Type.LAUNCH)
            .setLaunch(Offer.Operation.Launch.newBuilder().addTaskInfos(echoTask("last", "brief", here))).build();
        driver.acceptOffers(List.of(here.getId()), List.of(launch), Recorder.refuse(600));
        recorder.update("last", TaskState.TASK_FINISHED);
        Checks.same(recorder.lostExecutors.next(), "brief exited with 3");

        Checks.request("remove-agent " + elsewhere.getSlaveId().getValue());
        recorder.rescinded.next(elsewhere.getId()::equals);
        Checks.same(recorder.lostAgents.next(), elsewhere.getSlaveId());

        Checks.same(driver.stop(), Status.DRIVER_STOPPED);
        Checks.same(driver.join(), Status.DRIVER_STOPPED);
        Checks.same(driver.start(), Status.DRIVER_STOPPED);
        Checks.request("wait-for-output echo shutdown");
        Checks.request("wait-for-output echo ended with DRIVER_STOPPED");
        Checks.same(Checks.request("is-registered " + id.getValue()), "False");
    }

    private static void explicitAcknowledgements() throws Exception {
        Recorder recorder = new Recorder();
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("explicit").build(), MASTER, false);
        driver.start();
        Offer declined = recorder.offers.next();
        driver.suppressOffers();
        driver.declineOffer(declined.getId(), Recorder.refuse(600));
        driver.reviveOffers();
        Offer offer = recorder.offers.next(each -> each.getSlaveId().equals(declined.getSlaveId()));
        driver.launchTasks(offer.getId(), List.of(Recorder.command("task", offer, "true")));
        TaskStatus status = recorder.updates.next();
        Checks.request("wait-for-task task TASK_FINISHED");
        Checks.check(recorder.updates.isEmpty(), "an update came before the previous one was acknowledged");
        while (status.getState() != TaskState.TASK_FINISHED) {
            driver.acknowledgeStatusUpdate(status);
            status = recorder.updates.next();
        }
        driver.stop();
    }

    private static void failover() throws Exception {
        Recorder first = new Recorder();
        SchedulerDriver old = new MesosSchedulerDriver(first, Recorder.framework("failover").build(), "master@" + MASTER);
        old.start();
        FrameworkID id = first.registered.next();
        Offer offer = first.offers.next();
        old.launchTasks(List.of(offer.getId()), List.of(Recorder.command("kept", offer, "sleep 1000")));
        TaskStatus running = first.update("kept", TaskState.TASK_RUNNING);
        Checks.thrown(IllegalStateException.class, () -> old.acknowledgeStatusUpdate(running));

        Recorder second = new Recorder();
        FrameworkInfo same = Recorder.framework("failover").setId(id).build();
        SchedulerDriver successor = new MesosSchedulerDriver(second, same, MASTER);
        successor.start();
        Checks.same(second.registered.next(), id);
        Checks.same(old.join(), Status.DRIVER_ABORTED);
        Checks.contains(first.errors.next(), "failed over");
        Checks.same(successor.stop(true), Status.DRIVER_STOPPED);

        Recorder third = new Recorder();
        SchedulerDriver last = new MesosSchedulerDriver(third, same, MASTER);
        last.start();
        third.registered.next();
        last.reconcileTasks(List.of());
        third.update("kept", TaskState.TASK_RUNNING);
        last.stop(false);
    }

    private static void exceptionAborts() throws Exception {
        Recorder recorder = new Recorder() {
            @Override
            public void resourceOffers(SchedulerDriver driver, List<Offer> list) {
                throw new IllegalStateException("thrown on purpose");
            }
        };
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("throws").build(), MASTER);
        Checks.same(driver.run(), Status.DRIVER_ABORTED);
        Checks.same(driver.reviveOffers(), Status.DRIVER_ABORTED);

        // The aborted framework is still registered, and has returned its offers.
        String id = recorder.registered.next().getValue();
        Recorder other = new Recorder();
        SchedulerDriver neighbour = new MesosSchedulerDriver(other, Recorder.framework("neighbour").build(), MASTER);
        neighbour.start();
        other.offers.next();
        Checks.same(neighbour.abort(), Status.DRIVER_ABORTED);
        neighbour.stop();
        Checks.same(Checks.request("is-registered " + id), "True");
        Checks.same(driver.stop(), Status.DRIVER_ABORTED);
        Checks.same(Checks.request("is-registered " + id), "False");
    }

    private static void stopInCallback() throws Exception {
        Recorder recorder = new Recorder() {
            @Override
            public void resourceOffers(SchedulerDriver driver, List<Offer> list) {
                driver.stop();
            }
        };
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("stops").build(), MASTER);
        Checks.same(driver.run(), Status.DRIVER_STOPPED);
        Checks.same(Checks.request("is-registered " + recorder.registered.next().getValue()), "False");
    }

    private static String errorOf(FrameworkInfo.Builder framework, String master, String secret) throws Exception {
        Recorder recorder = new Recorder();
        Credential credential = Credential.newBuilder().setPrincipal("java").setSecret(secret).build();
        Checks.same(new MesosSchedulerDriver(recorder, framework.build(), master, credential).run(), Status.DRIVER_ABORTED);
        return recorder.errors.next();
    }

    private static void fatalErrors() throws Exception {
        Checks.contains(errorOf(Recorder.framework("x"), "127.0.0.1:http", "right"), "is not a port");
        Checks.contains(errorOf(Recorder.framework("x"), "local", "right"), "mesos local");
        Checks.contains(errorOf(Recorder.framework("x").setRole("a b"), MASTER, "right"), "role");
        Checks.contains(errorOf(Recorder.framework("x"), MASTER, "wrong"), "java");

        // In Spark, the callback can need a lock that is held until run has returned.
        java.util.concurrent.Semaphore returned = new java.util.concurrent.Semaphore(0);
        Recorder blocked = new Recorder() {
            @Override
            public void error(SchedulerDriver driver, String message) {
                returned.acquireUninterruptibly();
                super.error(driver, message);
            }
        };
        Checks.same(new MesosSchedulerDriver(blocked, Recorder.framework("x").build(), "local").run(), Status.DRIVER_ABORTED);
        returned.release();
        Checks.contains(blocked.errors.next(), "mesos local");

        Recorder recorder = new Recorder();
        Credential credential = Credential.newBuilder().setPrincipal("java").setSecret("right").build();
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("known").build(), MASTER, credential);
        driver.start();
        Checks.same(Checks.request("principal " + recorder.registered.next().getValue()), "java");
        driver.stop();

        // Only TCP is open there.
        driver = new MesosSchedulerDriver(recorder, Recorder.framework("blocked").build(), "127.0.0.1:5999");
        driver.start();
        Checks.request("wait-for-log open UDP port 5999");
        Checks.same(driver.stop(), Status.DRIVER_STOPPED);
    }

    private static void state() throws Exception {
        // The last driver's cluster is the state's.
        new MesosSchedulerDriver(new Recorder(), Recorder.framework("unused").build(), MASTER);
        String znode = "/test/" + System.nanoTime();
        State state = new ZooKeeperState("unused:2181", 10, java.util.concurrent.TimeUnit.SECONDS, znode);
        Variable empty = state.fetch("key").get();
        Checks.same(empty.value().length, 0);
        Checks.same(state.expunge(empty).get(), false);
        Variable stored = state.store(empty.mutate(new byte[] {1, 2})).get(60, java.util.concurrent.TimeUnit.SECONDS);
        Checks.same(state.store(empty.mutate(new byte[] {3})).get(), null);

        State again = new ZooKeeperState("unused:2181", 10, java.util.concurrent.TimeUnit.SECONDS, znode + "/");
        Checks.same(java.util.Arrays.toString(again.fetch("key").get().value()), "[1, 2]");
        Checks.same(again.names().get().next(), "key");
        Checks.same(new LevelDBState(znode).names().get().hasNext(), false);
        Variable newer = again.store(stored.mutate(new byte[] {4})).get();
        Checks.same(state.expunge(stored).get(), false);
        Checks.same(state.expunge(newer).get(), true);
        Checks.check(state.store(newer).get() != null, "an expunged variable cannot be stored");

        java.util.concurrent.Future<Variable> large = state.store(newer.mutate(new byte[2 << 20]));
        Checks.contains(Checks.thrown(ExecutionException.class, large::get), "bytes");
        Checks.check(large.isDone() && !large.cancel(true) && !large.isCancelled(), "a finished operation was cancelled");
    }

    private static WeakReference<SchedulerDriver> droppedDriver() throws Exception {
        Recorder recorder = new Recorder();
        SchedulerDriver driver = new MesosSchedulerDriver(recorder, Recorder.framework("dropped").setFailoverTimeout(0).build(), MASTER);
        driver.start();
        recorder.offers.next();
        return new WeakReference<>(driver);
    }
}
