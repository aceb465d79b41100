//go:build machine

package clients

//test:run long

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

var (
	// guidePools are the names of the pools in the manual's guides.
	guidePools = []string{"web", "web-staging", "app", "db", "ci", "lb", "zk", "master", "portal"}
	// guidePoolPattern matches the names of those pools, also at the start of the names of their machines, secrets and files.
	guidePoolPattern = regexp.MustCompile(`\b(` + strings.Join(guidePools, "|") + `)\b`)
)

// TestTeamsFollowTheGuides has two teams go through every guide for pools side by side, on simulated machines.
// The steps and their conventions are in testdata/teams.txtar.
func TestTeamsFollowTheGuides(t *testing.T) {
	admin := harness.StartCluster(t, "--no-local")
	admin.DrainQuickly()
	files := txtar.Parse(harness.ReadFile(t, "testdata/teams.txtar")).Files
	cluster, grant, setup, guides := files[0], files[1], files[2], files[3:]
	admin.CLI("apply", "--yes", "-f", admin.WriteManifest(string(cluster.Data)))
	admin.RunScript(t, string(setup.Data))
	for _, name := range []string{"red", "blue"} {
		user := fmt.Sprintf("apiVersion: provisionr/v1\nkind: User\nmetadata: {name: %s}\nspec:\n  grants:\n", name)
		for _, pool := range guidePools {
			user += doctest.Fill(t, string(grant.Data), "POOL", name+pool, "$API", admin.APIAddress(1))
		}
		admin.CLI("apply", "--yes", "-f", admin.WriteManifest(user))
		team := asUser(admin, name)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, guide := range guides {
				t.Run(guide.Name, func(t *testing.T) { followAsTeam(t, team, name, guide) })
			}
		})
	}
}

// followAsTeam runs the steps of one guide with a team's credentials, and then deletes the team's pools. A step that begins with
// "refused: " must fail for lack of permission.
func followAsTeam(t *testing.T, team *harness.Cluster, name string, guide txtar.File) {
	dir := t.TempDir()
	save := func(file, text string) {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// Prefix the pools' names with the team's name, so that "web" becomes "redweb", and fill in the placeholders.
	adaptToTeam := func(text string) string {
		text = guidePoolPattern.ReplaceAllString(text, name+"$1")
		return strings.NewReplacer("init "+name+"web", "init web --name "+name+"web", "--context production", "--context "+name,
			"$API", team.APIAddress(1), "$REPO", harness.RepoRoot).Replace(text)
	}
	const newPool = "apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: %s}\nspec:\n  size: 1\n  os: {distribution: debian, release: '12'}\n"
	for _, pool := range guidePools {
		save("new-"+name+pool+".yaml", fmt.Sprintf(newPool, name+pool))
	}
	// Save the guide's YAML blocks as 1.yaml, 2.yaml and so on. Fragments are indented so that a step can append them to a pool's spec.
	for i, block := range doctest.Blocks(t, "how-to/pools/"+guide.Name, "yaml") {
		block, indented := strings.CutPrefix(block, "spec:\n")
		if !indented && !strings.Contains(block, "apiVersion:") {
			block = regexp.MustCompile(`(?m)^.`).ReplaceAllString(block, "  $0")
		}
		save(fmt.Sprint(i+1, ".yaml"), adaptToTeam(block))
	}
	defer team.RunLine(t, dir, "provisionr get pools -o name | xargs -r -n 1 provisionr delete --yes --wait\n")
	for line := range strings.Lines(adaptToTeam(string(guide.Data))) {
		if command, ok := strings.CutPrefix(line, "refused: "); ok {
			reason := "needs the role"
			if strings.Contains(command, "secret set") {
				reason = "no grant"
			}
			line = fmt.Sprintf("%s # exits with 1 and prints %q\n", strings.TrimSpace(command), reason)
		}
		team.RunLine(t, dir, line)
	}
}
