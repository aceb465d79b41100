package effect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	"github.com/provisionr/provisionr/internal/machine/job"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

type files = map[string]string

type machine struct {
	*testing.T
	*provetest.World
	round  *prove.Round
	recent prove.Recent
}

// newMachine returns a machine that has the usual readers, and the given files.
func newMachine(t *testing.T, present files) *machine {
	w := provetest.New(t)
	m := &machine{T: t, World: w, recent: prove.Recent{Passed: new(prove.Passed)}}
	m.round = &prove.Round{Prover: w.Prover, State: provetest.State(), Run: func() (*converge.Run, error) { return w.Run, nil }}
	usual := files{"/usr/sbin/cron": "", "/usr/bin/sudo": "", "/bin/sh": "", "/etc/passwd": "root:x:0:0::/:/bin/sh\napp:x:900:900::/:/bin/sh\n"}
	for _, set := range []files{usual, present} {
		for name, content := range set {
			w.Write(t, name, content)
		}
	}
	return m
}

// list adds a file to the machine and to its pool.
func (m *machine) list(name, content string, mode os.FileMode) {
	m.Write(m.T, name, content)
	m.chmod(name, mode)
	m.round.State.Pool.Files = append(m.round.State.Pool.Files, &agentv1.File{Path: name})
}

func (m *machine) chmod(name string, mode os.FileMode) {
	if err := os.Chmod(filepath.Join(m.Root, name), mode); err != nil {
		m.Fatal(err)
	}
}

var startedAt = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// serve adds the service app, whose only process has an account and sees the machine's own files.
func (m *machine) serve(user string, uid int) {
	m.round.State.Pool.Services = []*agentv1.Service{{Name: "app.service", Running: true}}
	m.Host.Units.(*hosttest.Units).SetDetail("app.service", host.Detail{
		ID: "app.service", Unit: host.Unit{Active: "active", MainPID: 7}, Group: "/app", Since: startedAt,
		Origins: host.Origins{User: user, Files: []string{"/etc/app.unit"}},
	})
	m.Write(m.T, "/sys/fs/cgroup/app/cgroup.procs", "7\n")
	m.Write(m.T, "/proc/7/status", fmt.Sprintf("Name:\tapp\nUid:\t%d\nGid:\t%[1]d\nGroups:\nCapEff:\t0\n", uid))
	if err := os.Symlink(m.Root, filepath.Join(m.Root, "/proc/7/root")); err != nil {
		m.Fatal(err)
	}
}

// expect checks that a proof fails with a text, or that it passes if the text is empty.
func (m *machine) expect(proof func(context.Context, *prove.Round, prove.Verdict) prove.Verdict, want string) {
	m.Helper()
	v := proof(prove.WithRecent(m.Context(), &m.recent), m.round, prove.Proven("as desired", ""))
	if passes := v.State == agentv1.ProofState_PROOF_STATE_PROVEN; passes != (want == "") || !strings.Contains(v.Found, want) {
		m.Errorf("got %s: %q, want %q", v.State, v.Found, want)
	}
}

