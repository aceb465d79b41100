package timedaemon

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// The columns of `ntpq -p`, as ntpq(1) describes them.
const peerName, peerReference, peerType, peerReach, peerOffset, peerColumns = 0, 1, 3, 6, 8, 10

// ntpdSource returns the time source that ntpd has selected, which ntpq marks with "*".
func ntpdSource(ctx context.Context, h *host.Host) (Source, error) {
	lines, err := outputLines(ctx, h, "ntpq", "-n", "-w", "-p")
	if err != nil {
		return Source{}, err
	}
	// The table has a heading of two lines, and a row with a long name continues on the next line.
	cells := strings.Fields(strings.Join(lines[min(2, len(lines)):], " "))
	var asked []string
	for row := range slices.Chunk(cells, peerColumns) {
		// LOCL is the machine's own clock, which proves nothing about itself.
		if len(row) < peerColumns || row[peerType] == "l" && row[peerReference] == ".LOCL." {
			continue
		}
		name := strings.TrimLeft(row[peerName], "*+-#.")
		offset, err := time.ParseDuration(row[peerOffset] + "ms")
		if err != nil || !strings.HasPrefix(row[peerName], "*") || row[peerReach] == "0" {
			asked = append(asked, name)
			continue
		}
		source := Source{Name: name, Offset: offset, HasOffset: true}
		// A reference clock has a name, or an address in 127.127.0.0/16.
		if address, err := netip.ParseAddr(name); err == nil && !address.IsLoopback() {
			source.Address = name
		}
		return source, nil
	}
	return Source{}, noSource("ntpd", asked)
}
