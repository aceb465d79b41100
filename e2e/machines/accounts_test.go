//go:build machine

package machines

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// staffFormat is a locked pool. Its arguments are further accounts, and further lines of its spec.
const staffFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: staff}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packageLock: auto
  packages: [redis-server, cron]
  users:
    - {name: ops, admin: true, sshKeys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl]}
%s
%s
`

// staff is a cluster with that pool.
type staff struct{ *harness.Cluster }

func (s staff) apply(users, more string) {
	s.T.Helper()
	s.ApplyAndWait(fmt.Sprintf(staffFormat, users, more))
}

func (s staff) shell(script string) string {
	s.T.Helper()
	return s.CLI(harness.ShellArgs("staff-1", script)...)
}

// logIn starts a command over SSH, and returns a function that waits until the machine has ended the session.
func (s staff) logIn(account, command string, flags ...string) (expectEnd func()) {
	ended := make(chan error, 1)
	go func() {
		_, err := s.TryCLI(slices.Concat([]string{"ssh"}, flags, []string{account + "@staff-1", "--", command})...)
		ended <- err
	}()
	s.Eventually("the session is open", time.Minute, func() error {
		_, err := s.TryCLI(harness.ShellArgs("staff-1", "grep -qa '^sleep.999' /proc/[0-9]*/cmdline")...)
		return err
	})
	return func() {
		s.Eventually("the session ends", 30*time.Second, func() error {
			if len(ended) == 0 {
				return errors.New("it is still open")
			}
			return nil
		})
	}
}

// Safeguard: A removed account's logins end, and no later account gets its UID.
//
//test:run release
func TestAccounts(t *testing.T) {
	d := harness.StartCluster(t)
	staff{d}.apply(`    - {name: redis, limits: {nofile: "12000"}}`, "")
	for _, step := range []struct {
		name  string
		check func(staff)
	}{
		{"a package's account", checkPackageAccount}, {"a leaver", checkLeaver}, {"lost rights", checkLostRights},
		{"lockouts", checkLockouts}, {"a whole sshd_config", checkWholeSSHConfig},
	} {
		t.Run(step.name, func(t *testing.T) { step.check(staff{d.ForTest(t)}) })
	}
}

func checkPackageAccount(s staff) {
	const packaged = "getent passwd redis | grep :/var/lib/redis:/usr/sbin/nologin"
	s.shell(packaged)
	// The entry goes, and another package comes with a UID for its account.
	s.ApplyAndWait(strings.Replace(fmt.Sprintf(staffFormat, "    - {name: memcache, uid: 900}", ""), "cron]", "cron, memcached]", 1))
	s.shell(packaged + "; getent passwd memcache | grep ^memcache:x:900:.*:/bin/false")
}

func checkLostRights(s staff) {
	s.apply("    - {name: dan, admin: true, groups: [adm]}", "")
	expectEnd := s.logIn("dan", "sudo sleep 999")
	s.apply("    - {name: dan, groups: [adm]}", "")
	expectEnd()
	expectEnd = s.logIn("dan", "sleep 999")
	key := s.T.TempDir() + "/key"
	harness.RunOnHost(s.T, "ssh-keygen", "-q", "-t", "rsa", "-N", "", "-f", key)
	s.apply(fmt.Sprintf("    - {name: dan, sshKeys: [%q]}", strings.TrimSpace(string(harness.ReadFile(s.T, key+".pub")))), "")
	expectEnd()
	expectEnd = s.logIn("dan", "sleep 999", "-i", key)
	s.apply("    - {name: dan}", "")
	expectEnd()
}

func checkLeaver(s staff) {
	s.apply("    - {name: erin, admin: true}", "")
	ids := s.shell("echo '@daily true' | crontab -u erin -; loginctl enable-linger erin; stat -c '%u %g' /home/erin")
	expectEnd := s.logIn("erin", "sleep 999")
	s.apply("    - {name: erin, absent: true}\n    - {name: frank, admin: true}", "")
	expectEnd()
	s.shell(`useradd by-hand; test "$(stat -c '%U %G' /home/erin)" = "$(stat -c 'removed-%u removed-%g' /home/erin)"
		test ! -e /var/spool/cron/crontabs/erin -a ! -e /var/lib/systemd/linger/erin
		test -z "$(grep -ls "^Uid:.$(stat -c %u /home/erin).[0-9]" /proc/[0-9]*/status)$(systemctl --failed --no-legend 'user*')"`)
	s.apply("    - {name: erin}", "")
	if again := s.shell("echo $(id -u erin) $(id -g erin)"); again != ids {
		s.T.Errorf("listed again, erin has the IDs %q, want %q", again, ids)
	}
}

func checkLockouts(s staff) {
	s.ExpectApplyFails(fmt.Sprintf(staffFormat, "", "  ssh: {settings: {AllowUsers: root}}"), "not listed in AllowUsers")
	s.apply("", "  ssh: {settings: {AllowUsers: ops@192.0.2.1}}")
	s.ExpectOutput("the client's address", "verify", "staff")
	s.apply("", "")
	for _, c := range []struct{ fault, cure, found string }{
		{"chmod o+w ~ops", "chmod o-w ~ops", "bad ownership or modes"},
		{"chage -E 1 ops", "chage -E -1 ops", "expired"},
		{"chage -d 0 ops", "chage -d 1 ops", "password has expired"},
		{"sed -i '1i account required pam_access.so' /etc/pam.d/sshd; echo -:ops:ALL >>/etc/security/access.conf", "sed -i 1d /etc/pam.d/sshd", "PAM account"},
		{"sed -i '1i session required pam_deny.so' /etc/pam.d/sshd", "sed -i 1d /etc/pam.d/sshd", "pam_open_session"},
		{"echo 'ops ALL=(ALL) ALL' >/etc/sudoers.d/zz", "rm /etc/sudoers.d/zz", "a password is required"},
	} {
		s.shell(c.fault)
		if code, out := s.CLIExitCode("verify", "staff"); code == 0 || !strings.Contains(out, c.found) {
			s.T.Errorf("after %s, verify exits with %d, want a failure with %q:\n%s", c.fault, code, c.found, out)
		}
		s.shell(c.cure)
	}
	s.WaitProven("staff")
}

func checkWholeSSHConfig(s staff) {
	const file = `  files: [{path: /etc/ssh/sshd_config, content: "%sPort 2200\nUsePAM yes\n"}]
  services: [{name: ssh, restartOn: [/etc/ssh/sshd_config]}]`
	s.ExpectFailure("spec.ssh.settings", "validate", "-f", s.WriteManifest(fmt.Sprintf(staffFormat, "", fmt.Sprintf(file, ""))))
	s.apply("", fmt.Sprintf(file, `Include /etc/ssh/sshd_config.d/*.conf\n`))
	s.ExpectOutput(" 2200", "ssh", "ops@staff-1", "--", "echo $SSH_CONNECTION")
	s.CLI("rollout", "undo", "staff", "--yes")
	s.ExpectOutput(" 22\n", "ssh", "ops@staff-1", "--", "echo $SSH_CONNECTION")
}
