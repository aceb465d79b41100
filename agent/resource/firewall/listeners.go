package firewall

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// listener is a port on which a program waits for other hosts.
type listener struct {
	port     uint32
	protocol string
	// socket is the target of its descriptors in /proc.
	socket string
}

// listeners returns the machine's listeners by port, each once.
func listeners(h *host.Host) (all []listener, err error) {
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
			if l, ok := parseListener(table[:3], lines.Text()); ok {
				all = append(all, l)
			}
		}
		if err := errors.Join(lines.Err(), file.Close()); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(all, func(a, b listener) int { return cmp.Compare(a.port, b.port) })
	return slices.CompactFunc(all, func(a, b listener) bool { return a.port == b.port && a.protocol == b.protocol }), nil
}

// parseListener reads a line of /proc/net/tcp or udp (proc(5)). It rejects connections, and sockets on loopback.
func parseListener(protocol, line string) (listener, bool) {
	waiting := map[string]string{"tcp": "0A", "udp": "07"}
	f := strings.Fields(line)
	if len(f) < 10 || f[3] != waiting[protocol] {
		return listener{}, false
	}
	var raw []byte
	var number uint16
	if _, err := fmt.Sscanf(f[1], "%x:%x", &raw, &number); err != nil || len(raw)%4 != 0 {
		return listener{}, false
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	address, ok := netip.AddrFromSlice(raw)
	return listener{uint32(number), protocol, "socket:[" + f[9] + "]"}, ok && !address.IsLoopback()
}

// programsOf names the first process, by ID, that has each listener's socket. Processes that end meanwhile are passed over.
func programsOf(h *host.Host, all []listener) map[string]string {
	names := map[string]string{}
	for _, l := range all {
		names[l.socket] = ""
	}
	processes, _ := filepath.Glob(filepath.Join(h.Root, "/proc/[0-9]*"))
	slices.SortStableFunc(processes, func(a, b string) int { return cmp.Compare(len(a), len(b)) })
	for _, process := range processes {
		descriptors, _ := os.ReadDir(process + "/fd")
		for _, d := range descriptors {
			socket, _ := os.Readlink(process + "/fd/" + d.Name())
			if name, wanted := names[socket]; wanted && name == "" {
				comm, _ := os.ReadFile(process + "/comm")
				names[socket] = strings.TrimSpace(string(comm))
			}
		}
	}
	return names
}
