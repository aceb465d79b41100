//go:build machine && long

package servers

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestRPM takes the RPM packages through their life, with their scripts, under Debian's rpm.
func TestRPM(t *testing.T) {
	const (
		server, cli, agent = "provisionr-[0-9]*.rpm", "provisionr-cli-*.rpm", "provisionr-agent-*.rpm"
		helper             = "e2e/servers/testdata/rpm.sh"
		// rpm only warns when some of the scripts fail.
		rpm       = helper + " strictly "
		pid       = "systemctl show --value -p MainPID provisionr"
		leftovers = "find /usr -path /usr/local -prune -o -name '*provisionr*' -print"
	)
	s := newSite(t, release(t))
	host, machine := s.host(1), s.host(2)
	for _, b := range []*harness.UnmanagedMachine{host, machine} {
		s.fetch(b, "*."+s.on(b, "uname -m")+".rpm")
		s.put(b, helper)
		s.on(b, helper+" prepare")
	}

	s.on(host, rpm+"--install "+server)
	s.prints(host, pid, "0")
	s.on(host, "rpm --install "+cli+" 2>&1 | grep 'conflicts with'")
	s.on(host, "provisionr server setup --bootstrap --name s1")
	s.prints(host, "stat -c %U /var/lib/provisionr /proc/$("+pid+") | xargs", "provisionr provisionr")
	s.on(host, "rpm --verify provisionr")
	s.prints(host, "ls /usr/share/zsh/*/_provisionr", "/usr/share/zsh/site-functions/_provisionr")

	s.on(machine, rpm+"--install "+agent)
	i := &installation{site: s, host: host, program: "provisionr"}
	i.adopt(machine, machine.Address)
	s.prints(machine, "journalctl -u provisionr-bootstrap | grep -oE 'agent-(download|installed)'", "agent-installed")

	before := s.on(host, pid)
	s.on(host, helper+" upgrade provisionr")
	if s.on(host, pid) == before {
		t.Error("the upgrade did not restart the server")
	}
	s.on(host, "systemctl is-enabled provisionr")
	s.on(machine, helper+" upgrade provisionr-agent")
	i.change()

	s.on(host, rpm+"--erase provisionr")
	s.prints(host, pid, "0")
	s.prints(host, leftovers, "")
	s.on(host, rpm+"--install "+server)
	// The agent that runs is a copy.
	s.on(machine, rpm+"--erase provisionr-agent && systemctl restart provisionr-agent")
	i.change()

	s.on(machine, rpm+"--install "+cli+" && "+helper+" upgrade provisionr-cli")
	i.operateFrom(machine)
	i.change()
	s.on(machine, rpm+"--erase provisionr-cli")
	s.prints(machine, leftovers, "")
}
