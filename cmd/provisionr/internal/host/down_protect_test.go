//go:build linux

package host

import (
	"bufio"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// startProtected runs a development cluster with the protected pool web in the folder dev, and returns a function that stops it.
func (s *site) startProtected() (stop func()) {
	dev := s.command("dev", "--no-local", "--data", s.data("dev"), "--cache", s.data("cache"), "--agent-dir", s.dir,
		"--port", port(porttest.Reserve(s.T, 1, 2)), "--dns-port", port(porttest.Reserve(s.T)))
	dev.Stderr = s.Output()
	out, err := dev.StdoutPipe()
	if err == nil {
		err = dev.Start()
	}
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = dev.Wait() }) // The end of the test kills it.
	for lines := bufio.NewScanner(out); !strings.Contains(lines.Text(), "cluster dev serves"); {
		if !lines.Scan() {
			s.Fatal("the cluster did not start")
		}
	}
	s.run(poolOnS1, "apply", "--yes", "--no-wait", "-f", "-")
	s.run("", "protect", "web")
	return func() {
		if err := stopServers(s.Context(), s.data("dev")); err != nil {
			s.Fatal(err)
		}
	}
}

// Safeguard: A development cluster with a protected pool is not removed, and keeps running.
func TestDownSparesAProtectedPool(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startProtected()
	s.expect("first run `provisionr unprotect web`", "! provisionr dev down --data dev")
	s.confirm("! .*safety.protect is lifted", "provisionr unprotect web")
	s.expect("removed the cluster", "provisionr dev down --data dev")
}

func TestDownReadsTheProtectionOfAStoppedCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := s.startProtected()
	stop()
	s.expect("safety.protect is set for web", "! provisionr dev down --data dev")
	s.expect("removed the cluster", "provisionr dev down --data dev --delete-protected")
}

func TestDownRemovesAStoppedClusterWithoutProtection(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := s.startProtected()
	s.run("", "unprotect", "web", "--yes")
	stop()
	s.expect("removed the cluster", "provisionr dev down --data", s.data("dev"))
}
