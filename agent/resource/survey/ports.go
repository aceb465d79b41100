package survey

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
)

// bindresvport(3) picks a port between these for the clients of Sun RPC.
const firstReserved, lastReserved = 600, 1023

// addPorts describes each listening port by its owner, and by whether other machines could reach it.
func (s *Surveyor) addPorts(items map[string]string) error {
	listening, err := sockets.Listening(s.host)
	if err != nil {
		return err
	}
	listening = slices.DeleteFunc(listening, s.pickedAtRandom())
	s.findOwners(listening)
	descriptions := map[string][]string{}
	for _, socket := range listening {
		owner, local := s.owners[socket], socket.Addr().Unmap().IsLoopback()
		// A socket of the kernel's has no process.
		who := cmp.Or(strings.ToValidUTF8(owner.Program, "?"), "the kernel")
		switch life := s.services[owner.Service]; {
		case life == job:
			continue
		case life != transient:
			who = withoutInstance(owner.Service)
		case local && owner.Program != "systemd":
			continue // A login forwards a port.
		}
		if local {
			who += " (loopback only)"
		}
		key := fmt.Sprintf("ports/%d/%s", socket.Port(), socket.Protocol)
		descriptions[key] = append(descriptions[key], who)
	}
	for key, all := range descriptions {
		slices.Sort(all)
		items[key] = "opened by " + strings.Join(slices.Compact(all), " and ")
	}
	return nil
}

// pickedAtRandom returns a function that reports whether a socket's port is one that a program gets when it asks for any.
func (s *Surveyor) pickedAtRandom() func(sockets.Socket) bool {
	var first, last uint16 = 32768, 60999 // These are the kernel's defaults.
	if ephemeral, err := s.host.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(ephemeral), &first, &last)
	}
	return func(socket sockets.Socket) bool {
		port := socket.Port()
		reserved := socket.Protocol == "udp" && port >= firstReserved && port <= lastReserved
		return reserved || port >= first && port <= last
	}
}

// findOwners updates s.owners. It searches /proc only for the sockets that are new.
func (s *Surveyor) findOwners(listening []sockets.Socket) {
	owners := map[sockets.Socket]sockets.Owner{}
	var appeared []sockets.Socket
	for _, socket := range listening {
		if owner, known := s.owners[socket]; known {
			owners[socket] = owner
		} else {
			appeared = append(appeared, socket)
		}
	}
	if len(appeared) > 0 {
		found := sockets.Owners(s.host, appeared)
		for _, socket := range appeared {
			owners[socket] = found[socket]
		}
	}
	s.owners = owners
}
