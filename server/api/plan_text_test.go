package api

import (
	"context"
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/machine/interruption"
	"github.com/provisionr/provisionr/internal/status/plantext"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

var updatePlans = flag.Bool("update", false, "write the plans in testdata/plans and the table of permissions anew")

const (
	databaseSpec = `os: {distribution: debian, release: "12"}, size: 6, provider: east,
		hardware: {cpus: 2, disks: [{sizeGib: 20, keep: true}]}, filesystems: [{path: /srv/pg, disk: 1}],
		firewall: {sshFrom: [10.0.0.0/8]}, files: [{path: /etc/db.conf, content: "max=100\n"}],
		services: [{name: db, restartOn: [/etc/db.conf], content: "[Service]\nExecStart=/bin/sleep inf\n"}]`
	webServerSpec = `os: {distribution: debian, release: "12"}, size: 3, provider: east, packages: [{name: nginx, version: "1.22.1-9"}],
		firewall: {rules: [{name: http, ports: [80], from: [any]}]}, files: [{path: /etc/motd, content: "Welcome\n"}], services: [{name: nginx}]`
)

// withReadyPool returns a cluster with a pool of ready machines. For any change, their agents predict the given interruption of a
// service, if any.
func withReadyPool(t *testing.T, name, fields string, predicted interruption.List) *cluster {
	c, east, west := twoClouds(t)
	east.offer.Choices = []*provisionrv1.Choice{{Image: "debian-12-amd64", Type: "s1.large", PriceClass: "on-demand", Zone: "a"}}
	west.offer = east.offer
	pool := c.objectWith("Pool", name, fields)
	c.commitLocked(pool)
	c.agents.connected = map[string]bool{}
	for i := range pool.GetPool().GetSpec().GetSize() {
		id := c.addRunningMachine(name, i+1)
		c.setAgentStatus(id, &provisionrv1.AgentStatus{Converged: true, TakesTurns: true, Level: c.store.Read().FeatureLevel()})
		c.markProven(id, 1)
		c.agents.connected[id] = true
	}
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		result := &agentv1.PreviewResult{Differences: []*agentv1.ResourceChange{{Interruptions: predicted}}}
		return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: result}}, nil
	}
	return c
}

func planAsText(changes ...*provisionrv1.Change) (out string) {
	for _, line := range (plantext.Writer{}).Plan(changes).Lines() {
		out += line.Text + "\n"
	}
	return out
}

var internalWord = regexp.MustCompile(`(?i)\b(slot|turn|converge|generation|holder)`)

// This test compares the text of plans with golden files, and checks that they contain no internal jargon.
func TestPlansAsPeopleReadThem(t *testing.T) {
	check := func(c *cluster, name string, changes ...*provisionrv1.Change) {
		got, path := planAsText(changes...), "testdata/plans/"+name+".txt"
		if *updatePlans {
			c.must(os.WriteFile(path, []byte(got), 0o644))
		}
		want, err := os.ReadFile(path)
		c.must(err)
		if diff := cmp.Diff(string(want), got); diff != "" {
			t.Errorf("%s (-want +got; -update accepts it):\n%s", path, diff)
		}
		if word := internalWord.FindString(got); word != "" {
			t.Errorf("%s has the internal word %q", path, word)
		}
	}
	edit := func(c *cluster, pool, fields string, oldAndNew ...string) *provisionrv1.Change {
		return c.planChanges(c.objectWith("Pool", pool, strings.NewReplacer(oldAndNew...).Replace(fields)))[0]
	}
	c := withReadyPool(t, "db", databaseSpec, interruption.Restart([]string{"db.service"}, "/etc/db.conf changes"))
	check(c, "new-pool", edit(c, "web", webServerSpec))
	check(c, "file-with-restart", edit(c, "db", databaseSpec, "max=100", "max=200"))
	check(c, "shrink", edit(c, "db", databaseSpec, "size: 6", "size: 4"))
	check(c, "hardware", edit(c, "db", databaseSpec, "cpus: 2", "cpus: 4"))
	check(c, "move-with-data", edit(c, "db", databaseSpec, "size: 6", "size: 5", "east", "west", "max=100", "max=200", "sshFrom: [10.0.0.0/8]", ""))

	c = withReadyPool(t, "web", webServerSpec, nil)
	check(c, "file-without-restart", edit(c, "web", webServerSpec, "Welcome", "Staff only"))
	check(c, "move-without-data", edit(c, "web", webServerSpec, "east", "west"))
	check(c, "firewall", edit(c, "web", webServerSpec, "[80]", "[443]"))
	check(c, "deletion", c.planOne(deletePlanReq("Pool", "web")))

	c = withReadyPool(t, "web", webServerSpec, interruption.Disturb("change packages", []string{"nginx.service"}, "nginx 1.22.1-9 to 1.24.0-1"))
	check(c, "package", edit(c, "web", webServerSpec, "1.22.1-9", "1.24.0-1"))
}

func TestPlanDoesNotGrowWithThePool(t *testing.T) {
	words := func(size string) int {
		fields := strings.Replace(databaseSpec, "size: 6", "size: "+size, 1)
		c := withReadyPool(t, "db", fields, nil)
		return len(strings.Fields(planAsText(c.planChanges(c.objectWith("Pool", "db", strings.Replace(fields, "east", "west", 1)))...)))
	}
	if few, many := words("3"), words("12"); many != few {
		t.Errorf("the plan has %d words for 3 machines and %d for 12", few, many)
	}
}

