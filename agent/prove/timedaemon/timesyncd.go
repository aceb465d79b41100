package timedaemon

import (
	"cmp"
	"context"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// timesyncdSource returns the server that systemd-timesyncd uses. It has no offset, because the daemon knows only the offset from
// before its last correction.
func timesyncdSource(ctx context.Context, h *host.Host) (Source, error) {
	lines, err := outputLines(ctx, h, "timedatectl", "show-timesync")
	if err != nil {
		return Source{}, err
	}
	property := map[string]string{}
	var asked []string
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		property[name] = value
		if strings.HasSuffix(name, "NTPServers") && name != "FallbackNTPServers" {
			asked = append(asked, strings.Fields(value)...)
		}
	}
	// NTPMessage is missing until a server has answered.
	if address := property["ServerAddress"]; address != "" && property["NTPMessage"] != "" {
		return Source{Name: cmp.Or(property["ServerName"], address), Address: address}, nil
	}
	if len(asked) == 0 {
		asked = strings.Fields(property["FallbackNTPServers"])
	}
	return Source{}, noSource("systemd-timesyncd", asked)
}
