//go:build machine

package rollouts

//test:run long

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestTrafficFailsWithoutTheField is the control experiment for TestTraffic: without the pool's field loadBalancers, the same changes
// must cause failed requests. HAProxy is configured statically with every address, including the replacement's, and with the same
// health check as the plugin uses.
func TestTrafficFailsWithoutTheField(t *testing.T) {
	t.Parallel()
	s := newBalancedPool(t)
	s.manifest = regexp.MustCompile(`  loadBalancers: .*\n`).ReplaceAllString(s.manifest, "")
	for host := 2; host <= 5; host++ {
		s.haproxyConfig += fmt.Sprintf("  server static-%d %s:8080 check inter 500ms rise 4 fall 2\n", host, s.Subnet.Address(host))
	}
	s.start()
	s.awaitProcesses(3, nil)
	if seen := s.underLoad("no change", func() { s.CLI("verify", "web") }); len(seen.failures) > 0 {
		t.Fatalf("requests fail without any change: %q", seen.failures)
	}
	expectFailedRequests := func(name string, change func()) {
		if len(s.underLoad(name, change).failures) == 0 {
			t.Errorf("%s: no request failed, so TestTraffic proves nothing", name)
		}
	}
	expectFailedRequests("rolling restart", s.restart)
	expectFailedRequests("replacement", s.replace)
	expectFailedRequests("scale-in", s.scaleIn)
}

// TestTrafficLong checks that no request through HAProxy fails during a reboot, a workflow, a crash of Provisionr's server or a
// replacement with a surge. A backend that Provisionr did not add must be left alone.
func TestTrafficLong(t *testing.T) {
	t.Parallel()
	foreign := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(foreign.Close)
	s := newBalancedPool(t)
	s.haproxyConfig += fmt.Sprintf("  server foreign %s check\n", foreign.Listener.Addr())
	s.start()

	s.expectNoFailedRequests("reboot", func() {
		s.expectNewProcesses(1, func() { s.CLI("machine", "reboot", "web-1") })
	})
	s.CLI("apply", "-f", "../../examples/workflows/rolling-restart.yaml", "--yes")
	s.expectNoFailedRequests("workflow", func() {
		s.expectNewProcesses(3, func() { s.CLI("workflow", "run", "rolling-restart", "-p", "pool=web", "-p", "service=web") })
	})
	finish := s.beginUploads()
	s.expectNoFailedRequests("crash during a drain", func() {
		s.expectNewProcesses(1, func() {
			s.crashDuringDrain()
			finish()
		})
	})
	s.CLI("apply", "-f", s.WriteManifest(s.manifest+"  safety: {maxSurge: 1}\n"), "--yes", "--timeout", "4m")
	if seen := s.underLoad("replacement with a surge", s.replace); len(seen.failures) > 0 || seen.minServing < 3 {
		t.Errorf("with a surge, at worst %d machines served, and these requests failed: %q", seen.minServing, seen.failures)
	}
	s.expectTargets("foreign")

	s.CLI("delete", "pool", "web", "--yes", "--wait")
	s.expectTargets("foreign")
	if downs, err := s.targets("chkdown"); downs["foreign"] != "0" {
		t.Errorf("the foreign target went down %s times (%v)", downs["foreign"], err)
	}
}

// beginUploads opens one request to each of HAProxy's four backends, and keeps them open until finish is called. It relies on round
// robin, so no other requests may be sent while it runs.
func (s *balancedPool) beginUploads() (finish func()) {
	var uploads []net.Conn
	for range 4 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		if err != nil {
			s.T.Fatal(err)
		}
		s.T.Cleanup(func() { conn.Close() })
		fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 1\r\n\r\n")
		uploads = append(uploads, conn)
	}
	for _, m := range s.Machines("web") {
		s.awaitTarget(m, "scur", "1")
	}
	return func() {
		for _, conn := range uploads {
			fmt.Fprint(conn, ".")
			if status, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(status, " 200 ") {
				s.T.Errorf("an upload ended with %q (%v)", status, err)
			}
		}
	}
}

// crashDuringDrain kills the server while a replacement is waiting for an upload to end. The restarted server must keep waiting, and
// report the drain as the reason.
func (s *balancedPool) crashDuringDrain() {
	old := s.MachinesBySlot("web")["web-2"]
	s.CLI("machine", "replace", "web-2", "--yes")
	s.awaitTarget(old, "status", "MAINT")
	s.Kill()
	s.Start()
	s.Eventually("the other agents are back", 2*time.Minute, func() error {
		_, err := s.TryCLI("exec", "web-1", "web-3", "--", "true")
		return err
	})
	time.Sleep(15 * time.Second) // Nothing must happen, so there is no event to wait for.
	for _, output := range []string{s.CLI("why", "web-2"), s.CLI("rollout", "status", "web")} {
		if !strings.Contains(output, "it drains from load balancer web") {
			s.T.Errorf("the drain is not named:\n%s", output)
		}
	}
	s.awaitTarget(old, "status", "MAINT")
}

func (s *balancedPool) awaitTarget(m harness.Machine, column, want string) {
	s.T.Helper()
	s.Eventually(fmt.Sprintf("%s of %s is %s", column, m.Spec.Slot, want), time.Minute, func() error {
		if got, err := s.targets(column); got[m.Metadata.Name] != want {
			return fmt.Errorf("HAProxy has %v (%v)", got, err)
		}
		return nil
	})
}
