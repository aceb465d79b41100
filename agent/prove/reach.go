package prove

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A port counts as silent after silenceTurns times the response time of another port of the same machine, but after at least minSilence and
// at most probeTimeout.
const (
	silenceTurns = 20
	minSilence   = 250 * time.Millisecond
)

// maxLine bounds the banner of a probed port. RFC 4253 section 4.2 allows 255 bytes.
const maxLine = 256

// reply is the result of a connection attempt.
type reply int

const (
	silent reply = iota
	refused
	connected
	unreachable
	// mute means connected, but no line arrived in time.
	mute
)

// connect dials a port and waits up to patience for its first line. With zero patience it reads nothing.
func (p *Prover) connect(ctx context.Context, address string, port uint32, patience time.Duration) (reply, string) {
	dialing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := p.dial(dialing, "tcp", net.JoinHostPort(address, strconv.Itoa(int(port))))
	var timeout net.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return refused, ""
	case errors.As(err, &timeout) && timeout.Timeout(), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return silent, ""
	case err != nil:
		return unreachable, ""
	}
	defer func() { _ = conn.Close() }() // only read from
	if patience == 0 || conn.SetReadDeadline(time.Now().Add(patience)) != nil {
		return connected, ""
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	text, err := bufio.NewReaderSize(conn, maxLine).ReadSlice('\n')
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return mute, ""
	case err != nil:
		return connected, ""
	}
	return connected, strings.TrimSpace(strings.ToValidUTF8(string(text), ""))
}

// reloading is the longest time that sshd's port is closed while it re-executes for a reload.
const reloading = 2 * time.Second

// sshdPort returns the port of the manifest's settings, or else the first one in the machine's own configuration, which is preserved.
func (p *Prover) sshdPort(s *desired.State) uint32 {
	var config string
	for keyword, value := range s.Pool.GetSsh().GetSettings() {
		config += keyword + " " + value + "\n"
	}
	dropIns, _ := p.glob("etc/ssh/sshd_config.d/*.conf")
	for _, name := range append(dropIns, "etc/ssh/sshd_config") {
		content, _ := p.host.ReadFile("/" + name) // Without a file, sshd uses the default too.
		config += string(content) + "\n"
	}
	for line := range strings.Lines(config) {
		if f := strings.Fields(line); len(f) > 1 && strings.EqualFold(f[0], "Port") {
			if port, err := strconv.ParseUint(f[1], 10, 16); err == nil {
				return uint32(port)
			}
		}
	}
	return sshPort
}

// ssh proves that sshd answers on the machine's own address.
func (p *Prover) ssh(ctx context.Context, s *desired.State) verdict {
	address, port := s.Machine.GetAddress(), p.sshdPort(s)
	expected := fmt.Sprintf("sshd answers on %s:%d", address, port)
	const remedy = "see systemctl status ssh on the machine"
	began := time.Now()
	r, line := p.connect(ctx, address, port, bannerTimeout)
	for r == refused && time.Since(began) < reloading {
		select {
		case <-ctx.Done():
			return failed(expected, "nothing listens", remedy)
		case <-time.After(reloading / 10):
		}
		r, line = p.connect(ctx, address, port, bannerTimeout)
	}
	switch {
	case r == connected && strings.HasPrefix(line, "SSH-2.0-"):
		return proven(expected, line)
	case r == connected:
		return failed(expected, "something answers that is not sshd", remedy)
	case r == mute:
		return failed(expected, fmt.Sprintf("it accepts connections but sends nothing within %s", bannerTimeout), remedy+", and whether the machine is overloaded")
	case r == refused:
		return failed(expected, "nothing listens", remedy)
	default:
		return failed(expected, "no answer", remedy)
	}
}

// inPlace is the finding when the kernel has the agent's firewall table.
const inPlace = "policy in place"

// firewall proves the machine's own part: the policy is in place, and the listener that peers must not reach is there.
func (p *Prover) firewall(ctx context.Context, s *desired.State, run outcomes) verdict {
	if !s.Pool.GetFirewall().GetEnabled() {
		if v := resources(run, "no firewall", "firewall"); v.state != agentv1.ProofState_PROOF_STATE_PROVEN {
			return v
		}
		return proven("no firewall", "none, as the pool wants it")
	}
	v := resources(run, "firewall", "firewall")
	if v.state != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	r, line := p.connect(ctx, s.Machine.GetAddress(), CanaryPort, probeTimeout)
	if r != connected || line != s.Machine.GetMachineId() {
		return failed(v.expected, fmt.Sprintf("the listener of the deny proof does not answer on port %d", CanaryPort), "check what uses the port on the machine, and the agent's log")
	}
	return proven(v.expected, inPlace)
}
