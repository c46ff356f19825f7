// Drives an Aurora scheduler with the unmodified client gorealis. tests/systems/aurora builds and runs it.
//
// Usage: aurora-check URL binary|json
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	realis "github.com/aurora-scheduler/gorealis/v2"
	"github.com/aurora-scheduler/gorealis/v2/gen-go/apache/aurora"
)

const (
	role     = "root"
	interval = time.Second
	// It only has to end a test that hangs.
	timeout = 5 * time.Minute
)

var (
	client      *realis.Client
	environment string
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(what string, found, wanted any) {
	if fmt.Sprint(found) != fmt.Sprint(wanted) {
		log.Panicf("%s: found %v, expected %v", what, found, wanted)
	}
}

// eventually waits until attempt succeeds.
func eventually(attempt func() error) {
	deadline := time.Now().Add(timeout)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			log.Panic(err)
		}
		time.Sleep(interval / 4)
	}
}

func tasks(name string, statuses ...aurora.ScheduleStatus) []*aurora.ScheduledTask {
	key := aurora.JobKey{Role: role, Environment: environment, Name: name}
	return must(client.GetTaskStatus(&aurora.TaskQuery{JobKeys: []*aurora.JobKey{&key}, Statuses: statuses}))
}

func awaitTasks(name string, count int, statuses ...aurora.ScheduleStatus) {
	eventually(func() error {
		if found := len(tasks(name, statuses...)); found != count {
			return fmt.Errorf("%s has %d tasks in %v, expected %d", name, found, statuses, count)
		}
		return nil
	})
}

// processes run one after another.
func processes(commands ...string) realis.ThermosExecutor {
	executor := realis.ThermosExecutor{}
	for index, command := range commands {
		executor.AddProcess(realis.NewThermosProcess(fmt.Sprint("step", index), command))
	}
	return executor
}

func service(commands ...string) *realis.JobUpdate {
	return realis.NewJobUpdate().Role(role).Environment(environment).Name("web").IsService(true).Tier("preferred").
		CPU(0.25).RAM(128).Disk(64).AddNamedPorts("http").AddLimitConstraint("rack", 2).
		ThermosExecutor(processes(commands...)).InstanceCount(3).BatchSize(2).WatchTime(3 * time.Second)
}

// serving answers GET /version with the version and the instance.
func serving(version string) *realis.JobUpdate {
	write := fmt.Sprintf("echo %s-{{mesos.instance}} > version", version)
	return service(write, "exec python3 -m http.server --bind 127.0.0.1 {{thermos.ports[http]}}")
}

func expectServed(version string) {
	awaitTasks("web", 3, aurora.ScheduleStatus_RUNNING)
	for _, task := range tasks("web", aurora.ScheduleStatus_RUNNING) {
		eventually(func() error {
			response, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/version", task.AssignedTask.AssignedPorts["http"]))
			if err != nil {
				return err
			}
			defer response.Body.Close()
			served := strings.TrimSpace(string(must(io.ReadAll(response.Body))))
			expect("the served version", served, fmt.Sprintf("%s-%d", version, task.AssignedTask.InstanceId))
			return nil
		})
	}
}

func awaitUpdate(started *aurora.StartJobUpdateResult_, wanted aurora.JobUpdateStatus) *aurora.JobUpdateDetails {
	status := must(client.MonitorJobUpdateStatus(*started.Key, realis.TerminalUpdateStates(), interval, timeout))
	expect("the update's status", status, wanted)
	return must(client.JobUpdateDetails(aurora.JobUpdateQuery{Key: started.Key}))[0]
}

func createService() {
	log.Print("a production service needs quota")
	if _, err := client.CreateService(serving("one").InstanceCount(100)); err == nil || !strings.Contains(err.Error(), "quota") {
		log.Panicf("expected a refusal for the quota, found %v", err)
	}
	cpus, ram, disk := 2.0, int64(1024), int64(1024)
	check(client.SetQuota(role, &cpus, &ram, &disk))

	log.Print("create a service")
	awaitUpdate(must(client.CreateService(serving("one"))), aurora.JobUpdateStatus_ROLLED_FORWARD)
	expectServed("one")
	expect("the quota's kinds", len(must(client.GetQuota(role)).ProdSharedConsumption.Resources), 3)
}

