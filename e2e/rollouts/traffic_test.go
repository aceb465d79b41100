//go:build machine

package rollouts

import (
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/plugintest"
	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// TestTraffic checks that a rolling restart, a replacement and a scale-in cause no failed request behind a real HAProxy that never
// retries.
func TestTraffic(t *testing.T) {
	t.Parallel()
	s := newBalancedPool(t)
	s.start()
	s.expectNoFailedRequests("rolling restart", s.restart)
	s.expectNoFailedRequests("replacement", s.replace)
	s.expectNoFailedRequests("scale-in", s.scaleIn)
	s.expectTargets()
}

// balancedPool is a cluster with the pool "web" of e2e/support/haproxyplugin, and the HAProxy in front of it.
type balancedPool struct {
	*harness.Cluster
	url                     string
	haproxyConfig, manifest string
}

// newBalancedPool starts the cluster. The caller may edit the configuration and the manifest before it calls start.
func newBalancedPool(t *testing.T) *balancedPool {
	address, front := harness.AddHostAddress(t), fmt.Sprint("127.0.0.1:", porttest.Reserve(t))
	d := harness.StartCluster(t, "--no-local", "--network-host", "lab="+address, "--plugin", "haproxy="+plugintest.Build(t, "../support/haproxyplugin"))
	d.DrainQuickly()
	readAdapted := func(name string) string {
		text, err := os.ReadFile("../support/haproxyplugin/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer("/tmp/lab", d.Dir, "10.215.0.0/24", d.Subnet.CIDR(), "127.0.0.1:8404", front).Replace(string(text))
	}
	return &balancedPool{Cluster: d, url: "http://" + front, haproxyConfig: readAdapted("haproxy.cfg"), manifest: readAdapted("lab.yaml")}
}

// start starts HAProxy and the machines.
func (s *balancedPool) start() {
	if err := os.WriteFile(filepath.Join(s.Dir, "haproxy.cfg"), []byte(s.haproxyConfig), 0o600); err != nil {
		s.T.Fatal(err)
	}
	haproxy := exec.CommandContext(s.T.Context(), "haproxy", "-f", "haproxy.cfg")
	haproxy.Dir, haproxy.Stderr = s.Dir, s.T.Output()
	if err := haproxy.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = haproxy.Wait() }) // The test's context kills it.
	s.Eventually("HAProxy answers", time.Minute, func() error {
		_, err := s.targets("status")
		return err
	})
	s.CLI("apply", "-f", s.WriteManifest(s.manifest), "--yes", "--timeout", "8m")
}

func (s *balancedPool) restart() {
	s.expectNewProcesses(3, func() {
		s.CLI("apply", "-f", s.WriteManifest(strings.Replace(s.manifest, "Edition 1", "Edition 2", 1)), "--yes", "--timeout", "4m")
	})
}

func (s *balancedPool) replace() {
	s.expectNewProcesses(1, func() { s.CLI("machine", "replace", "web-2", "--yes") })
}

func (s *balancedPool) scaleIn() {
	s.CLI("scale", "web", "2", "--yes")
	s.WaitReady("web", 2)
}

// expectNewProcesses makes a change, and waits until all three machines answer again, n of them with a new process.
func (s *balancedPool) expectNewProcesses(n int, change func()) {
	s.T.Helper()
	before := s.awaitProcesses(3, nil)
	change()
	s.awaitProcesses(n, before)
	s.WaitReady("web", 3)
}

// awaitProcesses waits until three processes respond, exactly n of which are not in known, and returns their responses. Each process
// has a unique response.
func (s *balancedPool) awaitProcesses(n int, known map[string]bool) map[string]bool {
	s.T.Helper()
	answers := map[string]bool{}
	s.Eventually(fmt.Sprintf("three processes answer, and %d are new", n), 4*time.Minute, func() error {
		clear(answers)
		for range 8 {
			if answer, err := s.get("/"); err == nil && strings.HasPrefix(answer, "web-") {
				answers[answer] = true
			}
		}
		fresh := slices.DeleteFunc(slices.Collect(maps.Keys(answers)), func(answer string) bool { return known[answer] })
		if len(answers) != 3 || len(fresh) != n {
			return fmt.Errorf("%d answer, and these are new: %q", len(answers), fresh)
		}
		return nil
	})
	return answers
}

