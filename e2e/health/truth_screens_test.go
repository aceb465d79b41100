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

// statusViews is a machine's status as each user interface reports it: the commands `verify`, `get` and `wait`, the metrics, the web
// console, and whether the pool's DNS name lists the machine's address. TestTruth compares it with one of the expected values below.
type statusViews struct{ verify, get, wait, metrics, console, dns string }

var viewNames = []string{"verify", "get", "wait", "the metrics", "the console", "the pool's DNS name"}

func (s statusViews) list() []string {
	return []string{s.verify, s.get, s.wait, s.metrics, s.console, s.dns}
}

var (
	healthy = statusViews{
		verify: "exit 0, proven", get: "ready, pool ready", wait: "exit 0",
		metrics: "ready, proven", console: "ready, proven", dns: "listed",
	}
	// broken is the status of a machine that cannot serve its clients, and is therefore removed from DNS.
	broken = statusViews{
		verify: "exit 1, failed", get: "degraded, pool degraded", wait: "exit 1",
		metrics: "degraded, failed", console: "degraded, failed", dns: "not listed",
	}
	// mismatched is the status of a machine that differs from its manifest while its services and health checks work. It stays in DNS.
	mismatched = statusViews{
		verify: "exit 1, failed", get: "degraded, pool degraded", wait: "exit 1",
		metrics: "degraded, failed", console: "degraded, failed", dns: "listed",
	}
	// An unresponsive agent alone (silent) does not remove the machine from DNS, but it does if the service is down as well (dead).
	silent = statusViews{
		verify: "exit 1, missing", get: "unreachable, pool degraded", wait: "exit 1",
		metrics: "unreachable, missing", console: "unreachable, missing", dns: "listed",
	}
	dead = statusViews{
		verify: "exit 1, missing", get: "unreachable, pool degraded", wait: "exit 1",
		metrics: "unreachable, missing", console: "unreachable, missing", dns: "not listed",
	}
	// A failed timer job and a nearly full disk cause a warning, and leave the machine ready.
	jobFailed = statusViews{
		verify: "exit 1, failed", get: "ready, pool ready, job", wait: "exit 0",
		metrics: "ready, failed, job", console: "ready, failed, warn", dns: "listed",
	}
	nearlyFull = statusViews{
		verify: "exit 0, proven", get: "ready, pool ready, disk", wait: "exit 0",
		metrics: "ready, proven, disk", console: "ready, proven, warn", dns: "listed",
	}
)

// readViews reads the machine's status from every interface. `verify` makes the agents repeat their proofs, so it runs only if
// runVerify is true; otherwise its field gets the expected value.
func (l *truthPool) readViews(r truthCase, runVerify bool) statusViews {
	proofs := strings.Fields(r.proofs)
	got := statusViews{verify: r.want.verify}
	if runVerify {
		got.verify = l.readVerify(proofs)
	}
	got.get = l.readGet()
	got.metrics = l.readMetrics(proofs)
	got.console = l.readConsole(proofs)
	got.dns = l.readDNS()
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

func (l *truthPool) readVerify(proofs []string) string {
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
func (l *truthPool) readGet() string {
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
	return joinNonEmpty(slices.Compact(words)...)
}

// readWait returns the exit code of `wait --for ready`. The timeout allows for a slow host only if get shows that the pool is ready,
// because otherwise the command always runs until the timeout.
func (l *truthPool) readWait(get string) string {
	timeout := "700ms"
	if strings.Contains(get, "pool ready") {
		timeout = "10s"
	}
	code, _ := l.CLIExitCode("wait", "pool/"+l.pool, "--for", "ready", "--timeout", timeout)
	return fmt.Sprint("exit ", code)
}

func (l *truthPool) readMetrics(proofs []string) string {
	text := l.browser.Get("/metrics/machines/" + l.subject.Spec.Slot)
	meanings := map[string]string{"0": "proven", "1": "failed"}
	if submatch(text, `\nprovisionr_machine_proofs_missing ([1-9])`) != "" {
		meanings[""] = "missing"
	}
	states := statesOf(proofs, func(proof string) string {
		return meanings[submatch(text, `machine_proof_failed\{assumption="`+proof+`"\} (\d)`)]
	})
	warning := submatch(l.browser.Get("/metrics"), `pool_warnings\{kind="(\w+)",pool="`+l.pool+`"\} [1-9]`)
	return joinNonEmpty(submatch(text, `machine_phase\{phase="(\w+)"\} 1`), states, warning)
}

func (l *truthPool) readConsole(proofs []string) string {
	id := l.subject.Metadata.Name
	page, matrix := l.browser.Get("/machines/"+id), l.browser.Get("/pools/"+l.pool+"/proofs")
	states := statesOf(proofs, func(proof string) string { return submatch(matrix, id+`/proofs#proof-`+proof+`" title="[^:]*: (\w+)`) })
	return joinNonEmpty(submatch(page, `class="badge \w+">(\w+)<`), states, submatch(page, `class="banner (warn)">\s*<div class="failure"`))
}

func (l *truthPool) readDNS() string {
	s := l.Settings()
	addresses := harness.RunOnHost(l.T, "dig", "+short", "-p", s["DNS_PORT"], "@"+s["DNS_ADDRESS"], l.pool+"."+s["DOMAIN"])
	if slices.Contains(strings.Fields(addresses), l.subject.Status.Address) {
		return "listed"
	}
	return "not listed"
}

// joinNonEmpty joins the words that are not empty.
func joinNonEmpty(words ...string) string {
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), ", ")
}

// submatch returns the first group of the first match, or "".
func submatch(text, pattern string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}
