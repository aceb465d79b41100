package cluster

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestUpgradeDifferences checks which changes of behaviour `cluster upgrade-check` reports for the objects of an older cluster.
func TestUpgradeDifferences(t *testing.T) {
	declare := func(kind, fields string) string {
		return "---\n{apiVersion: provisionr/v1, kind: " + kind + ", metadata: {name: a}, spec: {" + fields + "}}\n"
	}
	const (
		debian    = `os: {distribution: debian, release: "12"}, `
		anyBackup = "last-backup backup-suspect"
	)
	pool := func(fields string) string { return declare("Pool", debian+"size: 1, provider: a, "+fields) }
	step := func(fields string) string { return declare("Workflow", "steps: [{name: s, "+fields+"}]") }
	namedB := func(manifest string) string { return strings.Replace(manifest, "{name: a}", "{name: b}", 1) }
	hourly := func(fields string) string {
		return pool(`timers: [{name: t, schedule: "@hourly", run: id, ` + fields + "}]")
	}
	backedUp := func(ofBackups, ofPool string) string {
		return pool("backups: {paths: [/srv/a], " + ofBackups + "}, " + ofPool)
	}
	disk := func(ofDisk, ofPool string) string {
		return pool("hardware: {disks: [{sizeGib: 1, " + ofDisk + "}]}, filesystems: [{path: /data, disk: 1}], " + ofPool)
	}
	var (
		static   = declare("Provider", "static: {}")
		networks = declare("Network", "provider: a, managed: true, cidr: 10.1.0.0/24") +
			namedB(declare("Network", "provider: a, managed: true, cidr: 10.2.0.0/24"))
		reserves = pool("placement: {publicAddresses: [192.0.2.1]}")
		amazon   = declare("Pool", `size: 1, provider: a, os: {distribution: amzn, release: "2023"}, osPolicy: {unattendedUpgrades: all}, `+
			"files: [{path: /etc/dnf/vars/releasever, content: x}]")
		aws            = declare("Provider", "aws: {region: eu-west-1}")
		local          = declare("Provider", "local: {}")
		egress         = pool("placement: {identity: web}, firewall: {egress: [{name: out, protocol: any, to: [192.0.2.1]}]}")
		aptPreferences = pool("packages: [{name: nginx}], files: [{path: /etc/apt/preferences, content: x}]")
		database       = pool("locale: de_DE.UTF-8, packages: [{name: postgresql}]")
		byRole         = declare("Workflow", "steps: [{name: s, machines: {role: db, steps: [{run: [id]}]}}]")
		templatedBody  = declare("Workflow", `parameters: [{name: ids}], steps: [{name: s, call: {url: "http://a", body: "[{{ .Params.ids }}]"}}]`)
	)
	machine := func(status *provisionrv1.MachineStatus) func(*storedState) {
		return func(s *storedState) {
			s.machines = []*provisionrv1.Machine{{Spec: &provisionrv1.MachineSpec{Pool: "a"}, Status: status}}
		}
	}
	agentAt := func(level uint32) func(*storedState) {
		return machine(&provisionrv1.MachineStatus{Agent: &provisionrv1.AgentStatus{Version: "any", Level: level}})
	}
	degraded := machine(&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_DEGRADED})
	booting := machine(&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_BOOTING})
	inTurn := machine(&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, Turn: &provisionrv1.Turn{}})
	held := machine(&provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, Hold: &provisionrv1.Hold{}})
	neverUpgraded := func(s *storedState) { s.events = []*provisionrv1.Event{{Reason: "ClusterInitialised"}} }
	oldPool := func(s *storedState) { s.objects[1].GetPool().StartsByDefault = false }
	secondGeneration := func(settled, proven uint64) func(*storedState) {
		return func(s *storedState) {
			p := s.objects[0].GetPool()
			p.Metadata.Generation, p.Rollout = 2, &provisionrv1.Rollout{Settled: settled}
			machine(&provisionrv1.MachineStatus{ProvenGeneration: proven})(s)
		}
	}
	invalid := func(s *storedState) { s.objects[0].GetPool().Spec.Mode = "other" }
	for _, c := range []struct {
		level    uint32             // The cluster's feature level: 5 is release 0.2.0, 6 is 0.3.0, 7 is 0.4.0 and 8 is newer.
		manifest string             // The objects that the cluster stores.
		edit     func(*storedState) // Optionally adds state that a manifest cannot express.
		want     string             // The codes of the expected differences, separated by spaces.
	}{
		// A plain pool is unaffected, even in the oldest cluster.
		{level: 4, manifest: local + pool(""), want: ""},
		// From 0.2.0, * in a sudo command is a wildcard.
		{level: 4, manifest: pool(`users: [{name: ann, sudo: ["/bin/ls *"]}]`), want: "sudo-wildcard"},
		// A stored object fails this version's validation.
		{level: 5, manifest: pool(""), edit: invalid, want: "refused"},
		// Cloud providers need more permissions and settings. The newer the cluster, the fewer of these changes lie ahead of it.
		{level: 5, manifest: aws + egress, want: "start-permission permissions subnets metadata"},
		{level: 6, manifest: aws + egress, want: "start-permission"},
		{level: 8, manifest: aws, want: ""},
		{level: 7, manifest: declare("Provider", "gce: {project: shop, region: us-east1}"), want: "start-permission project-ssh-keys"},
		{level: 8, manifest: declare("Provider", "gce: {project: shop, region: us-east1}"), want: ""},
		// 0.3.0 bakes packages into images, and 0.4.0 rebuilds the images with the package manager's settings.
		{level: 5, manifest: local + aptPreferences, want: "baked"},
		{level: 6, manifest: local + aptPreferences, want: "baked-again"},
		{level: 7, manifest: local + aptPreferences, want: ""},
		// An old pool still replaces stopped machines by default. That is irrelevant if it disables repairs or chooses explicitly.
		{level: 7, manifest: local + pool(""), edit: oldPool, want: "stopped-replaced"},
		{level: 7, manifest: local + pool("safety: {repairDisabled: true}"), edit: oldPool, want: ""},
		{level: 8, manifest: local + pool("safety: {whenStopped: replace}"), edit: oldPool, want: ""},
		// From level 8, the ports of endpoints are verified.
		{level: 7, manifest: pool("endpoints: [{service: http, port: 80}]"), want: "endpoints-proven"},
		{level: 8, manifest: pool("endpoints: [{service: http, port: 80}]"), want: ""},
		// From level 8, snapshots are judged, and a machine gets a last backup unless the repository may be on its own disk.
		{level: 7, manifest: local + backedUp("", ""), want: anyBackup},
		{level: 7, manifest: static + backedUp(`repository: "s3:host/b", secret: s`, ""), want: anyBackup},
		{level: 7, manifest: static + backedUp("", "ttl: 2h"), want: "backup-own-disk backup-suspect"},
		{level: 7, manifest: local + backedUp("", "ttl: 2h"), want: "last-backup ttl-last-backup backup-suspect"},
		{level: 7, manifest: local + backedUp("exclude: [srv]", ""), want: anyBackup + " backup-excluded"},
		{level: 7, manifest: local + backedUp("exclude: [tmp], startFrom: self", ""), want: anyBackup + " start-from"},
		{level: 7, manifest: pool("ttl: 2h, commands: [{name: c, run: id, test: id}]"), want: ""},
		{level: 8, manifest: local + backedUp("", "ttl: 2h, commands: [{name: c, run: id, test: id}]"), want: ""},
		// From level 8, a drill (test restore) runs commands offline. It skips commands with oncePer or after, and stays online for a
		// mounted repository.
		{level: 7, manifest: local + backedUp("", "commands: [{name: c, run: id, test: id}]"), want: anyBackup + " drill-offline"},
		{level: 7, manifest: local + backedUp("", "commands: [{name: c, run: id, test: id, oncePer: pool}]"), want: anyBackup},
		{level: 7, manifest: local + backedUp("", "services: [{name: db}], commands: [{name: c, run: id, test: id, after: [db]}]"),
			want: anyBackup + " drill-services"},
		{level: 7, manifest: local + backedUp("repository: /mnt/a, secret: s", "commands: [{name: c, run: id, test: id}]"),
			want: "backup-own-disk backup-suspect"},
		// From 0.4.0, a job that runs past its next start fails a proof. A short timeout rules that out. The agents' version decides.
		{level: 6, manifest: hourly(""), want: "timer-overrun"},
		{level: 6, manifest: hourly("timeout: 2h"), want: "timer-overrun"},
		{level: 6, manifest: hourly("timeout: 30m"), want: ""},
		{level: 7, manifest: hourly(""), want: ""},
		{level: 8, manifest: hourly(""), edit: agentAt(6), want: "timer-overrun"},
		// Only the timers of ordinary users on adopted machines could not run.
		{level: 7, manifest: static + hourly("user: nobody"), want: "timer-user"},
		{level: 7, manifest: static + hourly(""), want: ""},
		{level: 7, manifest: local + hourly("user: nobody"), want: ""},
		// 0.4.0 refuses some changes of kept disks. From level 8, services need their file systems, with the same owners.
		{level: 6, manifest: disk("keep: true", ""), want: "needs-filesystems kept-disk-changes"},
		{level: 6, manifest: disk("", "users: [{name: db, uid: 2000}]"), want: "needs-filesystems"},
		{level: 7, manifest: disk("keep: true", "users: [{name: db, uid: 2000}]"), want: "needs-filesystems disk-owners"},
		{level: 7, manifest: pool("swap: {sizeMib: 64, path: /mnt/swap}"), want: "late-mount"},
		{level: 8, manifest: disk("keep: true", ""), edit: agentAt(7), want: "needs-filesystems"},
		{level: 8, manifest: disk("keep: true", ""), edit: agentAt(8), want: ""},
		// From level 8, automatic upgrades respect versions and releases, and restart more services.
		{level: 7, manifest: pool(`packages: [{name: nginx, version: "1.0"}]`), want: "pinned"},
		{level: 7, manifest: pool("services: [{name: db}], osPolicy: {unattendedUpgrades: all}"), want: "upgrade-restarts"},
		{level: 7, manifest: pool("services: [{name: db}]"), want: ""},
		{level: 7, manifest: amazon, want: "amazon-release"},
		// From level 8, waits last until every machine has the change. A minSize equal to the size never shortened them.
		{level: 7, manifest: pool("minSize: 0"), want: "min-size"},
		{level: 7, manifest: pool("minSize: 1"), want: ""},
		{level: 7, manifest: pool(`rollout: {windows: [{from: "02:00", to: "04:00"}]}`), want: "windows"},
		{level: 7, manifest: step("scale: {pool: a, size: '2'}"), want: "workflow-waits"},
		{level: 7, manifest: step("machines: {pool: a, steps: [{wait: {ready: 1s, pool: b}}]}"), want: "workflow-waits"},
		{level: 7, manifest: step("machines: {pool: a, steps: [{wait: {ready: 1s}}]}"), want: ""},
		{level: 8, manifest: step("scale: {pool: a, size: '2'}"), want: ""},
		// Some differences depend on a pool's present state or size.
		{level: 7, manifest: pool(""), edit: degraded, want: "degraded-serves"},
		{level: 7, manifest: pool(""), edit: held, want: "held-drift"},
		{level: 7, manifest: pool(""), edit: secondGeneration(1, 0), want: "unfinished-rollout"},
		{level: 7, manifest: pool(""), edit: secondGeneration(2, 1), want: "unfinished-rollout"},
		{level: 7, manifest: pool(""), edit: secondGeneration(2, 2), want: ""},
		{level: 7, manifest: disk("keep: true", ""), edit: booting, want: "needs-filesystems kept-disk-changes"},
		{level: 7, manifest: disk("keep: true", ""), edit: inTurn, want: "needs-filesystems kept-disk-changes"},
		{level: 7, manifest: pool("hardware: {disks: [{sizeGib: 1, keep: true}]}"), want: "kept-disk-changes"},
		{level: 7, manifest: pool("ttl: 2h"), edit: func(s *storedState) { s.paused = true }, want: "ttl-paused"},
		{level: 7, manifest: declare("Pool", debian+"size: 21"), want: "batched-names"},
		{level: 7, manifest: declare("Pool", debian+"size: 20"), want: ""},
		// From level 8, slots stay at their providers, and a public address belongs to one pool.
		{level: 7, manifest: declare("Pool", debian+"size: 2, providers: [a, b]"), want: "spread"},
		{level: 7, manifest: declare("Pool", debian+"size: 2, providers: [a, b], providerPolicy: fallback"), want: ""},
		{level: 7, manifest: reserves + namedB(reserves), want: "shared-address shared-address"},
		{level: 7, manifest: reserves + namedB(pool("")), want: ""},
		{level: 7, manifest: declare("Provider", "plugin: {name: libvirt}"), want: "start-plugin"},
		// Of two unrouted networks on a host, only the second can be reached from the other.
		{level: 7, manifest: local + networks, want: "unrouted"},
		{level: 7, manifest: local + networks, edit: func(s *storedState) { s.objects[1].GetNetwork().HostRoutes = true }, want: ""},
		{level: 7, manifest: declare("Provider", "sim: {owner: s1}") + networks, want: ""},
		// The locale matters only while the pool has agents from before 0.3.0.
		{level: 6, manifest: database, want: ""},
		{level: 6, manifest: database, edit: agentAt(0), want: "locale"},
		// On QEMU, 0.3.0 could mix up a kept disk with an earlier disk that is not kept.
		{level: 6, manifest: declare("Provider", "qemu: {owner: s1}") + pool("hardware: {disks: [{sizeGib: 1}, {sizeGib: 1, keep: true}]}"),
			want: "disk-order kept-disk-changes"},
		// From 0.4.0, a workflow step fails if no pool has its role.
		{level: 6, manifest: byRole + pool(""), want: "no-pool"},
		{level: 6, manifest: byRole + pool("roles: [db]"), want: ""},
		// A workflow from 0.2.0 keeps working, unless a parameter injects JSON fields.
		{level: 5, manifest: templatedBody, want: ""},
		{level: 5, manifest: addsFields, want: "adds-fields"},
		// 0.2.0 and 0.3.0 interpret this body differently. A cluster that was never upgraded can only have meant 0.3.0.
		{level: 6, manifest: templatedBody, want: "meaning-unknown"},
		{level: 6, manifest: templatedBody, edit: neverUpgraded, want: ""},
	} {
		objects, err := spec.Parse("test", []byte(c.manifest))
		if err != nil {
			t.Error(err)
			continue
		}
		s := &storedState{level: c.level, objects: objects}
		for _, o := range objects {
			if p := o.GetPool(); p != nil {
				p.StartsByDefault = true // Otherwise every row would report "stopped-replaced".
			}
		}
		if c.edit != nil {
			c.edit(s)
		}
		if got := codesOf(s); got != c.want {
			t.Errorf("at level %d, got %q, want %q:\n%s", c.level, got, c.want, c.manifest)
		}
	}
}

