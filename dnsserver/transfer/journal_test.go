package transfer

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

func buildZone(t testing.TB, serial uint32, names int) *zone.Zone {
	t.Helper()
	cfg := zone.Config{Origin: "example.test", Serial: serial, TTL: 30, NS: []zone.NameServer{{Name: "ns.example.net"}}}
	for i := range names {
		cfg.Records = append(cfg.Records, zone.Address(fmt.Sprintf("host-%d.example.test", i), netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})))
	}
	z, err := zone.Build(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

func with(t testing.TB, z *zone.Zone, serial uint32, changes ...zone.Change) *zone.Zone {
	t.Helper()
	next, err := z.With(serial, changes)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func text(name string, size int) zone.Change {
	return zone.Change{Name: name, Records: []zone.Record{zone.Text(name, strings.Repeat("x", size))}}
}

// The journal never exceeds its size limit, and its entries are consecutive even if some versions are not added.
func TestJournalBound(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limit := rapid.IntRange(1, 5000).Draw(rt, "limit")
		j := NewJournal(limit)
		z := buildZone(t, rapid.Uint32().Draw(rt, "serial"), 10)
		for range rapid.IntRange(1, 40).Draw(rt, "versions") {
			name := fmt.Sprintf("t%d.example.test", rapid.IntRange(0, 3).Draw(rt, "name"))
			next := with(t, z, z.Serial()+rapid.Uint32Range(1, 1000).Draw(rt, "step"), text(name, rapid.IntRange(0, 2000).Draw(rt, "size")))
			if rapid.IntRange(0, 9).Draw(rt, "told") > 0 {
				j.Add(z, next, []string{name})
			}
			z = next
			size := 0
			for i, d := range j.deltas {
				for _, r := range d.records {
					size += sizeOf(r)
				}
				if i > 0 && j.deltas[i-1].to != d.from {
					rt.Fatalf("gap: a delta from serial %d follows a delta to serial %d", d.from, j.deltas[i-1].to)
				}
			}
			if size != j.size || size > limit {
				rt.Fatalf("the journal has %d octets, want its recorded size %d and at most %d", size, j.size, limit)
			}
		}
	})
}

func TestBetween(t *testing.T) {
	// The serials wrap.
	z := buildZone(t, 1<<32-2, 10)
	j := NewJournal(0)
	versions := []*zone.Zone{z}
	for i := range 4 {
		name := fmt.Sprintf("t%d.example.test", i)
		next := with(t, z, z.Serial()+1, text(name, 10))
		j.Add(z, next, []string{name})
		z = next
		versions = append(versions, z)
	}
	for i, from := range versions {
		for k, to := range versions {
			deltas, size, ok := j.between(from.Serial(), to.Serial())
			if ok != (i < k) || ok && (len(deltas) != k-i || size == 0) {
				t.Errorf("from %d to %d: %d deltas, %v; want one delta per version, and only forwards", from.Serial(), to.Serial(), len(deltas), ok)
			}
		}
	}
	if _, _, ok := j.between(77, z.Serial()); ok {
		t.Error("between found an unknown serial")
	}
	// Going back to an earlier serial, as after a restore, clears the journal.
	j.Add(z, versions[1], nil)
	if _, _, ok := j.between(versions[0].Serial(), versions[1].Serial()); ok {
		t.Error("the journal still has entries from before the restore")
	}
}

func TestNewer(t *testing.T) {
	for _, test := range []struct {
		a, b uint32
		want bool
	}{
		{1, 0, true}, {0, 1, false}, {0, 0, false},
		{0, 1<<32 - 1, true},                     // Serials wrap around.
		{1 << 31, 0, false}, {0, 1 << 31, false}, // Serials 2^31 apart are unordered.
		{1<<31 - 1, 0, true}, {1<<31 + 1, 0, false},
	} {
		if serialNewer(test.a, test.b) != test.want {
			t.Errorf("%d newer than %d: %v, want %v", test.a, test.b, !test.want, test.want)
		}
	}
}

// A difference contains only the changed records, and is rejected if it exceeds the size limit.
func TestDifference(t *testing.T) {
	before := buildZone(t, 1, 3000)
	after := with(t, before, 2, zone.Change{Name: "host-7.example.test"}, text("new.example.test", 5))
	for _, names := range [][]string{{"host-7.example.test", "NEW.example.test."}, nil} {
		d, fits := difference(before, after, names, 1000)
		var types []zone.Type
		for _, r := range d.records {
			types = append(types, r.Type)
		}
		if want := []zone.Type{zone.TypeSOA, zone.TypeA, zone.TypeSOA, zone.TypeTXT}; !fits || fmt.Sprint(types) != fmt.Sprint(want) {
			t.Errorf("%v: types %v, want %v", names, types, want)
		}
	}
	if _, fits := difference(before, buildZone(t, 2, 1), nil, 1000); fits {
		t.Error("a difference of 2999 names was reported to fit in 1000 octets")
	}
}

// An identical rebuild of a version keeps the journal. A rebuild with the same serial but different records clears it.
func TestRebuildWithSameSerial(t *testing.T) {
	first := buildZone(t, 1, 10)
	second := with(t, first, 2, text("a.example.test", 10))
	j := NewJournal(0)
	j.Add(first, second, nil)
	j.Add(second, with(t, second, 2), nil)
	if _, _, ok := j.between(1, 2); !ok {
		t.Error("the journal is empty after a version that is the same")
	}
	j.Add(second, with(t, second, 2, text("b.example.test", 10)), nil)
	if _, _, ok := j.between(1, 2); ok {
		t.Error("the journal leads to another version of the same serial")
	}
}

// recordCode reports only changes, so that a secondary that keeps refusing NOTIFY is logged once.
func TestRepeatedRefusalIsReportedOnce(t *testing.T) {
	n := notifyQueue{codes: map[target]zone.Rcode{}}
	for i, step := range []struct {
		code    zone.Rcode
		changed bool
	}{{zone.Success, false}, {zone.Refused, true}, {zone.Refused, false}, {zone.NotAuthoritative, true}, {zone.Success, true}, {zone.Success, false}} {
		if got := n.recordCode(target{origin: "example.test."}, step.code); got != step.changed {
			t.Errorf("answer %d: changed = %v, want %v", i, got, step.changed)
		}
	}
	if len(n.codes) > 0 {
		t.Error("a code is still stored after a success")
	}
}

// FuzzRequestSerial checks that requestSerial never panics, and never reads a serial from a message that is too short for an SOA
// record.
func FuzzRequestSerial(f *testing.F) {
	f.Add([]byte("\x00\x01\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x01a\x00\x00\xfb\x00\x01\xc0\x0c\x00\x06\x00\x01\x00\x00\x00\x00\x00\x16\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, msg []byte) {
		var q zone.Query
		if verdict := zone.Parse(msg, &q); verdict == zone.Drop || verdict == zone.Fail {
			return
		}
		if _, ok := requestSerial(msg); ok && len(msg) < wire.Header+len(q.Name())+wire.QuestionTail+1+wire.Fixed+22 {
			t.Fatalf("read a serial from %x", msg)
		}
	})
}
