package doctest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notRun lists the commands that no test can run, each with the reason.
var notRun = map[string]string{
	"aws iam create-service-linked-role --aws-service-name spot.amazonaws.com": "needs an AWS account",
	"provisionr provider check aws --public-address":                           "needs an AWS account",

	"provisionr server ...": "stands for several commands",
	"make clean-cache":      "deletes the cache that other tests use",
	"make demo":             "TestDemo runs its script",
	"make demo-down":        "TestDemo runs its script",
	"make generate":         "rewrites the checkout; make lint checks its result",
	"make screenshots":      "rewrites the checkout",
	"make bench-launch":     "is a benchmark",
	"make check":            "runs tests",
	"make manual":           "is part of make test-all",
	"make test-all":         "runs tests",
	"make test-long":        "runs tests",
	"make test-release":     "runs tests",
	"make walk":             "runs tests",
}

var (
	reference = regexp.MustCompile(`"([\w/-]+\.md: [^"]+)"`)
	// notACommand matches indented sample output and lists of cloud permissions.
	notACommand = regexp.MustCompile(`^\w+[:.]`)
	// verbOnly matches prose that names a verb and leaves out its arguments.
	verbOnly = regexp.MustCompile(`^provisionr( [a-z][a-z-]*){1,2}$`)
)

// TestEveryCommandHasATest fails when one of the main pages gains a command that no test runs. It also resolves the references of
// tests that CI does not run.
func TestEveryCommandHasATest(t *testing.T) {
	pages := []string{
		"tutorial/first-pool.md", "tutorial/three-servers.md", "explanation/concepts.md", "explanation/repair.md", "explanation/kept-disks.md",
		"how-to/troubleshooting.md", "how-to/pools/adopt.md", "how-to/pools/change.md", "how-to/pools/hold.md", "how-to/pools/scale.md",
		"how-to/servers/back-up.md", "how-to/servers/keys.md", "how-to/servers/members.md", "how-to/servers/providers.md",
		"how-to/servers/recover.md", "how-to/servers/upgrade.md", "reference/providers/README.md", "contributing/extending.md",
		"contributing/manual.md", "contributing/providers.md", "how-to/servers/monitoring.md", "reference/providers/aws.md",
		"reference/providers/gce.md", "reference/providers/openstack.md", "reference/providers/static.md",
		"reference/providers/local.md", "reference/providers/qemu.md", "reference/providers/sim.md",
	}
	source := testSource(t, "e2e/harness/*.go") + testSource(t, "e2e/*/*_test.go") + testSource(t, "cmd/provisionr/internal/host/*_test.go")
	var testedCommands []string
	for _, m := range reference.FindAllStringSubmatch(source, -1) {
		testedCommands = append(testedCommands, Line(t, m[1]))
	}
	for _, page := range pages {
		for _, block := range fencedBlock.FindAllStringSubmatch(Page(t, page), -1) {
			if block[1] != "sh" {
				continue
			}
			if !strings.Contains(source, `"`+page+`"`) {
				t.Errorf("%s has an sh block, but no test passes the page to FollowPage", page)
			}
			testedCommands = append(testedCommands, strings.Split(trailingComment.ReplaceAllString(block[2], ""), "\n")...)
		}
	}
	for _, page := range pages {
		for _, line := range snippets(Page(t, page)) {
			covers := func(tested string) bool {
				if tested == line {
					return true
				}
				return verbOnly.MatchString(line) && strings.HasPrefix(tested, line+" ")
			}
			if !slices.ContainsFunc(testedCommands, covers) && !notACommand.MatchString(line) && notRun[line] == "" {
				t.Errorf("%s: no test runs %q; see docs/contributing/manual.md", page, line)
			}
		}
	}
}

func TestMakeTargetsExist(t *testing.T) {
	makefile := readFile(t, "../../../Makefile")
	for line := range notRun {
		if target, ok := strings.CutPrefix(line, "make "); ok && !strings.Contains(makefile, "\n"+target+":") {
			t.Errorf("the Makefile has no target %s", target)
		}
	}
}

func TestSnippets(t *testing.T) {
	got := snippets("Use `--yes` or `provisionr get\n  pools`:\n\n    tool a  # why\n\n```yaml\n    b: c\n```\n")
	if want := []string{"provisionr get pools", "tool a"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func testSource(t *testing.T, pattern string) (source string) {
	paths, err := filepath.Glob(filepath.Join("../../..", pattern))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		source += readFile(t, path)
	}
	return source
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
