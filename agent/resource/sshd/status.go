package sshd

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/logins"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxConnections bounds the connections that are looked up in the journal. More are reported as a problem.
const maxConnections = 256

var acceptedLine = regexp.MustCompile(`(?m)^Accepted \S+ for \S+ from (\S+) port (?:.* ID (?:user|server) (\S+) \(serial )?`)

// Status applies the SSH certificate revocations in message. It returns the open certificate logins, which a revocation does not end,
// and any problem that keeps the revocations from taking effect. If s is nil, sshd's settings are not checked.
func Status(ctx context.Context, s *desired.State, h *host.Host, message *agentv1.SshAccess) *agentv1.SshStatus {
	problem := SetAccess(h, message)
	if problem == nil && s != nil {
		problem = checkRevocationsApply(ctx, s, h)
	}
	open, err := openLogins(ctx, h)
	status := &agentv1.SshStatus{Logins: open}
	if problem = cmp.Or(problem, err); problem != nil {
		status.Problem = strings.ToValidUTF8(problem.Error(), "?")
	}
	return status
}

// checkRevocationsApply returns an error if sshd trusts the cluster's authority, but the machine's own settings let it accept
// certificates without consulting the agent's principals files, which contain the revocations.
func checkRevocationsApply(ctx context.Context, s *desired.State, h *host.Host) error {
	config, err := conffile.ReadOptional(h, mainPath, maxMain)
	if err != nil || config == nil {
		return err
	}
	accounts, err := conffile.List(h, principalsDir, "*")
	if err = cmp.Or(err, makeRunDir(h)); err != nil {
		return err
	}
	for _, account := range append(accounts[:min(len(accounts), maxLogins)], "root") {
		settings, err := evaluate(ctx, s, h, string(config), account)
		if err != nil {
			return err
		}
		trusted, _ := h.ReadFile(settings.value("trustedusercakeys")) // Without that file, sshd trusts no authority.
		if !slices.ContainsFunc(s.Machine.GetSshAuthorities(), func(key string) bool { return strings.Contains(string(trusted), key) }) {
			continue
		}
		if settings.value("authorizedprincipalsfile") != principalsDir+"/%u" || settings.value("authorizedprincipalscommand") != "none" {
			return fmt.Errorf("its own AuthorizedPrincipalsFile or AuthorizedPrincipalsCommand for %s may admit revoked certificates: "+
				"remove that setting, or run `provisionr cluster rotate-authority ssh`", account)
		}
	}
	return nil
}

// openLogins returns the connections that were authenticated with a user's certificate. Those that the journal does not know are
// returned without a user.
func openLogins(ctx context.Context, h *host.Host) (open []*agentv1.SshLogin, err error) {
	connections, err := logins.Connections(h)
	for i, c := range connections {
		if i == maxConnections {
			return open, fmt.Errorf("only %d of its ssh connections were examined", maxConnections)
		}
		log, err := c.Log(ctx, h)
		if err != nil {
			return open, fmt.Errorf("cannot tell who is logged in: %w", err)
		}
		pid, _ := strconv.ParseUint(c.PID, 10, 32) // It names a directory in /proc.
		login := &agentv1.SshLogin{Account: c.Account, Pid: uint32(pid)}
		for _, accepted := range acceptedLine.FindAllStringSubmatch(log, -1) {
			login.From, login.User = accepted[1], accepted[2] // The last one counts, because process IDs are reused.
		}
		if login.User != "" || login.From == "" {
			open = append(open, login)
		}
	}
	return open, err
}
