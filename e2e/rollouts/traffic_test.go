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

// TestTraffic: behind a real HAProxy that never tries twice, a pool's turns fail no request.
func TestTraffic(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.open()
	s.unnoticed("rolling restart", s.restart)
	s.unnoticed("replacement", s.replace)
	s.unnoticed("scale-in", s.scaleIn)
	s.wantTargets()
}

// shop is the pool web of support/haproxyplugin, with its cluster and its HAProxy.
type shop struct {
	*harness.Cluster
	url string
	// config is HAProxy's, and objects is the manifest.
	config, objects string
}

// newShop starts the cluster.
func newShop(t *testing.T) *shop {
	address, front := harness.AddHostAddress(t), fmt.Sprint("127.0.0.1:", porttest.Reserve(t))
	d := harness.StartCluster(t, "--no-local", "--network-host", "lab="+address, "--plugin", "haproxy="+plugintest.Build(t, "../support/haproxyplugin"))
	d.DrainQuickly()
	own := func(name string) string {
		text, err := os.ReadFile("../support/haproxyplugin/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer("/tmp/lab", d.Dir, "10.215.0.0/24", d.Subnet.CIDR(), "127.0.0.1:8404", front).Replace(string(text))
	}
	return &shop{Cluster: d, url: "http://" + front, config: own("haproxy.cfg"), objects: own("lab.yaml")}
}

// open starts HAProxy and the machines.
func (s *shop) open() {
	if err := os.WriteFile(filepath.Join(s.Dir, "haproxy.cfg"), []byte(s.config), 0o600); err != nil {
		s.T.Fatal(err)
	}
	haproxy := exec.CommandContext(s.T.Context(), "haproxy", "-f", "haproxy.cfg")
	haproxy.Dir, haproxy.Stderr = s.Dir, s.T.Output()
	if err := haproxy.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = haproxy.Wait() }) // It is killed.
	s.Eventually("HAProxy answers", time.Minute, func() error {
		_, err := s.targets("status")
		return err
	})
	s.CLI("apply", "-f", s.WriteManifest(s.objects), "--yes", "--timeout", "8m")
}

func (s *shop) restart() {
	s.renews(3, func() {
		s.CLI("apply", "-f", s.WriteManifest(strings.Replace(s.objects, "Edition 1", "Edition 2", 1)), "--yes", "--timeout", "4m")
	})
}

func (s *shop) replace() { s.renews(1, func() { s.CLI("machine", "replace", "web-2", "--yes") }) }

func (s *shop) scaleIn() {
	s.CLI("scale", "web", "2", "--yes")
	s.WaitReady("web", 2)
}

// renews makes a change, and waits until all three machines answer again, n of them with a new process.
func (s *shop) renews(n int, change func()) {
	s.T.Helper()
	before := s.awaitProcesses(3, nil)
	change()
	s.awaitProcesses(n, before)
	s.WaitReady("web", 3)
}

// awaitProcesses returns the answers of three machines, once n of them are not among the known ones. Each process has its own answer.
func (s *shop) awaitProcesses(n int, known map[string]bool) map[string]bool {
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

// unnoticed makes a change that must fail no request, and take no more than one machine out at a time.
func (s *shop) unnoticed(name string, change func()) {
	s.T.Helper()
	if seen := s.underLoad(name, change); len(seen.failures) > 0 || seen.fewest < 2 {
		s.T.Errorf("%s: at worst %d machines served, and these requests failed:\n%s", name, seen.fewest, strings.Join(seen.failures, "\n"))
	}
}

// traffic is what clients saw of a change.
type traffic struct {
	sent, slow int
	failures   []string
	// fewest is the lowest number of machines that HAProxy sent requests to.
	fewest int
}

// underLoad makes a change under 20 requests a second, of which one in seven is slow, and prints the counts.
func (s *shop) underLoad(name string, change func()) (seen traffic) {
	seen.fewest = 3
	var mu sync.Mutex // guards seen.failures
	request := func(path string) {
		if _, err := s.get(path); err != nil {
			mu.Lock()
			defer mu.Unlock()
			seen.failures = append(seen.failures, fmt.Sprintf("%s %s: %v", time.Now().Format(time.StampMilli), path, err))
		}
	}
	var clients sync.WaitGroup
	start, busy, done := time.Now(), make(chan struct{}), make(chan struct{})
	clients.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ; {
			select {
			case <-done:
				return
			case <-tick:
			}
			path := "/"
			if seen.sent++; seen.sent%7 == 0 { // A prime, so that the round robin gives slow ones to all.
				path = "/slow"
				seen.slow++
				seen.fewest = min(seen.fewest, s.serving())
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

// get makes one attempt: Go repeats requests only on connections that it has kept.
func (s *shop) get(path string) (string, error) {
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

// targets returns a column of HAProxy's statistics page, by machine id or the name of another server.
func (s *shop) targets(column string) (map[string]string, error) {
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
func (s *shop) serving() (n int) {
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

// wantTargets checks that HAProxy has the pool's machines and the others, all healthy, and nothing else.
func (s *shop) wantTargets(others ...string) {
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
