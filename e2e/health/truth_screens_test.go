//go:build machine

package health

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/e2e/harness"
)

// screens is what each place says about a machine and about a row's proofs.
type screens struct{ verify, get, wait, metrics, console, name string }

var screenNames = []string{"verify", "get", "wait", "the metrics", "the console", "the pool's name"}

func (s screens) list() []string {
	return []string{s.verify, s.get, s.wait, s.metrics, s.console, s.name}
}

var (
	fine   = screens{"exit 0, proven", "ready, pool ready", "exit 0", "ready, proven", "ready, proven", "listed"}
	broken = screens{"exit 1, failed", "degraded, pool degraded", "exit 1", "degraded, failed", "degraded, failed", "not listed"}
	// A machine whose services run and whose checks pass keeps its name, whatever else fails.
	mismatched = screens{"exit 1, failed", "degraded, pool degraded", "exit 1", "degraded, failed", "degraded, failed", "listed"}
	// A silent agent alone does not decide about the name.
	silent = screens{"exit 1, missing", "unreachable, pool degraded", "exit 1", "unreachable, missing", "unreachable, missing", "listed"}
	dead   = screens{"exit 1, missing", "unreachable, pool degraded", "exit 1", "unreachable, missing", "unreachable, missing", "not listed"}
	// These two leave the machine in service.
	jobFailed  = screens{"exit 1, failed", "ready, pool ready, job", "exit 0", "ready, failed, job", "ready, failed, warn", "listed"}
	nearlyFull = screens{"exit 0, proven", "ready, pool ready, disk", "exit 0", "ready, proven, disk", "ready, proven, warn", "listed"}
)

// read reads all screens. Unless forced, it leaves out verify, which makes the agents prove again.
func (l *lane) read(r row, forced bool) screens {
	proofs := strings.Fields(r.proofs)
	got := screens{verify: r.want.verify}
	if forced {
		got.verify = l.readVerify(proofs)
	}
	got.get, got.metrics, got.console, got.name = l.readGet(), l.readMetrics(proofs), l.readConsole(proofs), l.readName()
	got.wait = l.readWait(got.get)
	return got
}

// statesOf returns the distinct states of the proofs.
func statesOf(proofs []string, state func(proof string) string) string {
	var states []string
	for _, proof := range proofs {
		states = append(states, cmp.Or(state(proof), "absent"))
	}
	return strings.Join(slices.Compact(states), " and ")
}

// decodeCLI runs the CLI, decodes its JSON and returns its exit code.
func decodeCLI(d *harness.Cluster, into any, args ...string) int {
	out, err := d.TryCLI(append(args, "-o", "json")...)
	if problem := json.Unmarshal([]byte(out), into); problem != nil {
		d.T.Fatalf("provisionr %s: %v, %v\n%s", strings.Join(args, " "), err, problem, out)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

func (l *lane) readVerify(proofs []string) string {
	var list struct {
		Proofs []struct {
			Machine, Assumption, State string
			Missing                    any
		}
	}
	code := decodeCLI(l.Cluster, &list, "verify", l.pool)
	states := map[string]string{}
	for _, p := range list.Proofs {
		switch {
		case p.Machine != l.subject.Metadata.Name:
		case p.Missing != nil:
			states[p.Assumption] = "missing"
		default:
			states[p.Assumption] = p.State
		}
	}
	return fmt.Sprintf("exit %d, %s", code, statesOf(proofs, func(proof string) string { return states[proof] }))
}

// readGet returns the machine's phase, whether its pool is ready, and the kinds of its warnings.
func (l *lane) readGet() string {
	var m, pool struct {
		Status struct {
			Phase, State string
			Warnings     []struct{ Kind string }
		}
	}
	decodeCLI(l.Cluster, &m, "get", "machine", l.subject.Spec.Slot)
	decodeCLI(l.Cluster, &pool, "get", "pool", l.pool)
	words := []string{m.Status.Phase, "pool " + pool.Status.State}
	for _, w := range m.Status.Warnings {
		words = append(words, w.Kind)
	}
	return listOf(slices.Compact(words)...)
}

// readWait gives wait time for a slow host only if the pool is ready, because it otherwise uses all of it.
func (l *lane) readWait(get string) string {
	timeout := "700ms"
	if strings.Contains(get, "pool ready") {
		timeout = "10s"
	}
	code, _ := l.CLIExitCode("wait", "pool/"+l.pool, "--for", "ready", "--timeout", timeout)
	return fmt.Sprint("exit ", code)
}

func (l *lane) readMetrics(proofs []string) string {
	text := l.browser.Get("/metrics/machines/" + l.subject.Spec.Slot)
	meanings := map[string]string{"0": "proven", "1": "failed"}
	if submatch(text, `\nprovisionr_machine_proofs_missing ([1-9])`) != "" {
		meanings[""] = "missing"
	}
	states := statesOf(proofs, func(proof string) string {
		return meanings[submatch(text, `machine_proof_failed\{assumption="`+proof+`"\} (\d)`)]
	})
	warning := submatch(l.browser.Get("/metrics"), `pool_warnings\{kind="(\w+)",pool="`+l.pool+`"\} [1-9]`)
	return listOf(submatch(text, `machine_phase\{phase="(\w+)"\} 1`), states, warning)
}

func (l *lane) readConsole(proofs []string) string {
	id := l.subject.Metadata.Name
	page, matrix := l.browser.Get("/machines/"+id), l.browser.Get("/pools/"+l.pool+"/proofs")
	states := statesOf(proofs, func(proof string) string { return submatch(matrix, id+`/proofs#proof-`+proof+`" title="[^:]*: (\w+)`) })
	return listOf(submatch(page, `class="badge \w+">(\w+)<`), states, submatch(page, `class="banner (warn)">\s*<div class="failure"`))
}

func (l *lane) readName() string {
	s := l.Settings()
	addresses := harness.RunOnHost(l.T, "dig", "+short", "-p", s["DNS_PORT"], "@"+s["DNS_ADDRESS"], l.pool+"."+s["DOMAIN"])
	if slices.Contains(strings.Fields(addresses), l.subject.Status.Address) {
		return "listed"
	}
	return "not listed"
}

// listOf joins the words that are not empty.
func listOf(words ...string) string {
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), ", ")
}

// submatch returns the first group of the first match, or "".
func submatch(text, pattern string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}
