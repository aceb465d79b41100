//go:build machine && long

package rollouts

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

// TestTrafficFailsWithoutTheField is the control of TestTraffic. HAProxy knows every address in advance, also the replacement's, and has
// the plugin's health check.
func TestTrafficFailsWithoutTheField(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.objects = regexp.MustCompile(`  loadBalancers: .*\n`).ReplaceAllString(s.objects, "")
	for host := 2; host <= 5; host++ {
		s.config += fmt.Sprintf("  server static-%d %s:8080 check inter 500ms rise 4 fall 2\n", host, s.Subnet.Address(host))
	}
	s.open()
	s.awaitProcesses(3, nil)
	if seen := s.underLoad("no change", func() { s.CLI("verify", "web") }); len(seen.failures) > 0 {
		t.Fatalf("requests fail without any change: %q", seen.failures)
	}
	noticed := func(name string, change func()) {
		if len(s.underLoad(name, change).failures) == 0 {
			t.Errorf("%s: no request failed, so TestTraffic proves nothing", name)
		}
	}
	noticed("rolling restart", s.restart)
	noticed("replacement", s.replace)
	noticed("scale-in", s.scaleIn)
}

// TestTrafficLong: the other turns fail no request either, nor does the server's crash, and somebody else's target is left alone.
func TestTrafficLong(t *testing.T) {
	t.Parallel()
	foreign := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(foreign.Close)
	s := newShop(t)
	s.config += fmt.Sprintf("  server foreign %s check\n", foreign.Listener.Addr())
	s.open()

	s.unnoticed("reboot", func() {
		s.renews(1, func() { s.CLI("machine", "reboot", "web-1") })
	})
	s.CLI("apply", "-f", "../../examples/workflows/rolling-restart.yaml", "--yes")
	s.unnoticed("workflow", func() {
		s.renews(3, func() { s.CLI("workflow", "run", "rolling-restart", "-p", "pool=web", "-p", "service=web") })
	})
	finish := s.beginUploads()
	s.unnoticed("crash during a drain", func() {
		s.renews(1, func() {
			s.crashDuringDrain()
			finish()
		})
	})
	s.CLI("apply", "-f", s.WriteManifest(s.objects+"  safety: {maxSurge: 1}\n"), "--yes", "--timeout", "4m")
	if seen := s.underLoad("replacement with a surge", s.replace); len(seen.failures) > 0 || seen.fewest < 3 {
		t.Errorf("with a surge, at worst %d machines served, and these requests failed: %q", seen.fewest, seen.failures)
	}
	s.wantTargets("foreign")

	s.CLI("delete", "pool", "web", "--yes", "--wait")
	s.wantTargets("foreign")
	if downs, err := s.targets("chkdown"); downs["foreign"] != "0" {
		t.Errorf("the foreign target went down %s times (%v)", downs["foreign"], err)
	}
}

// beginUploads gives each of the four targets a request that lasts until finish is called. No others may be sent meanwhile.
func (s *shop) beginUploads() (finish func()) {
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

// crashDuringDrain kills the server while a replacement waits for an upload. The next one must wait too, and say so.
func (s *shop) crashDuringDrain() {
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
	for _, said := range []string{s.CLI("why", "web-2"), s.CLI("rollout", "status", "web")} {
		if !strings.Contains(said, "it drains from load balancer web") {
			s.T.Errorf("the drain is not named:\n%s", said)
		}
	}
	s.awaitTarget(old, "status", "MAINT")
}

func (s *shop) awaitTarget(m harness.Machine, column, want string) {
	s.T.Helper()
	s.Eventually(fmt.Sprintf("%s of %s is %s", column, m.Spec.Slot, want), time.Minute, func() error {
		if got, err := s.targets(column); got[m.Metadata.Name] != want {
			return fmt.Errorf("HAProxy has %v (%v)", got, err)
		}
		return nil
	})
}
