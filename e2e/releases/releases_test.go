//go:build long

package releases

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/releasetest"
	"github.com/provisionr/provisionr/internal/version"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var (
	bin      = must(filepath.Abs("../../bin"))
	testdata = must(filepath.Abs("testdata"))
)

// pairing selects a release's source, by version, and the directories of the CLI and the server that its tests run against.
type pairing struct{ version, cli, server string }

// TestReleases runs each earlier release's suites against the current server, with both the current and the release's CLI. The failures
// must be exactly those listed in testdata/differences.txt.
func TestReleases(t *testing.T) {
	accepted := acceptedDifferences(t)
	for _, r := range version.Earlier {
		old := releasetest.Dir(t, bin, r)
		own := pairing{r.Version, old, old}
		for cli, p := range map[string]pairing{"new-cli": {r.Version, bin, bin}, "old-cli": {r.Version, old, bin}} {
			check := func(suite string, differences func(*testing.T) []string) {
				name := r.Version + "/" + suite + "/" + cli
				listed := accepted[name]
				delete(accepted, name)
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					compare(t, name, differences(t), listed)
				})
			}
			if p.cli == bin {
				check("cli", p.tests("cmd/provisionr/internal/cli", "^TestScripts$"))
			}
			if r.Version != "0.1.0" {
				check("host", p.tests("cmd/provisionr/internal/host", "."))
			}
			check("e2e", p.tests("e2e", "^Test(Manual|APIManual|BadInput)$"))
			for _, suite := range []string{"examples", "script", "terminal"} {
				check(suite, func(t *testing.T) []string {
					failed := p.runSession(t, suite)
					if len(failed) == 0 {
						return nil
					}
					// Ignore commands that also fail with the release's own programs.
					return subtract(failed, own.runSession(t, suite))
				})
			}
		}
	}
	for name := range accepted {
		t.Errorf("differences.txt names %s, which does not exist", name)
	}
}

// TestUpgradeCheck runs the session "check" with the current CLI against a server of each earlier release.
func TestUpgradeCheck(t *testing.T) {
	for _, r := range version.Earlier {
		t.Run(r.Version, func(t *testing.T) {
			for _, command := range (pairing{r.Version, bin, releasetest.Dir(t, bin, r)}).runSession(t, "check") {
				t.Errorf("failed: %s", command)
			}
		})
	}
}

// TestUpgradeCheckFindsCorrectedResults stores testdata/corrected.yaml on servers of earlier releases. The current CLI must report
// exactly the differences that lie ahead of each.
func TestUpgradeCheckFindsCorrectedResults(t *testing.T) {
	after040 := []string{
		"pool/app stopped-replaced", "pool/kept stopped-replaced", "pool/kept needs-filesystems",
		"workflow/release workflow-waits", "run/release-1 run-starter", "run/release-1 run-approver",
	}
	after030 := append([]string{"pool/app timer-overrun", "pool/kept kept-disk-changes", "workflow/nightly no-pool"}, after040...)
	for release, want := range map[string][]string{"0.3.0": after030, "0.4.0": after040} {
		t.Run(release, func(t *testing.T) {
			p := pairing{release, bin, releasetest.Dir(t, bin, version.Release{Version: release})}
			out, err := p.run(t, ".", testdata+"/session", "corrected")
			if failed := matches(failedCommand, out); err != nil || len(failed) > 0 {
				t.Fatalf("want the session to succeed, got the error %v and the failed commands %q", err, failed)
			}
			var got []string
			for _, m := range regexp.MustCompile(`(?m)^(\w+/\S+): .* \[(\S+)\]$`).FindAllStringSubmatch(out, -1) {
				got = append(got, m[1]+" "+m[2])
			}
			if missing, extra := subtract(want, got), subtract(got, want); len(missing)+len(extra) > 0 {
				t.Errorf("the check missed %q, and should not have reported %q", missing, extra)
			}
		})
	}
}

func subtract(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

func compare(t *testing.T, name string, found, listed []string) {
	for _, d := range subtract(found, listed) {
		t.Errorf("fix this, or give its reason in differences.txt: %s %s", name, d)
	}
	for _, d := range subtract(listed, found) {
		t.Errorf("this no longer occurs, so remove it from differences.txt: %s %s", name, d)
	}
}

var reason = regexp.MustCompile(`^(Corrected|Reworded|Harness): \S`)

// acceptedDifferences returns the entries of differences.txt by the name of their test.
func acceptedDifferences(t *testing.T) map[string][]string {
	accepted := map[string][]string{}
	paragraphs := strings.Split(string(must(os.ReadFile("testdata/differences.txt"))), "\n\n")
	for _, paragraph := range paragraphs[1:] {
		if !reason.MatchString(paragraph) {
			t.Errorf("differences.txt gives no reason for:\n%s", paragraph)
		}
		for _, entry := range strings.Split(paragraph, "\n\t")[1:] {
			name, difference, _ := strings.Cut(strings.TrimSpace(entry), " ")
			accepted[name] = append(accepted[name], difference)
		}
	}
	return accepted
}

// run runs a command in a folder of the release's source. It has loopback only, and none of its processes outlives it.
func (p pairing) run(t *testing.T, folder string, command ...string) (string, error) {
	args := []string{"--net", "--pid", "--mount-proc", "--kill-child", testdata + "/enter", p.version, p.cli, p.server, t.TempDir(), folder}
	out, err := exec.CommandContext(t.Context(), "unshare", append(args, command...)...).CombinedOutput()
	t.Logf("with the server of %s:\n%s", p.server, out)
	return string(out), err
}

var (
	failedTest    = regexp.MustCompile(`--- FAIL: (\S+)`)
	failedLine    = regexp.MustCompile(`FAIL: testdata/script/(\w+\.txtar:\d+)`)
	failedCommand = regexp.MustCompile(`(?m)^FAILED (.*)`)
	verdict       = regexp.MustCompile(`(?m)^(PASS|FAIL)$`)
)

func matches(pattern *regexp.Regexp, text string) (all []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// tests returns a function that runs the matching tests of one of the release's packages and returns the failures: test names, or
// FILE:LINE for a testscript.
func (p pairing) tests(folder, pattern string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		program := fmt.Sprintf("%s/released-tests/%s/%s.test", bin, p.version, filepath.Base(folder))
		out, err := p.run(t, folder, program, "-test.short", "-test.timeout=30m", "-test.run="+pattern)
		if !verdict.MatchString(out) || strings.Contains(out, "no tests to run") {
			t.Fatalf("the tests did not run to their end: %v", err)
		}
		failed := matches(failedLine, out)
		for _, test := range matches(failedTest, out) {
			hasLines := strings.Contains(out, "FAIL: testdata/script/"+filepath.Base(test)+".txtar:")
			hasSubtests := strings.Contains(out, "--- FAIL: "+test+"/")
			if !hasLines && !hasSubtests {
				failed = append(failed, test)
			}
		}
		return failed
	}
}

// runSession runs a suite of testdata/session, and returns the commands that fail.
func (p pairing) runSession(t *testing.T, suite string) []string {
	out, err := p.run(t, ".", testdata+"/session", suite)
	if err != nil {
		t.Fatalf("the session did not run to its end: %v", err)
	}
	return matches(failedCommand, out)
}
