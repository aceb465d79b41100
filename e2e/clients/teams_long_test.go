//go:build machine

package clients

//test:run long

import (
	"crypto/rand"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

const teamUser = `apiVersion: provisionr/v1
kind: User
metadata: {name: POOL-team}
spec:
  grants: [{pool: POOL, role: operator, owner: true, providers: [local], secrets: ["POOL-*"], maxMachines: 2}]
`

const teamPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: POOL}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  bake: false
  users: [{name: ops, admin: true}]
  files:
    - {path: /etc/pw, secret: POOL-pw}
    - {path: /srv/d, directory: true}
  backups:
    paths: [/srv/d]
    drill: {check: grep -x password-of-POOL /srv/d/copy}
`

const teamWorkflow = `apiVersion: provisionr/v1
kind: Workflow
metadata: {name: POOL-copy}
spec:
  steps:
    - name: copy
      machines:
        pool: POOL
        nonDisruptive: true
        steps: [{script: cp /etc/pw /srv/d/copy}]
`

// asUser returns a copy of the cluster whose CLI authenticates with a new token of the user. Its directory has none of the admin's
// credentials.
func asUser(d *harness.Cluster, user string) *harness.Cluster {
	d.T.Helper()
	token := d.CLI("token", "create", strings.ToLower(user+"-"+rand.Text()), "--user", user, "--role", "operator")
	userCluster := *d
	userCluster.Dir = d.T.TempDir()
	userCluster.CLI("context", "add", user, "--server", d.APIAddress(1), "--ca", userCluster.WriteFile("cluster-ca.pem", d.CABundle()),
		"--token-file", userCluster.WriteFile("token", token))
	return &userCluster
}

var refusal = regexp.MustCompile(`needs the role|cannot find|grant|outside the caller's pools`)

// expectDenied checks that a command fails because the user may not use or see the object that it names.
func expectDenied(d *harness.Cluster, args ...string) {
	d.T.Helper()
	code, out := d.CLIExitCode(args...)
	d.T.Logf("provisionr %s\n%s", strings.Join(args, " "), out)
	if code == 0 || !refusal.MatchString(out) {
		d.T.Errorf("the command exits with %d, want a refusal", code)
	}
}

// TestTwoTeams has two teams do their daily work on booted machines of one cluster. Each is refused the same work on the other's pool.
func TestTwoTeams(t *testing.T) {
	t.Parallel()
	admin := harness.StartCluster(t)
	others := map[string]string{"shop": "wiki", "wiki": "shop"}
	teams := map[string]*harness.Cluster{}
	applyArgs := func(d *harness.Cluster, manifest, pool string) []string {
		return []string{"apply", "--yes", "--no-wait", "-f", d.WriteManifest(strings.ReplaceAll(manifest, "POOL", pool))}
	}
	for pool := range others {
		admin.CLI(applyArgs(admin, teamUser, pool)...)
		team := asUser(admin, pool+"-team")
		team.SetSecret(pool+"-pw", "password-of-"+pool)
		team.CLI(applyArgs(team, teamPool, pool)...)
		teams[pool] = team
	}
	for pool, team := range teams {
		team.CLI("wait", "pool/"+pool, "--timeout", "10m")
	}
	forBothTeams := func(name string, work func(d *harness.Cluster, own, other string)) {
		t.Run(name, func(t *testing.T) {
			for own, other := range others {
				t.Run(own, func(t *testing.T) {
					t.Parallel()
					work(teams[own].ForTest(t), own, other)
				})
			}
		})
	}

	forBothTeams("secret", func(d *harness.Cluster, own, other string) {
		d.ExpectOutput("password-of-"+own, harness.ShellArgs(own+"-1", "cat /etc/pw")...)
		expectDenied(d, harness.ShellArgs(other+"-1", "cat /etc/pw")...)
		expectDenied(d, "secret", "set", other+"-pw", "--from-file", d.WriteFile("value", "another"))
		expectDenied(d, "secret", "delete", other+"-pw", "--yes")
		expectDenied(d, applyArgs(d, strings.Replace(teamPool, "POOL-pw", other+"-pw", 1), own)...)
		expectDenied(d, applyArgs(d, teamPool, other)...)
	})
	forBothTeams("ssh", func(d *harness.Cluster, own, other string) {
		d.ExpectOutput("root", "ssh", "ops@"+own+"-1", "--", "sudo -n id -un")
		expectDenied(d, "ssh", "ops@"+other+"-1", "--", "true")
	})
	forBothTeams("workflow", func(d *harness.Cluster, own, other string) {
		expectDenied(d, applyArgs(d, teamWorkflow, other)...)
		d.CLI(applyArgs(d, teamWorkflow, own)...)
		d.CLI("workflow", "run", own+"-copy")
	})
	forBothTeams("the other's workflow", func(d *harness.Cluster, _, other string) {
		expectDenied(d, "workflow", "run", other+"-copy")
		expectDenied(d, "workflow", "logs", other+"-copy-1")
	})
	forBothTeams("backup", func(d *harness.Cluster, own, other string) {
		d.CLI("backup", "run", own)
		d.ExpectOutput(own+"-1", "backup", "list", own)
		expectDenied(d, "backup", "run", other)
		expectDenied(d, "backup", "list", other)
		expectDenied(d, "workflow", "run", "backups-"+other+"-save")
	})
	forBothTeams("restore", func(d *harness.Cluster, own, other string) {
		d.CLI(harness.ShellArgs(own+"-1", "echo lost >/srv/d/copy")...)
		d.CLI("backup", "restore", own+"-1", "--yes")
		d.ExpectOutput("password-of-"+own, harness.ShellArgs(own+"-1", "cat /srv/d/copy")...)
		expectDenied(d, "backup", "restore", other+"-1", "--yes")
		expectDenied(d, "workflow", "run", "backups-"+own+"-restore", "-p", "machine="+other+"-1", "-p", "snapshot=latest")
	})
	forBothTeams("drill", func(d *harness.Cluster, own, other string) {
		d.ExpectOutput("the drill has passed", "backup", "drill", own)
		expectDenied(d, "backup", "drill", other)
	})
	forBothTeams("updates", func(d *harness.Cluster, own, other string) {
		d.ExpectOutput("not older", "updates", own, "--package", "bash", "--older-than", "1")
		expectDenied(d, "updates", other)
	})
	forBothTeams("lists", func(d *harness.Cluster, own, other string) {
		for _, command := range []string{"reach " + own, "inventory", "get secrets", "workflow list", "workflow runs", "status", "events"} {
			if out := d.CLI(strings.Fields(command)...); !strings.Contains(out, own) || strings.Contains(out, other) {
				d.T.Errorf("provisionr %s must name %s and not %s:\n%s", command, own, other, out)
			}
		}
		expectDenied(d, "reach", other)
	})
	forBothTeams("ceiling", func(d *harness.Cluster, own, other string) {
		// The team's grant allows at most two machines.
		expectDenied(d, "scale", own, "3")
		expectDenied(d, applyArgs(d, strings.Replace(teamPool, "size: 1", "size: 3", 1), own)...)
		expectDenied(d, "scale", other, "2", "--yes")
		d.CLI("scale", own, "2")
	})
}