func updateService() {
	log.Print("update it, with a pause after the first batch")
	started := must(client.StartJobUpdate(serving("two").BatchUpdateStrategy(true, 2), "version two"))
	must(client.MonitorAutoPausedUpdate(*started.Key, interval, timeout))
	check(client.ResumeJobUpdate(*started.Key, "go on"))
	awaitUpdate(started, aurora.JobUpdateStatus_ROLLED_FORWARD)
	expectServed("two")

	log.Print("update it with a failure that rolls back")
	broken := service("exit 3").WatchTime(20 * time.Second).BatchSize(1)
	details := awaitUpdate(must(client.StartJobUpdate(broken, "broken")), aurora.JobUpdateStatus_ROLLED_BACK)
	var actions []aurora.JobUpdateAction
	for _, event := range details.InstanceEvents {
		actions = append(actions, event.Action)
	}
	expect("the events", actions, "[INSTANCE_UPDATING INSTANCE_UPDATE_FAILED INSTANCE_ROLLING_BACK INSTANCE_ROLLED_BACK]")
	expectServed("two")
}

func drainHost() {
	log.Print("drain a host")
	host := tasks("web", aurora.ScheduleStatus_RUNNING)[0].AssignedTask.SlaveHost
	policy := aurora.SlaPolicy{CountSlaPolicy: &aurora.CountSlaPolicy{Count: 2, DurationSecs: 1}}
	must(client.SLADrainHosts(&policy, 3600, host))
	must(client.MonitorHostMaintenance([]string{host}, []aurora.MaintenanceMode{aurora.MaintenanceMode_DRAINED}, interval, timeout))
	expectServed("two")
	for _, task := range tasks("web", aurora.ScheduleStatus_RUNNING) {
		expect("a task is on the drained host", task.AssignedTask.SlaveHost == host, false)
	}
	must(client.EndMaintenance(host))
}

func job(name, command string) *realis.AuroraJob {
	return realis.NewJob().Role(role).Environment(environment).Name(name).CPU(0.25).RAM(64).Disk(64).
		ThermosExecutor(processes(command)).InstanceCount(1)
}

func runJobs() {
	log.Print("run an ad-hoc job")
	check(client.CreateJob(job("once", "true").InstanceCount(2)))
	awaitTasks("once", 2, aurora.ScheduleStatus_FINISHED)

	log.Print("schedule a cron job, and wait for its first run")
	cron := job("report", "sleep 600").CronSchedule("* * * * *").CronCollisionPolicy(aurora.CronCollisionPolicy_CANCEL_NEW)
	check(client.ScheduleCronJob(cron))
	awaitTasks("report", 1, aurora.ScheduleStatus_RUNNING)
}

func killEverything() {
	log.Print("kill everything")
	for _, configuration := range must(client.GetJobs(role)).Configs {
		if configuration.IsSetCronSchedule() {
			check(client.DescheduleCronJob(*configuration.Key))
		}
		check(client.KillJob(*configuration.Key))
	}
	eventually(func() error {
		if len(must(client.GetJobs(role)).Configs) > 0 {
			return errors.New("jobs are left")
		}
		return nil
	})
	awaitTasks("report", 1, aurora.ScheduleStatus_KILLED)
}

func main() {
	protocols := map[string]realis.ClientOption{"binary": realis.ThriftBinary(), "json": realis.ThriftJSON()}
	if len(os.Args) != 3 || protocols[os.Args[2]] == nil {
		log.Fatal("usage: aurora-check URL binary|json")
	}
	environment = os.Args[2]
	client = must(realis.NewClient(realis.SchedulerUrl(os.Args[1]), protocols[environment], realis.Timeout(time.Minute)))
	defer client.Close()

	createService()
	updateService()
	drainHost()
	runJobs()
	killEverything()
}