func TestFilesWithoutEffect(t *testing.T) {
	const job, authority = "@daily root true\n", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	includes := files{"/etc/web/web.conf": "include /etc/web/conf.d/*.conf;\n# include conf.d/*;\nusers conf.d/passwords;\n"}
	swappiness := files{"/proc/sys/vm/swappiness": "60\n"}
	for _, c := range []struct {
		path, content string
		mode          os.FileMode
		present       files
		want          string
	}{
		{"/etc/cron.d/job", "# a comment\nMAILTO = a b c d e f\n*/75 1-5 * jan mon,7 app echo $(date +\\%F) % input\n" + job, 0o644, nil, ""},
		{"/etc/cron.d/job.cron", job, 0o644, nil, "because of its name"},
		{"/etc/cron.d/shop.example", job, 0o644, nil, "because of its name"},
		{"/etc/cron.d/job.disabled", job, 0o644, nil, ""},
		{"/etc/cron.d/job", job, 0o664, nil, "others can write it"},
		{"/etc/cron.d/job", "@daily root true", 0o644, nil, "no newline"},
		{"/etc/cron.d/job", job + "0 3 * * * /bin/job now\n", 0o644, nil, "line 2 of /etc/cron.d/job: no account"},
		{"/etc/cron.d/job", "0 24 * * * root true\n", 0o644, nil, "out of range"},
		{"/etc/cron.d/job", "@daily root touch $(date +%F)\n", 0o644, nil, "percent sign"},
		{"/etc/cron.daily/job", "#!/bin/sh\n", 0o755, nil, ""},
		{"/etc/cron.daily/job", "#!/bin/sh\n", 0o644, nil, "not executable"},
		{"/etc/cron.daily/job", "#!/usr/bin/env ruby\n", 0o755, nil, "has no ruby"},
		{"/etc/sudoers.d/ann.lee", "ann ALL=ALL\n", 0o440, nil, "because of its name"},
		{"/etc/logrotate.d/app", "/a {\n}\n", 0o644, nil, "logrotate is not installed"},
		{"/etc/apt/apt.conf.d/99proxy.cfg", "A;\n", 0o644, nil, "because of its name"},
		{"/etc/systemd/system/app.service.d/override", "[Service]\n", 0o644, nil, "because of its name"},
		{"/etc/web/conf.d/site.conf", "a", 0o644, includes, ""},
		{"/etc/web/conf.d/passwords", "a", 0o644, includes, ""},
		{"/etc/web/conf.d/a.ext", "a", 0o644, files{"/etc/web/web.conf": "include conf.d/*.conf", "/etc/web/conf.d/a.conf": "!include a.ext"}, ""},
		{"/etc/web/conf.d/a.ext", "a", 0o644, files{"/etc/web/web.conf": "include conf.d/*.conf", "/etc/web/conf.d/a.conf": "#!include a.ext"}, "*.conf"},
		{"/etc/web/conf.d/site", "a", 0o644, includes, "does not match *.conf"},
		{"/etc/web/conf.d/site", "a", 0o644, nil, ""},
		{"/etc/web/conf.d/site", "a", 0o644, files{"/etc/web/web.conf": "include /usr/share/web/conf.d/*.conf;\n"}, ""},
		{"/etc/web.d/site", "a", 0o644, files{"/etc/web.conf": "!include web.d/*.cnf"}, "does not match *.cnf"},
		{"/etc/sysctl.d/60-db.conf", "vm.swappiness = 60\nvm.unknown=1\n", 0o644, swappiness, ""},
		{"/etc/sysctl.d/60-db.conf", "vm.swappiness = 1\n", 0o644, swappiness, "the kernel has 60"},
		{"/etc/sysctl.d/60-db.conf", "vm.swappiness = 1\n", 0o644, files{"/lib/sysctl.d/70.conf": "vm/swappiness=9"}, "70.conf wins at boot"},
		{"/usr/local/share/ca-certificates/own.crt", authority, 0o644, nil, "do not trust"},
		{"/usr/local/share/ca-certificates/own.crt", authority, 0o644, files{"/etc/ssl/certs/ca-certificates.crt": authority}, ""},
		{limitsDir + "/app.conf", "app - nofile 9000\n", 0o644, files{limitsDir + "/z.conf": "* - nofile 10\napp hard nofile 9999\n"}, ""},
		{limitsDir + "/app.conf", "app - nofile 9000\n", 0o644, files{limitsDir + "/z.conf": "app soft nofile 10\n"}, "z.conf overrides"},
		{limitsDir + "/app.conf", "app - nofile 9000\n", 0o644, files{"/proc/sys/fs/nr_open": "8000\n"}, "the kernel allows 8000"},
	} {
		t.Run(c.path, func(t *testing.T) {
			m := newMachine(t, c.present)
			m.list(c.path, c.content, c.mode)
			m.expect(Files, c.want)
		})
	}
}

func TestAFileThatThePoolNamesIsMeantForAnotherReader(t *testing.T) {
	m := newMachine(t, nil)
	m.list("/etc/cron.d/job.sh", "true\n", 0o755)
	m.list("/etc/cron.d/job", "@daily root /etc/cron.d/job.sh\n", 0o644)
	m.expect(Files, "")
}

