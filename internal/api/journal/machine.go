package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// ReadTime is the timeout of a journalctl command without --follow.
	ReadTime = 20 * time.Second
	// maxListing and maxStderr limit, in bytes, how much is buffered of a list of units and of standard error.
	maxListing = 1 << 20
	maxStderr  = 1 << 10
)

// Machine reads the systemd journal of one machine by running journalctl there through the Exec API.
type Machine struct {
	API provisionrv1.MachineServiceClient
	// Name is the machine's ID or slot name.
	Name string
}

// Read calls onEntries with the entries that match q as they arrive, omitting the entry at q.Cursor. It stops early if the callback
// returns an error. journalctl is terminated when Read returns.
func (m Machine) Read(ctx context.Context, q Query, onEntries func([]Entry) error) error {
	timeout := ReadTime
	if q.Follow {
		timeout = MaxTime
	}
	var d Decoder
	return m.run(ctx, q.JSON(), timeout, func(piece []byte) error {
		return onEntries(slices.DeleteFunc(d.Decode(piece), func(e Entry) bool { return q.Cursor != "" && e.Cursor == q.Cursor }))
	})
}

// run executes a journalctl command on the machine, and passes each piece of its standard output to the callback stdout.
func (m Machine) run(ctx context.Context, command []string, timeout time.Duration, stdout func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := m.API.Exec(ctx, &provisionrv1.ExecRequest{Selector: m.Name, Command: command, Timeout: durationpb.New(timeout)})
	var stderr string
	var failure error
	for err == nil {
		var r *provisionrv1.ExecResponse
		r, err = stream.Recv()
		switch {
		case len(r.GetStdout()) > 0:
			err = stdout(r.GetStdout())
		case len(r.GetStderr()) > 0:
			stderr = text.Head(stderr+string(r.GetStderr()), maxStderr)
		case r.GetError() != "":
			failure = errs.New(errs.Unavailable, "%s", text.Plain(r.GetError()))
		case r.GetExit() > 1, r.GetExit() == 1 && stderr != "": // Like grep, journalctl exits with 1 if nothing matches.
			cause := cmp.Or(text.LastLine(text.Plain(stderr)), fmt.Sprint("exit code ", r.GetExit()))
			failure = errs.New(errs.Unavailable, "journalctl failed: %s", cause)
		}
	}
	if errors.Is(err, io.EOF) {
		return failure
	}
	return err
}

func (m Machine) output(ctx context.Context, flags ...string) (string, error) {
	var out []byte
	err := m.run(ctx, append([]string{"journalctl", "--no-pager", "--quiet"}, flags...), ReadTime, func(piece []byte) error {
		out = append(out, piece[:min(len(piece), maxListing-len(out))]...)
		return nil
	})
	return string(out), err
}

// Unknown reports whether a unit has never written to the journal. If so, it also suggests a similar name, if it finds one among the
// journal's services and otherUnits. It reports false if the journal cannot be read.
func (m Machine) Unknown(ctx context.Context, unit string, otherUnits ...string) (suggestion string, unknown bool) {
	if last, err := m.output(ctx, "--unit="+unit, "--lines=1"); err != nil || last != "" {
		return "", false
	}
	listing, _ := m.output(ctx, "--field=_SYSTEMD_UNIT") // On failure, only otherUnits are searched.
	services := slices.DeleteFunc(strings.Fields(text.Plain(listing)), func(name string) bool { return !strings.HasSuffix(name, ".service") })
	return nearest(unit, slices.Concat(otherUnits, slices.Sorted(slices.Values(services)))), true
}

// Short returns the name of a unit without the optional suffix ".service".
func Short(unit string) string { return strings.TrimSuffix(unit, ".service") }

// nearest returns the unit with the most similar name, or else a unit whose name contains the given one: "postgres" finds
// "postgresql@15-main". It returns "" if there is no such unit, or if the name matches a unit exactly.
func nearest(unit string, units []string) string {
	unit = Short(unit)
	var names []string
	for _, u := range units {
		names = append(names, Short(u))
	}
	if slices.Contains(names, unit) {
		return ""
	}
	meant := text.Nearest(unit, names)
	if i := slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, unit) }); meant == "" && i >= 0 {
		return names[i]
	}
	return meant
}
