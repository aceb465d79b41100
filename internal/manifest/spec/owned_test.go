package spec_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// Each case maps to a part of the expected error, or to "<nil>" if the entry agrees with what the agent writes.
func TestPathsHaveOneOwner(t *testing.T) {
	const (
		key    = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
		debian = "os: {distribution: debian, release: '12'}, "
		fedora = "os: {distribution: fedora, release: '42'}, "
		sshd   = debian + "files: [{path: /etc/ssh/sshd_config, "
		keys   = debian + "users: [{name: ada, sshKeys: [" + key + "]}], files: [{path: /home/ada/.ssh"
		held   = fedora + "packages: [{name: nginx, hold: true}], files: [{path: /etc/dnf/dnf.conf, "
		sum    = "sha256: '0000000000000000000000000000000000000000000000000000000000000000'"
	)
	for _, c := range [][2]string{
		{sshd + `content: "Port 2200\n"}]`, "spec.ssh.settings"},
		{sshd + `content: "# Ours\nInclude /etc/ssh/sshd_config.d/*.conf\nPort 2200\n"}]`, "<nil>"},
		{sshd + `content: "Port 2200\nInclude /etc/ssh/sshd_config.d/*.conf\n"}]`, "begin the content"},
		{sshd + `content: "Port 2200\n", ifMissing: true}]`, "<nil>"},
		{sshd + `line: X11Forwarding no, match: ^X11Forwarding}]`, "<nil>"},
		{sshd + `absent: true, match: ^Include}]`, "spec.ssh.settings"},
		{debian + "downloads: [{path: /etc/ssh/sshd_config, urls: ['https://a.example/x'], " + sum + "}]", "spec.ssh.settings"},
		{keys + "/authorized_keys, content: other}]", "sshKeys"},
		{keys + "/authorized_keys, content: " + key + "}]", "<nil>"},
		{keys + "/authorized_keys, line: other}]", "<nil>"},
		{keys + ", directory: true, mode: '0755'}]", "mode 0700"},
		{keys + ", directory: true, mode: '0700', owner: ada}]", "<nil>"},
		{debian + "users: [{name: ada}], files: [{path: /home/ada/.ssh/authorized_keys, content: x}]", "<nil>"},
		{debian + "users: [{name: root, exclusiveKeys: true}], files: [{path: /root/.ssh/authorized_keys, line: x}]", "sshKeys"},
		{debian + "files: [{path: /etc/sudoers.d/provisionr-ada, content: x}]", "spec.users"},
		{debian + "files: [{path: /etc/sysctl.d/99-zz-provisionr.conf, content: x}]", "spec.sysctl"},
		{debian + "files: [{path: /etc/resolvconf/resolv.conf.d/head, content: x}]", "line or block"},
		{debian + "timers: [{name: tidy, schedule: daily, run: 'true'}], files: [{path: /etc/systemd/system/timer-tidy.timer, content: x}]", "for timer tidy"},
		{debian + "services: [{name: a, state: stopped}], files: [{path: /etc/systemd/system/b.target.wants/a.service, link: /x}]", "set enabled"},
		{debian + "services: [a], files: [{path: /etc/systemd/system/b.target.wants/a.service, link: /x}]", "<nil>"},
		{held + "content: x}]", "line or block"},
		{held + "line: fastestmirror=1}]", "<nil>"},
		{fedora + "files: [{path: /etc/chrony.conf, line: server a.example}]", "spec.ntp"},
	} {
		_, err := spec.Parse("pool.yaml", []byte("{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {"+c[0]+"}}"))
		if !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%s: got %v, want %s", c[0], err, c[1])
		}
	}
}
