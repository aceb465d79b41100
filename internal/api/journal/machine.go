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
	// ReadTime bounds a command that does not follow.
	ReadTime = 20 * time.Second
	// maxListing bounds the list of a journal's units, and maxComplaint what is kept of standard error, in bytes.
	maxListing   = 1 << 20
	maxComplaint = 1 << 10
)

// Machine is the journal of one machine.
type Machine struct {
	API provisionrv1.MachineServiceClient
	// Name is its ID or slot.
	Name string
}

// Read passes on the entries of a query as they arrive, until each fails. When it returns, journalctl is ended.
func (m Machine) Read(ctx context.Context, q Query, each func([]Entry) error) error {
	timeout := ReadTime
	if q.Follow {
		timeout = MaxTime
	}
	var d Decoder
	return m.run(ctx, q.JSON(), timeout, func(piece []byte) error {
		return each(slices.DeleteFunc(d.Decode(piece), func(e Entry) bool { return q.Cursor != "" && e.Cursor == q.Cursor }))
	})
}

func (m Machine) run(ctx context.Context, command []string, timeout time.Duration, stdout func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := m.API.Exec(ctx, &provisionrv1.ExecRequest{Selector: m.Name, Command: command, Timeout: durationpb.New(timeout)})
	var complaint string
	var failure error
	for err == nil {
		var r *provisionrv1.ExecResponse
		r, err = stream.Recv()
		switch {
		case len(r.GetStdout()) > 0:
			err = stdout(r.GetStdout())
		case len(r.GetStderr()) > 0:
			complaint = text.Head(complaint+string(r.GetStderr()), maxComplaint)
		case r.GetError() != "":
			failure = errs.New(errs.Unavailable, "%s", text.Plain(r.GetError()))
		case r.GetExit() > 1, r.GetExit() == 1 && complaint != "": // Like grep, it exits with 1 if nothing matches.
			cause := cmp.Or(text.LastLine(text.Plain(complaint)), fmt.Sprint("exit code ", r.GetExit()))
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

// Unknown reports whether a unit has never written to the journal, and returns the name that was probably meant, if there is one among
// the journal's services and the given units. It reports false if it cannot tell.
func (m Machine) Unknown(ctx context.Context, unit string, others ...string) (meant string, unknown bool) {
	if last, err := m.output(ctx, "--unit="+unit, "--lines=1"); err != nil || last != "" {
		return "", false
	}
	listing, _ := m.output(ctx, "--field=_SYSTEMD_UNIT") // Without it, the others remain.
	services := slices.DeleteFunc(strings.Fields(text.Plain(listing)), func(name string) bool { return !strings.HasSuffix(name, ".service") })
	return nearest(unit, slices.Concat(others, slices.Sorted(slices.Values(services)))), true
}

// Short returns the name of a unit without the suffix that services do not need.
func Short(unit string) string { return strings.TrimSuffix(unit, ".service") }

// nearest returns the unit with the most similar name, or else one that contains the name, as postgresql@15-main does postgres.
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
