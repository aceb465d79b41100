package prove_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	"github.com/provisionr/provisionr/internal/machine/ntp"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// daemon is a fake time daemon: its systemd unit, and the output of each command that queries it.
type daemon struct {
	unit    string
	outputs map[string]string
}

// chrony returns a fake chrony with one source, given as a CSV line of `chronyc sources` up to the column LastRx. Its configuration
// names 192.0.2.1 as time.example.
func chrony(source, offset string) daemon {
	tracking := "C0000201,192.0.2.1,3,1798716600.1," + offset + ",0.000012,0.000034,-1.5,0.001,0.05,0.02,0.001,64.2,Normal\n"
	if source != "" {
		source += ",0.000010,0.000012,0.011\n"
	}
	return daemon{"chrony.service", map[string]string{
		"chronyc -c -m": tracking + source, "chronyc -c -N": strings.ReplaceAll(source, "192.0.2.1", "time.example"),
	}}
}

// unsynchronised makes a fake chrony report that it does not control the clock.
func unsynchronised(d daemon) daemon {
	d.outputs["chronyc -c -m"] = strings.Replace(d.outputs["chronyc -c -m"], "Normal", "Not synchronised", 1)
	return d
}

func timesyncd(message string) daemon {
	const server = "FallbackNTPServers=time.example\nServerName=time.example\nServerAddress=192.0.2.1\n"
	return daemon{"systemd-timesyncd.service", map[string]string{"timedatectl show-timesync": server + message}}
}

func ntpd(peers string) daemon {
	return daemon{"ntpsec.service", map[string]string{"ntpq": "remote refid st t when poll reach delay offset jitter\n=====\n" + peers}}
}

// Clock compares the machine's clock with its time source, with a tolerance of 100 ms. It prefers its own NTP query (answer, or nil for
// no response), and falls back to the daemon's estimate if that is recent. Without either, or if the daemon follows no source, the
// result is unprovable. If the manifest names only servers, no other source is accepted.
//
// The columns of a chrony source are: mode (^ server, # reference clock), state (* selected, x rejected, ? not usable yet), name,
// stratum, poll exponent, reach (octal, 0 if silent) and the age of the last sample in seconds.
func TestClockJudgesTheSourceInUse(t *testing.T) {
	const selected, hypervisor = "^,*,192.0.2.1,2,6,377,20", "#,*,PHC0,0,3,377,5"
	const unusable = "gets no usable time from time.example"
	right, wrong := &ntp.Answer{Offset: 20 * time.Millisecond, RTT: 250 * time.Millisecond}, &ntp.Answer{Offset: -5 * time.Second}
	slow := &ntp.Answer{Offset: 300 * time.Millisecond, RTT: 700 * time.Millisecond}
	for name, c := range map[string]struct {
		servers, pools string
		daemon         daemon
		container      bool
		answer         *ntp.Answer // from time.example
		state          agentv1.ProofState
		found          string
	}{
		"the image's server":        {daemon: chrony(selected, "0.001"), answer: right, state: stateProven, found: "within 100ms of time.example"},
		"only a pool":               {pools: "time.example", daemon: chrony(selected, "0"), answer: right, state: stateProven, found: "time.example"},
		"a step that chrony missed": {daemon: chrony(selected, "0"), answer: wrong, state: stateFailed, found: "about 5s ahead of time.example"},
		"only chrony is answered":   {daemon: chrony(selected, "0.001"), state: stateProven, found: "time.example"},
		"chrony is not in sync":     {daemon: unsynchronised(chrony(selected, "0")), state: stateUnprovable, found: "does not answer"},
		"an old estimate":           {daemon: chrony("^,*,192.0.2.1,2,6,377,900", "0"), state: stateUnprovable, found: "192.0.2.1 does not answer"},
		"a source that fell silent": {daemon: chrony("^,*,192.0.2.1,2,6,0,900", "0"), answer: right, state: stateUnprovable, found: unusable},
		"a rejected source":         {daemon: chrony("^,x,192.0.2.1,2,6,377,20", "0"), answer: right, state: stateUnprovable, found: unusable},
		"no source":                 {daemon: chrony("", "0"), state: stateUnprovable, found: "chrony has no time source"},
		"chrony has just started":   {daemon: chrony("^,?,192.0.2.1,2,6,1,0", "0"), answer: right, state: stateProven, found: "time.example"},
		"no estimate yet":           {daemon: chrony("^,?,192.0.2.1,2,6,1,0", "0"), state: stateUnprovable, found: "does not answer"},

		"a hypervisor":          {daemon: chrony(hypervisor, "-0.000002"), state: stateProven, found: "of the reference clock PHC0"},
		"behind the hypervisor": {daemon: chrony(hypervisor, "2.1"), state: stateFailed, found: "about 2s behind the reference clock PHC0"},
		"a stale hypervisor":    {daemon: chrony("#,*,PHC0,0,3,377,900", "0"), state: stateUnprovable, found: "from the reference clock PHC0"},

		"a slow measurement":     {servers: "time.example", daemon: chrony(selected, "0"), answer: slow, state: stateProven, found: "time.example"},
		"a silent named server":  {servers: "typo", daemon: chrony(selected, "0"), answer: right, state: stateUnprovable, found: "typo does not answer"},
		"a pool beside a server": {servers: "typo", pools: "time.example", daemon: chrony(selected, "0"), state: stateProven, found: "time.example"},

		"no daemon":                {pools: "time.example", answer: right, state: stateUnprovable, found: "none of chrony"},
		"no daemon in a container": {pools: "time.example", container: true, answer: right, state: stateProven, found: "observed only"},

		"timesyncd":             {daemon: timesyncd("NTPMessage={ Leap=0 }\n"), answer: right, state: stateProven, found: "time.example"},
		"timesyncd, now silent": {daemon: timesyncd("NTPMessage={ Leap=0 }\n"), state: stateUnprovable, found: "does not answer"},
		"timesyncd, no answer":  {daemon: timesyncd(""), answer: right, state: stateUnprovable, found: unusable},

		"ntpd": {daemon: ntpd(" time.example\n .POOL. 16 p - 64 0 0.0 0.0 0.0\n*192.0.2.1 .GPS. 1 u 9 64 377 20.1 +510.2 0.3\n"),
			state: stateFailed, found: "about 500ms behind 192.0.2.1"},
		"ntpd on its own": {daemon: ntpd("*127.127.1.0 .LOCL. 10 l 9 64 377 0.0 0.0 0.0\n"), state: stateUnprovable, found: "ntpd has no time source"},
	} {
		t.Run(name, func(t *testing.T) {
			w, s := provetest.New(t), provetest.State()
			s.Machine.NtpServers, s.Machine.NtpPools = strings.Fields(c.servers), strings.Fields(c.pools)
			w.Host.Units.(*hosttest.Units).Set(c.daemon.unit, host.Unit{Load: "loaded", Active: "active"})
			for command, output := range c.daemon.outputs {
				w.Host.Commands.(*hosttest.Commands).Answer(command, output)
			}
			if c.answer != nil {
				w.Clocks["192.0.2.1"], w.Clocks["time.example"] = *c.answer, *c.answer
			}
			if c.container {
				w.Write(t, "proc/1/uid_map", "0 100000 65536\n")
			}
			if v := w.Clock(t.Context(), s); v.State != c.state || !strings.Contains(v.Found, c.found) {
				t.Errorf("got %v, want %s with %q", v, c.state, c.found)
			}
		})
	}
}