func TestNothingIsJudgedWhileAResourceFails(t *testing.T) {
	m := newMachine(t, nil)
	m.list("/etc/logrotate.d/app", "/a {\n}\n", 0o644)
	m.World.Run.Outcomes[0].Err = errors.New("cannot install logrotate")
	m.expect(Files, "")
}

func TestAReaderIsAskedUntilItAcceptsAFile(t *testing.T) {
	m := newMachine(t, files{"/usr/sbin/logrotate": ""})
	commands := m.Host.Commands.(*hosttest.Commands)
	m.list("/etc/logrotate.d/app", "/log/*.log {\n}\n", 0o644)
	for _, complaint := range []string{
		"error: app:2 unknown option 'dayly' -- ignoring line", `error: skipping "/log/a.log" because parent directory has insecure permissions`,
	} {
		commands.Fail("/usr/sbin/logrotate", 1, complaint)
		m.expect(Files, complaint)
	}
	commands.Fail("/usr/sbin/logrotate", 1, "error: other:2 unknown option\nerror: stat of /log/*.log failed")
	m.expect(Files, "")
	m.expect(Files, "")
	if got := commands.Lines(); len(got) != 3 {
		t.Errorf("ran %q, want no program after the third", got)
	}
}

func TestAServiceMustHaveItsAccountsLimit(t *testing.T) {
	m := newMachine(t, files{"/proc/7/limits": "Max open files            1024                 524288               files\n"})
	m.list(limitsDir+"/app.conf", "app - nofile 9000\n", 0o644)
	m.serve("", 900)
	m.expect(Files, "app.service does not get the limit nofile of app, and has 1024")
	m.Write(t, "/etc/app.unit", "LimitNOFILE=1024\n")
	m.expect(Files, "")
}

func TestADirectoryKeepsAnAccountOut(t *testing.T) {
	m := newMachine(t, files{"/srv/private/app/key": ""})
	e, stranger := &examiner{Round: m.round}, credentials{uid: 12345}
	for mode, want := range map[os.FileMode]string{0o711: "", 0o750: "/srv/private"} {
		m.chmod("/srv/private", mode)
		if got := e.barrier("", "/srv/private/app/key", stranger); got != want {
			t.Errorf("mode %o: got %q, want %q", mode, got, want)
		}
		if got := e.barrier("", "/srv/private/app/key", credentials{uid: 12345, gids: []uint32{uint32(os.Getegid())}}); got != "" {
			t.Errorf("mode %o: %s keeps its group out", mode, got)
		}
	}
}

func TestDownloadsThatCannotStart(t *testing.T) {
	for content, want := range map[string]string{
		"#!/bin/sh\n": "", "#!/bin/sh\r\ntrue\r\n": "carriage return", "\x1f\x8b\x08": "compressed",
		"\x7fELF" + strings.Repeat("\x00", 14) + "\x15\x00": "another processor",
	} {
		m := newMachine(t, files{"/usr/local/bin/tool": content})
		m.chmod("/usr/local/bin/tool", 0o755)
		m.round.State.Pool.Downloads = []*agentv1.Download{{Path: "/usr/local/bin/tool"}}
		m.expect(Downloads, want)
	}
}

func TestATimerNeedsItsInterpreter(t *testing.T) {
	m := newMachine(t, files{job.Name("report").Script(): "#!/usr/bin/env python3\n"})
	m.round.State.Pool.Timers = []*agentv1.Timer{{Name: "report"}}
	m.expect(Services, "the job of timer report cannot start, because the machine has no python3")
	m.Write(t, "/usr/local/bin/python3", "")
	m.expect(Services, "")
}

func TestAptMustSeeASetting(t *testing.T) {
	m := newMachine(t, files{"/usr/bin/apt-config": ""})
	m.Host.Commands.(*hosttest.Commands).Answer("/usr/bin/apt-config shell", "value='1'\n")
	m.expect(func(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
		return AptSetting(ctx, p, v, "A::B", "0")
	}, `A::B "1", not "0"`)
}
