package host

import (
	"os/exec"
	"strings"
	"testing"
)

// notForRundeck has a user and a workflow that `rundeck setup` must refuse. Rundeck's user needs the role operator, which reader lacks
// and which is not enough to run guarded.
const notForRundeck = `
{apiVersion: provisionr/v1, kind: User, metadata: {name: reader}, spec: {role: viewer}}
---
{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: guarded}, spec: {role: admin, steps: [{name: a, tell: a}]}}
`

// Safeguard: Rundeck's setup overwrites no foreign directory, changes no existing user and never grants the role admin.
func TestRundeckSetup(t *testing.T) {
	s := newSite(t)
	s.addServer("s1")
	s.runWithStdin(notForRundeck, "apply", "--yes", "-f", "-")
	s.runWithStdin("", "workflow", "install", "rolling-restart")
	setup := s.manualCommand("how-to/tools/rundeck.md: rundeck setup")

	// Each of these extra arguments makes the manual's command fail. A bare word names a workflow.
	for args, want := range map[string]string{
		"missing":              `cannot find workflow`,
		"guarded":              `requires the role admin`,
		"--user reader":        `is not an operator`,
		"--ttl 9000h":          `up to 8760h`,
		"--install-dir '/a b'": `cannot run commands from`, // Rundeck cannot quote a space.
		"--out .":              `is not an earlier setup`,  // The directory has other files.
	} {
		out, err := s.shell(setup + " " + args).CombinedOutput()
		if _, failed := err.(*exec.ExitError); !failed || !strings.Contains(string(out), want) {
			t.Errorf("with %s: error %v, want %q in:\n%s", args, err, want, out)
		}
	}
	// The failed attempts created neither the directory nor the user.
	s.expect(`^$`, "test ! -e rundeck && ! provisionr get users | grep rundeck")

	// The first setup creates the user and private files. Repeating it renews only the certificate.
	s.expect(`(?s)created user rundeck with the role operator.*expires on .*rd jobs load`, setup)
	s.expect(`^rundeck 700\nrundeck/cli 700\n$`, `find rundeck ! -perm 600 -printf '%p %m\n'`)
	s.expect(`^wrote`, "cp -R rundeck before && "+setup)
	s.expect(`^Files before/rundeck.pem and rundeck/rundeck.pem differ\n$`, "! diff -rq before rundeck")
	// The generated credentials work. The list of nodes is empty, because the cluster has no machines.
	s.expect(`rundeck .*operator`, "PROVISIONR_CONFIG=rundeck/config.yaml provisionr whoami")
	s.expect(`^\{\}\n$`, "PROVISIONR_CONFIG=rundeck/config.yaml provisionr rundeck nodes")
	s.expect(`^provisionr: cannot list the nodes: .*cannot find pool`, "! provisionr rundeck nodes --pool missing")
}
