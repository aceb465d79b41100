// Package sshport tracks the current and the desired port of sshd.
//
// The port changes in four steps. Each is confirmed or rolled back, so that the old port stays open until the new one works:
//
//   - [Opening] makes the firewall allow both ports.
//   - [Listening] makes sshd listen on both, and checks that the new port responds.
//   - The main sshd resource stops listening on the old port, and records the new one with [Note].
//   - The main firewall resource closes the old port.
package sshport

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/port"
)

const (
	// Opening and Listening name the resources that exist only while sshd moves.
	Opening   = "firewall/ssh"
	Listening = "sshd/port"
	// NotePath holds the port that sshd last moved to. It is absent for the default.
	NotePath = conffile.StateDir + "/sshd-port"
	maxNote  = 16
)

// Wanted returns the port of the desired state.
func Wanted(s *desired.State) uint16 { return cmp.Or(uint16(s.Pool.GetSsh().GetPort()), port.SSH) }

// Current returns the port that sshd last moved to.
func Current(h *host.Host) uint16 {
	note, _ := conffile.ReadOptional(h, NotePath, maxNote) // A damaged note counts as none, and the move is repeated.
	number, err := strconv.ParseUint(strings.TrimSpace(string(note)), 10, 16)
	if err != nil || number == 0 {
		return port.SSH
	}
	return uint16(number)
}

// Both returns the current port, followed by the wanted one if that differs.
func Both(s *desired.State, h *host.Host) []uint16 {
	return slices.Compact([]uint16{Current(h), Wanted(s)})
}

// Moving reports whether sshd has yet to move.
func Moving(s *desired.State, h *host.Host) bool {
	if s.Pool.GetSsh() == nil || Current(h) == Wanted(s) {
		return false
	}
	// When the pool stops naming a port that is also the machine's own, sshd stays there.
	return s.Pool.GetSsh().GetPort() != 0 || !slices.Contains(Own(s, h), Current(h))
}

// Note returns the state file that records number as the current port.
func Note(number uint16) conffile.File {
	return conffile.File{Path: NotePath, Content: fmt.Appendln(nil, number), Mode: 0o600, Absent: number == port.SSH}
}
