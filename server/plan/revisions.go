package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Between lists the fields that differ between two revisions of a pool.
func Between(snapshot *state.Snapshot, from, to *provisionrv1.Revision) []*provisionrv1.FieldChange {
	as := func(r *provisionrv1.Revision) *provisionrv1.Object {
		return state.ObjectOf(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: r.GetPool()}, Spec: r.GetSpec()})
	}
	return slices.Concat(spec.Diff(as(from), as(to)), secretFields(snapshot, from, to), settingsFields(snapshot, snapshot, from, to),
		lockFields(snapshot, from, to))
}

// settingsFields describes how the network's settings differ between two revisions of a pool, each of its own state.
func settingsFields(before, after *state.Snapshot, from, to *provisionrv1.Revision) []*provisionrv1.FieldChange {
	settings := func(s *state.Snapshot, r *provisionrv1.Revision) *provisionrv1.Object {
		return state.ObjectOf(&provisionrv1.Network{Spec: state.Settings(r, s.NetworkOf(s.PoolAt(s.Pool(r.GetPool()), r.GetGeneration())))})
	}
	fields := spec.Diff(settings(before, from), settings(after, to))
	for _, f := range fields {
		f.Path = "network" + strings.TrimPrefix(f.Path, "spec")
	}
	return fields
}

// secretFields describes the secrets whose values differ between two revisions of a pool, by their revisions.
func secretFields(snapshot *state.Snapshot, from, to *provisionrv1.Revision) (fields []*provisionrv1.FieldChange) {
	for _, name := range state.ChangedSecrets(from, to) {
		revision := func(r *provisionrv1.Revision) string {
			return fmt.Sprintf("revision %d", snapshot.SecretRevision(r, name))
		}
		fields = append(fields, &provisionrv1.FieldChange{Path: "secrets[" + name + "]", Before: revision(from), After: revision(to)})
	}
	return fields
}

// keptSecrets tells of the secrets of which a revision of a pool does not use the current value.
func keptSecrets(snapshot *state.Snapshot, r *provisionrv1.Revision) (notes []string) {
	for _, name := range slices.Sorted(maps.Keys(r.GetSecrets())) {
		notes = append(notes, fmt.Sprintf("the pool keeps revision %d of secret %s, not the current %d, until you run `provisionr secret set %s`",
			r.GetSecrets()[name], name, snapshot.Secret(name).GetRevision(), name))
	}
	return notes
}