// However often the clock is verified, a time server is queried only every 16 s after a success, every 2 min after a refusal, and every
// 2 s after another error.
func TestClockLimitsItsQueries(t *testing.T) {
	for _, c := range []struct {
		err       error
		found     string
		perMinute int
	}{
		{nil, "within 100ms of time.example", 4},
		{ntp.ErrRefused, "time.example refuses this machine's queries", 1},
		{&net.DNSError{}, "time.example cannot be resolved", 30},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, s := provetest.New(t), provetest.State()
			s.Machine.NtpServers = []string{"time.example"}
			queries := 0
			w.Time = func(context.Context, string) (ntp.Answer, error) { queries++; return ntp.Answer{}, c.err }
			for range 120 {
				if v := w.Clock(t.Context(), s); v.Found != c.found {
					t.Fatalf("got %v, want %q", v, c.found)
				}
				time.Sleep(time.Second / 2)
			}
			if queries != c.perMinute {
				t.Errorf("%s: %d queries in a minute, want %d", c.found, queries, c.perMinute)
			}
		})
	}
}

// If the time server stops answering, the last measurement still decides the result a minute later. After eleven minutes it is too old,
// because the clock may have drifted or been corrected.
func TestClockKeepsItsVerdictThroughAShortSilence(t *testing.T) {
	for offset, want := range map[time.Duration]agentv1.ProofState{10 * time.Millisecond: stateProven, 10 * time.Second: stateFailed} {
		synctest.Test(t, func(t *testing.T) {
			w, s := provetest.New(t), provetest.State()
			w.Clocks = map[string]ntp.Answer{"10.0.0.254": {Offset: offset}}
			w.Clock(t.Context(), s)
			clear(w.Clocks)
			time.Sleep(time.Minute)
			if v := w.Clock(t.Context(), s); v.State != want {
				t.Errorf("off by %s, a minute later: got %v, want %s", offset, v, want)
			}
			time.Sleep(10 * time.Minute)
			if v := w.Clock(t.Context(), s); v.State != stateUnprovable {
				t.Errorf("off by %s, much later: got %v, want it unprovable", offset, v)
			}
		})
	}
}
