//go:build linux

package host

import (
	"bufio"
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// startProtected runs a development cluster with the protected pool web in the folder dev, and returns a function that stops it.
func (s *site) startProtected() (stop func()) {
	dev := s.command("dev", "--no-local", "--data", s.path("dev"), "--cache", s.path("cache"), "--agent-dir", s.dir,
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
	s.runWithStdin(poolOnS1, "apply", "--yes", "--no-wait", "-f", "-")
	s.runWithStdin("", "protect", "web")
	return func() {
		if err := stopServers(s.Context(), s.path("dev")); err != nil {
			s.Fatal(err)
		}
	}
}

// Safeguard: A development cluster with a protected pool is not removed, and keeps running.
func TestDownSparesAProtectedPool(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startProtected()
	// expect matches a pattern against the output of a shell command. The leading "!" means that the command must fail.
	s.expect("first run `provisionr unprotect web`", "! provisionr dev down --yes --data dev")
	s.confirm("! .*safety.protect is lifted", "provisionr unprotect web")
	s.expect("removed the cluster", "provisionr dev down --yes --data dev")
}

// If no server is running, `dev down` finds the protection in the data on disk. --delete-protected overrides it.
func TestDownReadsTheProtectionOfAStoppedCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := s.startProtected()
	stop()
	s.expect("safety.protect is set for web", "! provisionr dev down --yes --data dev")
	s.expect("removed the cluster", "provisionr dev down --yes --data dev --delete-protected")
}

func TestDownRemovesAStoppedClusterWithoutProtection(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := s.startProtected()
	s.runWithStdin("", "unprotect", "web", "--yes")
	stop()
	s.expect("removed the cluster", "provisionr dev down --yes --data", s.path("dev"))
}

func TestDownSparesAClusterWhoseDataCannotBeRead(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	stop := s.startProtected()
	stop()
	if err := os.Truncate(s.path("dev/s1/identity/member.json"), 1); err != nil {
		t.Fatal(err)
	}
	s.expect("cannot tell whether the cluster .* has protected pools", "! provisionr dev down --yes --data dev")
}

// Safeguard: A development cluster is not removed without a confirmation, even if no pool is protected.
func TestDownAsksFirst(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startProtected()
	s.expect("pass --yes", "! provisionr dev down --data dev --delete-protected")
	s.expect("web", "provisionr get pools")
	s.confirm("removed the cluster", "provisionr dev down --data dev --delete-protected")
}