// addsFields is a workflow whose default parameter value injects an extra field into a JSON request body.
const addsFields = `{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: w}, spec: {
  parameters: [{name: v, default: '"b":2'}],
  steps: [{name: send, call: {url: "https://example.com", method: POST, body: '{"a":1, {{ .Params.v }}}'}}]}}
`

// codesOf returns the codes of the differences in s, separated by spaces.
func codesOf(s *storedState) string {
	var codes []string
	for _, d := range s.differences() {
		codes = append(codes, d.Code)
	}
	return strings.Join(codes, " ")
}

// The user ann has started a run, which needs an operator, and has given it an approval that needs an admin.
func TestUpgradeFindsRunsOfFormerUsers(t *testing.T) {
	const admin, operator, viewer = provisionrv1.Role_ROLE_ADMIN, provisionrv1.Role_ROLE_OPERATOR, provisionrv1.Role_ROLE_VIEWER
	ann, started := &provisionrv1.Caller{Kind: "user", Name: "ann"}, timestamppb.Now()
	run := &provisionrv1.WorkflowRun{Starter: ann, Started: started, Steps: []*provisionrv1.StepRun{{Gate: &provisionrv1.Gate{
		Approval: &provisionrv1.Approval{Role: admin},
		Answers:  []*provisionrv1.ApprovalAnswer{{Caller: ann, Time: started, Approved: true}},
	}}}}
	const both = "run-starter run-approver"
	for name, c := range map[string]struct {
		user     string
		role     provisionrv1.Role
		disabled bool
		created  time.Duration // From the run's start.
		want     string
	}{
		"unchanged":     {user: "ann", role: admin},
		"now operator":  {user: "ann", role: operator, want: "run-approver"},
		"now viewer":    {user: "ann", role: viewer, want: both},
		"disabled":      {user: "ann", role: admin, disabled: true, want: both},
		"deleted":       {user: "bob", role: admin, want: both},
		"created again": {user: "ann", role: admin, created: time.Hour, want: both},
	} {
		s := &storedState{level: level040, runs: []*provisionrv1.WorkflowRun{run}, users: []*provisionrv1.User{{
			Metadata: &provisionrv1.Metadata{Name: c.user, Created: timestamppb.New(started.AsTime().Add(c.created))},
			Spec:     &provisionrv1.UserSpec{Role: c.role, Disabled: c.disabled},
		}}}
		if got := codesOf(s); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestExcludesAll(t *testing.T) {
	const dir = "/var/cache/uploads"
	for pattern, want := range map[string]bool{
		"cache": true, "cache/": true, "/var/cache": true, "up*": true, "/var/**/uploads": true, "uploads/*": true,
		"/cache": false, "*.tmp": false, "uploads/tmp": false, "var/uploads": false, "??": false,
	} {
		if got := excludesAll(pattern, dir); got != want {
			t.Errorf("excludesAll(%q, %q) = %v, want %v", pattern, dir, got, want)
		}
	}
}

// The upgrade notes mark an entry with the code of its rule, as in `[no-pool]`.
func TestUpgradeNotesAndRulesHaveTheSameCodes(t *testing.T) {
	find := func(pattern, text string) (codes []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			codes = append(codes, match[1])
		}
		return codes
	}
	files, err := filepath.Glob("upgrade_*.go")
	if err != nil {
		t.Fatal(err)
	}
	var rules []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, find(`\badd\("([^"]+)"`, string(source))...)
	}
	notes := find("`\\[([-a-z0-9]+)\\]`", doctest.Page(t, "how-to/servers/upgrade.md"))
	for _, code := range slices.Concat(rules, notes) {
		if hasRule, hasNote := slices.Contains(rules, code), slices.Contains(notes, code); hasRule != hasNote {
			t.Errorf("want a rule and an upgrade note for the code %s; has a rule: %v, has a note: %v", code, hasRule, hasNote)
		}
	}
}
