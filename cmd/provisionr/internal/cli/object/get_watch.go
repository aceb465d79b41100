package object

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// WatchedKinds are the kinds that `get --follow` and `wait` support.
var WatchedKinds = []string{"pools", "machines", "slots", "zones", "networks", "providers", "vpns", "vpn-peers", "workflows", "workflow-runs"}

// Set maps names to objects. An entry is replaced only when its object changes, so comparing pointers detects changes.
type Set map[string]proto.Message

// Watch calls visit with the selected objects of a kind, initially and after each change, until it returns true or an error.
func Watch(ctx context.Context, c *session.Client, r Resource, f GetFlags, names []string, visit func(Set) (bool, error)) error {
	selector, err := f.selector(r)
	if err != nil {
		return err
	}
	objects, v := Set{}, r.View()
	for delta, err := range c.Watch(ctx, &provisionrv1.WatchRequest{Kinds: []string{r.Name}, Pool: f.pool}) {
		switch {
		case err != nil:
			return err
		case delta.GetPut() != nil:
			id, m := spec.Name(delta.GetPut()), spec.Message(delta.GetPut())
			gone := delta.GetPut().GetMachine().GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
			named := len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return v.HasName(m, name) })
			hidden := gone && !f.gone
			if !named || hidden || !selector.Matches(m) {
				delete(objects, id)
			} else if !proto.Equal(objects[id], m) {
				objects[id] = m
			}
		case delta.GetRemoved() != nil:
			delete(objects, delta.GetRemoved().GetName())
		case delta.GetRelist():
			clear(objects)
		default: // A bookmark: the set is up to date.
			if done, err := visit(objects); done || err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// objectChange is an object that was added to the selection, modified, or removed from it.
type objectChange struct {
	event       string
	object, old proto.Message
}

func runWatch(ctx context.Context, c *session.Client, s render.Streams, r Resource, f GetFlags, names []string) error {
	v := r.View()
	var write func([]objectChange) error
	switch f.output.Format {
	case "json":
		write = func(changes []objectChange) error { return writeChangeLines(s.Out, changes) }
	case "table":
		v.Header = v.Header[:v.Wide]
		fallthrough
	case "wide":
		write = (&watchTable{out: s.Out, view: v}).write
	default:
		return errs.New(errs.Invalid, "cannot watch as %q", f.output.Format).WithHint("with --follow, -o takes table, wide, json")
	}
	var before Set
	return Watch(ctx, c, r, f, names, func(now Set) (bool, error) {
		changes := changesBetween(before, now)
		slices.SortStableFunc(changes, func(a, b objectChange) int { return fold.Compare(v.Name(a.object), v.Name(b.object)) })
		before = maps.Clone(now)
		return false, write(changes)
	})
}

func changesBetween(before, now Set) []objectChange {
	var changes []objectChange
	for id, m := range before {
		if now[id] == nil {
			changes = append(changes, objectChange{"removed", m, nil})
		}
	}
	for id, m := range now {
		if old := before[id]; old == nil {
			changes = append(changes, objectChange{"added", m, nil})
		} else if old != m {
			changes = append(changes, objectChange{"modified", m, old})
		}
	}
	return changes
}

func writeChangeLines(w io.Writer, changes []objectChange) error {
	for _, c := range changes {
		object, err := spec.MarshalJSON(c.object)
		if err == nil {
			err = json.NewEncoder(w).Encode(map[string]any{"event": c.event, "object": json.RawMessage(object)})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watchTable prints the rows of a table as they arrive. Its columns can widen, but never shrink.
type watchTable struct {
	out  io.Writer
	view render.View
	// widest has the longest text of each column so far.
	widest []string
}

// write prints a row for each change that is visible in the table's columns. The first call also prints the header. Later calls use
// w.widest as an unprinted header, which keeps the columns aligned.
func (w *watchTable) write(changes []objectChange) error {
	skip, columns := 1, len(w.view.Header)
	if w.widest == nil {
		skip, w.widest = 0, append([]string{"EVENT   "}, w.view.Header...)
	}
	t := render.Table{Header: w.widest}
	for _, c := range changes {
		if row := w.view.Row(c.object)[:columns]; c.old == nil || !slices.Equal(row, w.view.Row(c.old)[:columns]) {
			t.Add(append([]any{c.event}, row...)...)
		}
	}
	lines := t.Lines(render.Colours(w.out))[skip:]
	for _, row := range t.Rows {
		for i, c := range row {
			if len(c.Text) > len(w.widest[i]) {
				w.widest[i] = c.Text
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}
	_, err := fmt.Fprintln(w.out, strings.Join(lines, "\n"))
	return err
}
