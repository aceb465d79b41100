package service

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestStoppedServiceMustNotAnswer(t *testing.T) {
	active := host.Unit{Load: "loaded", Active: "active", MainPID: 7}
	inetd := func(line string) map[string]string {
		return map[string]string{"/etc/inetd.conf": line + " stream tcp nowait root /usr/sbin/ftpd\n", "/proc/7/comm": "inetd\n"}
	}
	for _, c := range []struct {
		name, want    string
		other, listed string
		masked        bool
		files         map[string]string
	}{
		{name: "nothing is left"},
		{name: "its socket listens", other: "ftp.socket", want: "ftp.socket starts it"},
		{name: "the pool wants the socket", other: "ftp.socket", listed: "ftp.socket"},
		{name: "a timer of another name", other: "nightly.timer", want: "nightly.timer starts it"},
		{name: "a timer cannot start a masked unit", other: "nightly.timer", masked: true},
		{name: "a part runs", other: "ftp@a.service", want: "its part ftp@a.service"},
		{name: "the pool wants the part", other: "ftp@a.service", listed: "ftp@a.service"},
		{name: "a process survived", files: map[string]string{"/sys/fs/cgroup/ftp/cgroup.procs": "7\n"}, want: "processes 7"},
		{name: "inetd has it", files: inetd("ftp"), masked: true, want: "inetd starts /usr/sbin/ftpd"},
		{name: "inetd had it", files: inetd("#<off># ftp")},
	} {
		h, _, units := hosttest.New(t)
		d := host.Detail{Unit: host.Unit{Load: "loaded", Active: "inactive"}, ID: "ftp.service", Group: "/ftp", Parts: []string{"ftp@a.service"}}
		if d.TriggeredBy = []string{"nightly.timer"}; c.masked {
			d.Load = "masked"
		}
		units.SetDetail("ftp.service", d)
		units.SetDetail(c.other, host.Detail{Unit: active, Triggers: []string{"ftp.service"}})
		hosttest.Write(t, h, "/lib/systemd/system/ftp.service", "[Service]\nExecStart=-/usr/sbin/ftpd -D\n")
		for name, content := range c.files {
			hosttest.Write(t, h, name, content)
		}
		s := &desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: "ftp.service"}, {Name: c.listed, Running: true}}}}
		v := failIfAnswering(t.Context(), &prove.Round{Prover: &prove.Prover{Config: prove.Config{Host: &h}}, State: s}, prove.Proven("services", ""))
		failed := v.State == agentv1.ProofState_PROOF_STATE_FAILED
		if failed != (c.want != "") || !strings.Contains(v.Found, c.want) {
			t.Errorf("%s: got %+v, want %q", c.name, v, c.want)
		}
	}
}
