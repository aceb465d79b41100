package timedaemon

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// The columns of `chronyc -c sources` and `chronyc -c tracking`, which are in the order that chronyc(1) describes.
const (
	sourceMode, sourceState, sourceName, sourcePoll, sourceReach, sourceAge, sourceColumns = 0, 1, 2, 4, 5, 6, 10
	trackingOffset, trackingLeap, trackingColumns                                          = 4, 13, 14
)

// chronySource returns the time source that chrony has selected, with chrony's estimate of the offset if that is recent.
func chronySource(ctx context.Context, h *host.Host) (Source, error) {
	lines, err := outputLines(ctx, h, "chronyc", "-c", "-m", "tracking", "sources -a")
	if err != nil {
		return Source{}, err
	}
	tracking, rows := strings.Split(lines[0], ","), sourceRows(lines[1:])
	if len(tracking) < trackingColumns {
		return Source{}, errors.New("cannot understand the output of `chronyc -c tracking`")
	}
	names := configuredNames(ctx, h, rows)
	// A source stays selected after it has fallen silent. Its reach is 0 once it has missed eight polls.
	i := slices.IndexFunc(rows, func(row []string) bool { return row[sourceState] == "*" && row[sourceReach] != "0" })
	if i < 0 {
		if i = slices.IndexFunc(rows, hasJustBegun); i < 0 {
			return Source{}, noSource("chrony", names)
		}
		return Source{Name: names[i], Address: rows[i][sourceName]}, nil
	}
	offset, offsetErr := time.ParseDuration(tracking[trackingOffset] + "s")
	poll, pollErr := strconv.ParseFloat(rows[i][sourcePoll], 64)
	age, ageErr := strconv.ParseFloat(rows[i][sourceAge], 64)
	if err := errors.Join(offsetErr, pollErr, ageErr); err != nil {
		return Source{}, fmt.Errorf("cannot understand the output of chronyc: %w", err)
	}
	// A source can answer while chrony discards every sample. The poll interval is a power of two, in seconds.
	recent := age <= max(8*math.Exp2(poll), time.Minute.Seconds())
	source := Source{Name: names[i], Offset: offset, HasOffset: recent && tracking[trackingLeap] != "Not synchronised"}
	if !isReferenceClock(rows[i]) {
		source.Address = rows[i][sourceName]
	} else if !source.HasOffset {
		return Source{}, noSource("chrony", names)
	}
	return source, nil
}

func sourceRows(lines []string) (rows [][]string) {
	for _, line := range lines {
		if row := strings.Split(line, ","); len(row) >= sourceColumns {
			rows = append(rows, row)
		}
	}
	return rows
}

func isReferenceClock(row []string) bool { return row[sourceMode] == "#" }

// hasJustBegun reports whether a server has given only its first one to three answers; the reach has a bit for each. chrony needs some
// seconds after its start to select a source, and a machine should neither wait for that nor lose its readiness to a restart.
func hasJustBegun(row []string) bool {
	return !isReferenceClock(row) && row[sourceState] == "?" && slices.Contains([]string{"1", "3", "7"}, row[sourceReach])
}

// configuredNames returns the name that each source has in chrony's configuration. It falls back to the addresses if the list has
// changed meanwhile, or if chronyc lacks the option -N, as it does before version 4.
func configuredNames(ctx context.Context, h *host.Host, rows [][]string) []string {
	lines, err := outputLines(ctx, h, "chronyc", "-c", "-N", "-m", "sources -a")
	if named := sourceRows(lines); err == nil && len(named) == len(rows) {
		rows = named
	}
	names := make([]string, len(rows))
	for i, row := range rows {
		if names[i] = row[sourceName]; isReferenceClock(row) {
			names[i] = "the reference clock " + names[i]
		}
	}
	return names
}
