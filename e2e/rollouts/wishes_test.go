//go:build machine

package rollouts

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// edgeCasePool is a pool with ordinary settings that other configuration tools have handled incorrectly.
const edgeCasePool = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: wish}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [{name: awk}, {name: libz-dev}, {name: openbsd-inetd}]
  groups: [{name: deploy}, {name: grace, gid: 1021}]
  users:
    - {name: deploy}
    - {name: grace, uid: 1021}
    - {name: oracle, group: oinstall, groups: [oinstall, dba]}
    - {name: ada.lovelace, admin: true}
  files:
    - {path: /usr/local/bin/setuid, content: "x", mode: "4755", owner: deploy, group: deploy}
    - {path: /etc/sudoers.d/deploy, content: "deploy ALL=(root) NOPASSWD: /usr/bin/id\n", mode: "0440"}
  sysctl: {net.ipv4.ip_local_port_range: "9000 65500"}
  services:
    - {name: openbsd-inetd, state: stopped}
    - {name: systemd-journald}
`

// TestWishes checks the settings of edgeCasePool on a machine. Each case cites the other tool's public bug report.
func TestWishes(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(edgeCasePool), "--yes", "--timeout", "5m")
	for _, c := range []struct{ name, thread, command, want string }{
		{"a virtual package that is provided already", "ansible/ansible-modules-core#1230", "awk 'BEGIN {print 1}'", "1"},
		{"a virtual package that is not", "ansible/ansible#57416", "dpkg-query -Wf '${db:Status-Status}' zlib1g-dev", "installed"},
		{"a sudoers file of one's own", "ansible/ansible#1258", "runuser -u deploy -- sudo -n id -un", "root"},
		{"an account whose group exists", "ansible/ansible#6210", "id -gn deploy", "deploy"},
		{"an account and its group with one number", "ansible/ansible#36718", "echo $(id -u grace):$(id -g grace)", "1021:1021"},
		{"the primary group among the others", "ansible/ansible#29634", "id -Gn oracle", "oinstall dba"},
		{"sudo for a name with a dot", "saltstack-formulas/users-formula#118", "runuser -u ada.lovelace -- sudo -n id -un", "root"},
		{"setuid together with an owner", "chef/chef#2951", "stat -c '%a %U' /usr/local/bin/setuid", "4755 deploy"},
		{"a sysctl of several values", "thias/puppet-sysctl#40", "cat /proc/sys/net/ipv4/ip_local_port_range", "9000\t65500"},
		{"a unit by its alias", "ansible/ansible#75538", "systemctl show -P ActiveState -P UnitFileState inetd", "inactive\ndisabled"},
	} {
		if got, err := d.TryCLI("exec", "wish-1", "--", "sh", "-c", c.command); err != nil || strings.TrimSpace(got) != c.want {
			t.Errorf("%s (%s): %q, want %q: %v", c.name, c.thread, got, c.want, err)
		}
	}
	// Half of the reports are about idempotence, so check that a second run finds nothing to change.
	d.CLI("exec", "wish-1", "--", "/usr/local/lib/provisionr/provisionr-agent", "check")
}
