package watch

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/api/query"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Row is a stored object with a name and a version.
type Row interface {
	proto.Message
	GetMetadata() *provisionrv1.Metadata
}

// watchedKind is one kind of object within a watch.
type watchedKind struct {
	name     string
	table    state.Table
	example  proto.Message
	selector query.Selector
	// rows is nil for events, which are appended and never change.
	rows func(*state.Snapshot) iter.Seq[Row]
	// incremental is true if it is enough to compare the rows that were written, instead of scanning the table. That requires that rows
	// yields the stored rows in order of name, and that their listed form does not depend on the rest of the snapshot.
	incremental bool
}

// kindIn returns the watchedKind for a table whose rows all yields.
func kindIn[T Row](table state.Table, all func(*state.Snapshot) iter.Seq[T]) watchedKind {
	var example T
	incremental := table&(state.TablePools|state.TableZones|state.TableRuns) == 0
	return watchedKind{table: table, example: example, incremental: incremental, rows: func(s *state.Snapshot) iter.Seq[Row] {
		return func(yield func(Row) bool) { all(s)(func(row T) bool { return yield(row) }) }
	}}
}

// watchedKinds returns the kinds that a request names, each with the request's selectors.
func watchedKinds(req *provisionrv1.WatchRequest) ([]watchedKind, error) {
	known := map[string]watchedKind{
		"pools":         kindIn(state.TablePools, (*state.Snapshot).Pools),
		"machines":      kindIn(state.TableMachines, (*state.Snapshot).Machines),
		"slots":         kindIn(state.TableSlots, (*state.Snapshot).Slots),
		"members":       kindIn(state.TableMembers, (*state.Snapshot).Members),
		"zones":         kindIn(state.TableZones, (*state.Snapshot).Zones),
		"networks":      kindIn(state.TableNetworks, (*state.Snapshot).Networks),
		"providers":     kindIn(state.TableProviders, (*state.Snapshot).Providers),
		"vpns":          kindIn(state.TableVpns, (*state.Snapshot).Vpns),
		"vpn-peers":     kindIn(state.TableVpnPeers, (*state.Snapshot).VpnPeers),
		"workflows":     kindIn(state.TableWorkflows, (*state.Snapshot).Workflows),
		"workflow-runs": kindIn(state.TableRuns, (*state.Snapshot).Runs),
		"events":        {table: state.TableEvents, example: &provisionrv1.Event{}},
	}
	names := req.Kinds
	if len(names) == 0 {
		names = []string{"pools", "machines"}
	}
	var kinds []watchedKind
	for _, name := range names {
		k, ok := known[name]
		if !ok {
			return nil, errs.New(errs.Invalid, "cannot watch %q", name).WithHint("kinds are %s", strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		selector, err := query.NewSelector(k.example.ProtoReflect().Descriptor(), req.LabelSelector, req.FieldSelector)
		if err != nil {
			return nil, errs.New(errs.Invalid, "cannot watch %s: %w", name, err).WithHint("%s", errs.HintOf(err))
		}
		k.name, k.selector = name, selector
		kinds = append(kinds, k)
	}
	return kinds, nil
}
