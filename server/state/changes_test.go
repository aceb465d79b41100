package state

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// commitRows commits rows without publishing them. If changesDNS is true, the transaction is recorded in the DNS change log.
func commitRows(t testing.TB, s *Store, changesDNS bool, rows ...any) {
	t.Helper()
	tx := s.Begin()
	for _, row := range rows {
		tx.Put(row)
	}
	if changesDNS {
		tx.PutCluster(&provisionrv1.Cluster{})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

func slotWithMachine(name, holder string) *provisionrv1.Slot {
	return &provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: name}, Holder: holder}
}

// Store.Changes returns the DNS-relevant rows that were published between two snapshots. It omits the pool "quiet", whose transaction
// is not marked as changing DNS, and the user, because no DNS records are derived from users.
func TestChanges(t *testing.T) {
	s := New()
	start := s.Read().Publication()
	first, second := slotWithMachine("a-1", "m-1"), slotWithMachine("a-1", "m-2")
	machine := &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: "m-1"}}
	claim := &provisionrv1.AddressClaim{Network: "n", Address: "10.0.0.1"}
	commitRows(t, s, true, first, machine)
	commitRows(t, s, false, &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "quiet"}})
	if rows, ok := s.Changes(start, s.Read()); !ok || len(rows) != 0 {
		t.Errorf("Changes before Publish = %v, %v; want no rows, true", rows, ok)
	}
	s.Publish()
	middle := s.Read()
	commitRows(t, s, true, second, machine, claim, &provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: "u"}})
	s.Publish()

	earlier := []Row{{Table: TableSlots, Name: "a-1"}, {Table: TableMachines, Name: "m-1"}}
	later := []Row{{Table: TableSlots, Name: "a-1", Before: first}, {Table: TableMachines, Name: "m-1"}, {Table: TableClaims, Name: "n/10.0.0.1"}}
	for _, tt := range []struct {
		after uint64
		until *Snapshot
		want  []Row
	}{
		{after: start, until: s.Read(), want: slices.Concat(earlier, later)},
		{after: start, until: middle, want: earlier},
		{after: middle.Publication(), until: s.Read(), want: later},
		{after: middle.Publication(), until: middle, want: nil},
	} {
		got, ok := s.Changes(tt.after, tt.until)
		if diff := cmp.Diff(tt.want, got, protocmp.Transform()); !ok || diff != "" && len(tt.want)+len(got) > 0 {
			t.Errorf("after %d: %v (-want +got):\n%s", tt.after, ok, diff)
		}
	}
	if _, ok := s.Changes(s.Read().Publication(), middle); ok {
		t.Error("Changes succeeded for a range that ends before it starts")
	}

	// A restore discards the history. Later changes are recorded again.
	var saved bytes.Buffer
	if err := s.Read().Save(&saved); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	if _, ok := s.Changes(middle.Publication(), s.Read()); ok {
		t.Error("Changes succeeded across a restore")
	}
	restored := s.Read().Publication()
	commitRows(t, s, true, first)
	s.Publish()
	if rows, ok := s.Changes(restored, s.Read()); !ok || len(rows) != 1 {
		t.Errorf("after a restore: %v, %v; want one row, true", rows, ok)
	}
}

// When the log exceeds MaxChanges, it drops the oldest publications, and never a part of a publication.
func TestChangesAreBounded(t *testing.T) {
	s := New()
	size := func(publication int) int { return publication % 97 }
	// A publication has 48 rows on average, so this overflows the log about three times.
	const publications = 3 * MaxChanges / 48
	for i := 1; i <= publications; i++ {
		var rows []any
		for n := range size(i) {
			rows = append(rows, slotWithMachine(fmt.Sprintf("s-%d", n), fmt.Sprint(i)))
		}
		commitRows(t, s, true, rows[:len(rows)/2]...)
		commitRows(t, s, true, rows[len(rows)/2:]...)
		s.Publish()
		if len(s.dnsChanges.rows) > MaxChanges {
			t.Fatalf("%d rows are remembered, want at most MaxChanges", len(s.dnsChanges.rows))
		}
	}
	known := 0
	for after := publications - 1; after >= 0; after-- {
		rows, ok := s.Changes(uint64(after), s.Read())
		if !ok {
			break
		}
		if known += size(after + 1); len(rows) != known {
			t.Fatalf("after %d: %d rows, want %d", after, len(rows), known)
		}
	}
	if known < MaxChanges/2 || known > MaxChanges {
		t.Errorf("%d rows are known, want between MaxChanges/2 and MaxChanges", known)
	}
	// A single publication that exceeds the limit discards the whole log.
	before := s.Read().Publication()
	tx := s.Begin()
	for n := range MaxChanges + 1 {
		tx.Put(slotWithMachine(fmt.Sprintf("s-%d", n), "x"))
	}
	tx.PutCluster(&provisionrv1.Cluster{})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	s.Publish()
	if _, ok := s.Changes(before, s.Read()); ok || len(s.dnsChanges.rows) != 0 {
		t.Errorf("after an oversized change the log has %d rows, want it empty and incomplete", len(s.dnsChanges.rows))
	}
}

// The log retains previous zones only up to MaxChangeSize bytes. Each change here retains just over 1 MiB, so three fit.
func TestChangesAreBoundedByOctets(t *testing.T) {
	s := New()
	change := func(i int) {
		commitRows(t, s, true, slotWithMachine("s", fmt.Sprint(i)),
			&provisionrv1.Zone{Metadata: &provisionrv1.Metadata{Name: "z"}, Spec: &provisionrv1.ZoneSpec{Domain: strings.Repeat("x", 1<<20)}})
	}
	for i := range 10 {
		change(i)
		s.Publish()
		if s.dnsChanges.size != sum(s.dnsChanges.sizes) || s.dnsChanges.size > MaxChangeSize || len(s.dnsChanges.rows) != len(s.dnsChanges.sizes) {
			t.Fatalf("size = %d, want the sum of %v and at most MaxChangeSize", s.dnsChanges.size, s.dnsChanges.sizes)
		}
	}
	last := s.Read().Publication()
	for before, known := range []bool{true, true, true, true, false} {
		if rows, ok := s.Changes(last-uint64(before), s.Read()); ok != known || ok && len(rows) != 2*before {
			t.Errorf("last %d publications: %d rows, ok = %v; want two rows each, ok = %v", before, len(rows), ok, known)
		}
	}
	// Six changes in one publication exceed the limit, which discards the whole log.
	for i := range 6 {
		change(i)
	}
	s.Publish()
	if _, ok := s.Changes(last, s.Read()); ok || s.dnsChanges.size != 0 {
		t.Errorf("after an oversized change the log has %d bytes, want it empty and incomplete", s.dnsChanges.size)
	}
}
