// Package sockets finds the machine's listening sockets and their processes in /proc.
package sockets

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// Socket is an address on which a program waits for clients.
type Socket struct {
	netip.AddrPort
	// Protocol is tcp or udp.
	Protocol string
	// link is the target of its descriptors in /proc.
	link string
}

// Listening returns the machine's listening sockets, those of TCP first.
func Listening(h *host.Host) (all []Socket, err error) {
	for _, table := range []string{"tcp", "tcp6", "udp", "udp6"} {
		file, err := os.Open(filepath.Join(h.Root, "/proc/net", table))
		if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(table, "6") {
			continue
		}
		if err != nil {
			return nil, err
		}
		lines := bufio.NewScanner(file)
		for lines.Scan() {
			if s, ok := parse(table[:3], lines.Text()); ok {
				all = append(all, s)
			}
		}
		if err := errors.Join(lines.Err(), file.Close()); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// parse parses a line of /proc/net/tcp or udp (proc(5)). It reports false unless the socket is listening or, for UDP, unconnected.
func parse(protocol, line string) (Socket, bool) {
	listenState := map[string]string{"tcp": "0A", "udp": "07"}
	f := strings.Fields(line)
	if len(f) < 10 || f[3] != listenState[protocol] {
		return Socket{}, false
	}
	var raw []byte
	var port uint16
	if _, err := fmt.Sscanf(f[1], "%x:%x", &raw, &port); err != nil || len(raw)%4 != 0 {
		return Socket{}, false
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	address, ok := netip.AddrFromSlice(raw)
	return Socket{netip.AddrPortFrom(address, port), protocol, "socket:[" + f[9] + "]"}, ok
}

// Owner is a process. Service is empty unless it belongs to a systemd service.
type Owner struct{ Program, Service string }

// Owners returns the first process, by ID, that has each socket. Processes that end meanwhile are passed over.
func Owners(h *host.Host, all []Socket) map[Socket]Owner {
	owners, wanted := map[Socket]Owner{}, map[string]Socket{}
	for _, s := range all {
		wanted[s.link] = s
	}
	processes, _ := filepath.Glob(filepath.Join(h.Root, "/proc/[0-9]*"))
	// Glob sorts lexically, so a stable sort by length puts the PIDs in numeric order.
	slices.SortStableFunc(processes, func(a, b string) int { return cmp.Compare(len(a), len(b)) })
	for _, process := range processes {
		if len(wanted) == 0 {
			break
		}
		descriptors, _ := os.ReadDir(process + "/fd")
		for _, d := range descriptors {
			link, _ := os.Readlink(process + "/fd/" + d.Name())
			if s, ok := wanted[link]; ok {
				if owners[s] = ownerAt(process); owners[s].Program != "" {
					delete(wanted, link)
				}
			}
		}
	}
	return owners
}

// ownerAt describes the process with this directory in /proc.
func ownerAt(dir string) Owner {
	comm, _ := os.ReadFile(dir + "/comm")
	groups, _ := os.ReadFile(dir + "/cgroup")
	owner := Owner{Program: strings.TrimSpace(string(comm))}
	for group := range strings.FieldsSeq(string(groups)) {
		if strings.HasSuffix(group, ".service") {
			owner.Service = path.Base(group)
		}
	}
	return owner
}
