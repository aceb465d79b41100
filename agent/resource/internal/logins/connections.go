package logins

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/proc"
)

// connectionTitle matches the process that authenticates a connection and ends with it. Before OpenSSH 9.8, root's has no [priv].
var connectionTitle = regexp.MustCompile(`^sshd(?:-session)?: (\S+) \[priv\]$|^sshd: (root)(?:@\S+)?$`)

// Connection is an open SSH connection.
type Connection struct{ PID, Account string }

// Connections returns the machine's open SSH connections.
func Connections(h *host.Host) (all []Connection, err error) {
	pids, err := proc.All(h)
	for _, pid := range pids {
		title, _ := h.ReadFile("/proc/" + pid + "/cmdline") // The process may have ended.
		if m := connectionTitle.FindStringSubmatch(strings.TrimRight(strings.ToValidUTF8(string(title), "?"), "\x00 ")); m != nil {
			all = append(all, Connection{pid, m[1] + m[2]})
		}
	}
	return all, err
}

// Log returns what sshd has logged about the connection, after any lines of earlier processes with the same ID.
func (c Connection) Log(ctx context.Context, h *host.Host) (string, error) {
	log, err := command.Run(ctx, h, host.Command{
		Path: "journalctl", Args: []string{"--boot", "--quiet", "--output=cat", "_UID=0", "_PID=" + c.PID}, Timeout: timeout,
	})
	return string(log), err
}

// Disconnect closes all SSH connections of an account. Detached programs, such as tmux, keep running.
func Disconnect(ctx context.Context, h *host.Host, account string) error {
	return disconnect(ctx, h, func(c Connection) bool { return c.Account == account })
}

// DisconnectKeys closes an account's connections, except those that the journal attributes to something other than these keys, which are
// given by their SHA-256 fingerprints.
func DisconnectKeys(ctx context.Context, h *host.Host, account string, fingerprints []string) error {
	if len(fingerprints) == 0 {
		return nil
	}
	return disconnect(ctx, h, func(c Connection) bool {
		if c.Account != account {
			return false
		}
		log, _ := c.Log(ctx, h) // Without a log, the key is unknown.
		_, accepted, known := strings.CutLast(log, "Accepted ")
		return !known || slices.ContainsFunc(fingerprints, func(key string) bool { return strings.Contains(accepted, key) })
	})
}

func disconnect(ctx context.Context, h *host.Host, selected func(Connection) bool) error {
	open, err := Connections(h)
	if open = slices.DeleteFunc(open, func(c Connection) bool { return !selected(c) }); err != nil || len(open) == 0 {
		return err
	}
	all, err := list(h)
	if err != nil {
		return err
	}
	var pids []string
	for _, c := range open {
		// The child carries the traffic. A container's sshd has no process in the list.
		if children := childrenOf(all, c.PID); slices.ContainsFunc(all, func(p process) bool { return p.pid == c.PID }) {
			pids = append(append(pids, c.PID), children...)
		}
	}
	return signal(ctx, h, "KILL", pids)
}