func TestPlanReportsUnknownInterruptionsForDisconnectedAgents(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec, nil)
	c.agents.connected = map[string]bool{}
	got := c.planChanges(c.objectWith("Pool", "web", webServerSpec+", variables: {colour: red}"))[0]
	wantLines(t, "interruptions", got.Overview.Interruptions,
		"it is not known whether services are interrupted on web-[1-3]: the agent is not connected")
}

// Plans are worded from the values that agents send, whatever their texts contain. The sentences of older agents are only quoted.
func TestPlanTakesNoSentenceApart(t *testing.T) {
	for want, change := range map[string]*agentv1.ResourceChange{
		`this will mount /a: b under c, which may interrupt db on 3 machines, one at a time, in 2 waves (it is new)`: {
			Interruptions: interruption.Disturb("mount /a: b under c", []string{"db"}, "it is new"), Interrupts: "reload db",
		},
		`this will reload db, without a restart, on 3 machines, in 2 waves`:    {Interruptions: interruption.Reload([]string{"db"}, "")},
		`the agents predict "restart db: a under b" on 3 machines, in 2 waves`: {Interrupts: "restart db: a under b"},
	} {
		c := withReadyPool(t, "web", webServerSpec, nil)
		c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
			return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: &agentv1.PreviewResult{Differences: []*agentv1.ResourceChange{change}}}}, nil
		}
		got := c.planChanges(c.objectWith("Pool", "web", webServerSpec+", variables: {colour: red}"))[0]
		wantLines(t, "interruptions", got.Overview.Interruptions, want)
	}
}

// wantPlanText checks that the plan for pool web contains a text, and returns the plan.
func (c *cluster) wantPlanText(fields, want string) string {
	c.t.Helper()
	got := planAsText(c.planChanges(c.objectWith("Pool", "web", fields))...)
	if !strings.Contains(got, want) {
		c.t.Errorf("the plan lacks %q:\n%s", want, got)
	}
	return got
}

func TestPlanAsksDegradedMachines(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec, interruption.Restart([]string{"nginx.service"}, ""))
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
		Id:   c.store.Read().Slot("web-1").GetHolder(),
		From: []provisionrv1.Phase{provisionrv1.Phase_PHASE_READY}, To: provisionrv1.Phase_PHASE_DEGRADED,
	}}})
	c.wantPlanText(webServerSpec+", timezone: UTC", "restart nginx.service on 3 machines")
}

func TestPlanAdmitsWhatMachinesCouldNotCheck(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec, nil)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		result := &agentv1.PreviewResult{Differences: []*agentv1.ResourceChange{{Error: "systemd does not answer"}}}
		return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: result}}, nil
	}
	c.wantPlanText(webServerSpec+", timezone: UTC", "It is not known whether services are interrupted on web-[1-3]")
}

func TestPlanCountsAnotherEndpointPortAsALoss(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec+", endpoints: [{service: http, port: 80}]", nil)
	c.wantPlanText(webServerSpec+", endpoints: [{service: http, port: 81}]", "! The SRV records of _http._tcp.web.")
	c.wantPlanText(webServerSpec+", endpoints: [{service: admin, port: 81}, {service: http, port: 80}]", "No service is interrupted")
}

func TestPlanNamesARequestedReplacement(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec, nil)
	_, err := provisionrv1.NewMachineServiceClient(c.dialAs(operator)).ReplaceMachine(t.Context(), &provisionrv1.ReplaceMachineRequest{Name: "web-1"})
	c.must(err)
	if got := c.wantPlanText(webServerSpec+", timezone: UTC", "request to replace web-1 still stands"); strings.Contains(got, "No service") {
		t.Errorf("the plan wrongly says that no service is interrupted:\n%s", got)
	}
}

func TestPlanWarnsOfAClosedWindow(t *testing.T) {
	c := withReadyPool(t, "web", webServerSpec, nil)
	opens := time.Now().UTC().AddDate(0, 0, 3)
	window := `, rollout: {windows: [{from: "01:00", to: "02:00", days: [` + strings.ToLower(opens.Format("Mon")) + `]}]}`
	c.wantPlanText(webServerSpec+window, "wait until "+opens.Format(time.DateOnly)+"T01:00:00Z")
}

func TestPlanSummarizesEntriesWithoutNames(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.wantPlanText(webServerSpec+", endpoints: [{service: http, port: 80}]", "endpoints[0]: service http")
}

func TestGrowingAPoolNamesTheRestartsThatFollow(t *testing.T) {
	fields := strings.Replace(databaseSpec, `content: "max=100\n"`, `template: "{{len .Pool.Members}}"`, 1)
	c := withReadyPool(t, "db", fields, nil)
	got := c.planChanges(c.objectWith("Pool", "db", strings.Replace(fields, "size: 6", "size: 7", 1)))[0]
	wantLines(t, "interruptions", got.Overview.Interruptions, "file /etc/db.conf is rendered again, which restarts db")
}

func TestPlanSaysWhatTheBackupsCover(t *testing.T) {
	c := withReadyPool(t, "db", databaseSpec+", backups: {paths: [/srv/pg], repository: /mnt/backups, secret: restic}", nil)
	got := c.planOne(deletePlanReq("Pool", "db")).Overview.Backups
	if len(containing(got, "there is no backup of db-")) != 1 || !slices.Contains(got, "the pool backs up only /srv/pg") {
		t.Errorf("got %q, want the age and the paths of the backups", got)
	}
}
