package state

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func putUsers(t *testing.T, s *Store, names ...string) *Snapshot {
	t.Helper()
	tx := s.Begin()
	for _, name := range names {
		tx.Put(&provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: name}})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	s.Publish()
	return s.Read()
}

// Diff lists the rows that differ between the snapshot second and another snapshot. It can do so only if both share a recent entry of
// the write log; otherwise known is false.
func TestDiff(t *testing.T) {
	s := New()
	first := putUsers(t, s, "a")
	forked := putUsers(t, s.Fork(), "f")
	tx := s.Begin()
	tx.Put(&provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: "aborted"}})
	tx.Abort()
	second := putUsers(t, s, "b", "c", "b")
	for name, tt := range map[string]struct {
		other *Snapshot
		want  []string
		known bool
	}{
		"itself":        {other: second, known: true},
		"an older one":  {other: first, want: []string{"b", "c"}, known: true},
		"a newer one":   {other: putUsers(t, s, "d"), want: []string{"d"}, known: true},
		"a fork":        {other: forked, want: []string{"b", "c", "f"}, known: true},
		"another store": {other: putUsers(t, New(), "a", "b", "c", "b"), known: false},
		"an empty one":  {other: New().Read(), known: false},
		// The log retains only two segments.
		"too far away": {other: putUsers(t, s, slices.Repeat([]string{"e"}, 2*writeSegmentLength)...), known: false},
	} {
		rows, known := second.Diff(tt.other.Mark())
		var got []string
		for _, w := range rows {
			got = append(got, w.Name())
		}
		if slices.Sort(got); known != tt.known || !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, %t, want %v, %t", name, got, known, tt.want, tt.known)
		}
	}
}

func TestReaderThatKeepsUpAlwaysGetsADiff(t *testing.T) {
	s := New()
	before := putUsers(t, s, "a")
	for _, name := range []string{"b", "c", "d"} {
		after := putUsers(t, s, slices.Repeat([]string{name}, writeSegmentLength)...)
		if rows, known := after.Diff(before.Mark()); !known || len(rows) != 1 || rows[0].Name() != name {
			t.Errorf("got %v, %t, want %s", rows, known, name)
		}
		before = after
	}
}

func TestDiffProofsNamesTheMachinesOnce(t *testing.T) {
	s := New()
	prove := func(machines ...string) *Snapshot {
		tx := s.Begin()
		for _, id := range machines {
			tx.Put(&provisionrv1.Proof{Machine: id, Assumption: "clock", Observer: id})
			tx.Put(&provisionrv1.Proof{Machine: id, Assumption: "peer.dns", Observer: "m-9"})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		s.Publish()
		return s.Read()
	}
	before := prove("m-1").Mark()
	if rows, known := prove("m-2").DiffProofs(before); !known || len(rows) != 1 || rows[0].Name() != "m-2" {
		t.Errorf("got %v, %t, want m-2", rows, known)
	}
}
