//go:build machine

package servers

//test:run long

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestRPM installs, upgrades and removes the RPM packages, including their scriptlets, using Debian's rpm.
func TestRPM(t *testing.T) {
	const (
		server, cli, agent = "provisionr-[0-9]*.rpm", "provisionr-cli-*.rpm", "provisionr-agent-*.rpm"
		helper             = "e2e/servers/testdata/rpm.sh"
		// The helper treats warnings as errors, because rpm only warns when certain scriptlets fail.
		rpm       = helper + " strictly "
		pid       = "systemctl show --value -p MainPID provisionr"
		leftovers = "find /usr -path /usr/local -prune -o -name '*provisionr*' -print"
	)
	s := newSite(t, releaseDir(t))
	host, machine := s.bootHost(1), s.bootHost(2)
	for _, b := range []*harness.UnmanagedMachine{host, machine} {
		s.fetch(b, "*."+s.runOn(b, "uname -m")+".rpm")
		s.copyTo(b, helper)
		s.runOn(b, helper+" prepare")
	}

	// Install the server. It does not start until it is set up.
	s.runOn(host, rpm+"--install "+server)
	s.expectOn(host, pid, "0")
	s.runOn(host, "rpm --install "+cli+" 2>&1 | grep 'conflicts with'")
	s.runOn(host, "provisionr server setup --bootstrap --name s1")
	s.expectOn(host, "stat -c %U /var/lib/provisionr /proc/$("+pid+") | xargs", "provisionr provisionr")
	s.runOn(host, "rpm --verify provisionr")
	s.expectOn(host, "ls /usr/share/zsh/*/_provisionr", "/usr/share/zsh/site-functions/_provisionr")

	// A machine that has the agent's package does not download the agent.
	s.runOn(machine, rpm+"--install "+agent)
	i := &installation{site: s, host: host, program: "provisionr"}
	i.adopt(machine, machine.Address)
	s.expectOn(machine, "journalctl -u provisionr-bootstrap | grep -oE 'agent-(download|installed)'", "agent-installed")

	// Upgrade both packages.
	before := s.runOn(host, pid)
	s.runOn(host, helper+" upgrade provisionr")
	if s.runOn(host, pid) == before {
		t.Error("the upgrade did not restart the server")
	}
	s.runOn(host, "systemctl is-enabled provisionr")
	s.runOn(machine, helper+" upgrade provisionr-agent")
	i.expectChangeArrives()

	// Removing and reinstalling the server's package keeps the cluster's data.
	s.runOn(host, rpm+"--erase provisionr")
	s.expectOn(host, pid, "0")
	s.expectOn(host, leftovers, "")
	s.runOn(host, rpm+"--install "+server)
	// The agent survives the removal of its package, because it runs from a copy.
	s.runOn(machine, rpm+"--erase provisionr-agent && systemctl restart provisionr-agent")
	i.expectChangeArrives()

	s.runOn(machine, rpm+"--install "+cli+" && "+helper+" upgrade provisionr-cli")
	i.operateFrom(machine)
	i.expectChangeArrives()
	s.runOn(machine, rpm+"--erase provisionr-cli")
	s.expectOn(machine, leftovers, "")
}