// expectNoFailedRequests makes a change under load. No request may fail, and at most one machine may be out of service at a time.
func (s *balancedPool) expectNoFailedRequests(name string, change func()) {
	s.T.Helper()
	if seen := s.underLoad(name, change); len(seen.failures) > 0 || seen.minServing < 2 {
		s.T.Errorf("%s: at worst %d machines served, and these requests failed:\n%s", name, seen.minServing, strings.Join(seen.failures, "\n"))
	}
}

// traffic summarises the requests that were sent during a change.
type traffic struct {
	sent, slow int
	failures   []string
	// minServing is the lowest number of machines that HAProxy sent requests to.
	minServing int
}

// underLoad makes a change under 20 requests a second, of which one in seven is slow, and prints the counts.
func (s *balancedPool) underLoad(name string, change func()) (seen traffic) {
	seen.minServing = 3
	var mu sync.Mutex // guards seen.failures
	request := func(path string) {
		if _, err := s.get(path); err != nil {
			mu.Lock()
			defer mu.Unlock()
			seen.failures = append(seen.failures, fmt.Sprintf("%s %s: %v", time.Now().Format(time.StampMilli), path, err))
		}
	}
	var clients sync.WaitGroup
	start := time.Now()
	busy := make(chan struct{}) // closed once the load is established
	done := make(chan struct{})
	clients.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ; {
			select {
			case <-done:
				return
			case <-tick:
			}
			path := "/"
			if seen.sent++; seen.sent%7 == 0 { // A prime, so that the round robin gives slow requests to every machine.
				path = "/slow"
				seen.slow++
				seen.minServing = min(seen.minServing, s.serving())
			}
			clients.Go(func() { request(path) })
			if seen.sent == 30 {
				close(busy)
			}
		}
	})
	defer func() {
		close(done)
		clients.Wait()
		fmt.Printf("%s: %s: %d of %d requests failed (%d were slow) in %.0f s\n",
			s.T.Name(), name, len(seen.failures), seen.sent, seen.slow, time.Since(start).Seconds())
	}()
	<-busy
	change()
	return
}

// get sends one request through HAProxy. Keep-alives are disabled because Go's client retries requests on reused connections.
func (s *balancedPool) get(path string) (string, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 30 * time.Second}
	response, err := client.Get(s.url + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("status %s", response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// targets returns a column of HAProxy's statistics page, keyed by backend server. The pool's machines appear under their IDs.
func (s *balancedPool) targets(column string) (map[string]string, error) {
	page, err := s.get("/stats;csv")
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(strings.NewReader(page)).ReadAll()
	values := map[string]string{}
	for _, row := range rows {
		if name := row[1]; name != "svname" && name != "FRONTEND" && name != "BACKEND" {
			values[strings.TrimSuffix(name, ":8080")] = row[slices.Index(rows[0], column)]
		}
	}
	return values, err
}

// serving counts the machines that HAProxy sends requests to.
func (s *balancedPool) serving() (n int) {
	targets, err := s.targets("status")
	if err != nil {
		s.T.Error(err)
	}
	for name, status := range targets {
		if strings.HasPrefix(name, "m-") && strings.HasPrefix(status, "UP") {
			n++
		}
	}
	return n
}

// expectTargets checks that HAProxy's backends are exactly the pool's machines and the named others, and that all are up.
func (s *balancedPool) expectTargets(others ...string) {
	s.T.Helper()
	want := map[string]string{}
	for _, m := range s.Machines("web") {
		want[m.Metadata.Name] = "UP"
	}
	for _, name := range others {
		want[name] = "UP"
	}
	if got, err := s.targets("status"); err != nil || !maps.Equal(got, want) {
		s.T.Errorf("HAProxy has %v (%v), want %v", got, err, want)
	}
}
