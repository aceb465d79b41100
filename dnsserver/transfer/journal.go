package transfer

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// DefaultJournalSize bounds the differences that are kept of one zone, in octets.
const DefaultJournalSize = 4 << 20

// A delta is the difference between two versions of a zone: the old SOA, the removed records, the new SOA and the added records, in
// IXFR order and format but uncompressed.
type delta struct {
	from, to uint32
	records  []byte
}

// Journal holds the latest differences of one zone, each from one published version to the next. It is safe for concurrent use.
type Journal struct {
	limit int

	mu sync.Mutex
	// deltas follow each other without a gap; size is their octets.
	deltas []delta
	size   int
}

// NewJournal returns a journal of at most limit octets, which drops its oldest entries first. Zero means [DefaultJournalSize].
func NewJournal(limit int) *Journal {
	if limit <= 0 {
		limit = DefaultJournalSize
	}
	return &Journal{limit: limit}
}

// Add appends the difference between two versions of the zone. Names lists the owners that may differ, and the apex is always
// included; if it is nil, the whole zones are compared. A difference that does not follow the journal's last version, as after a
// restore, resets the journal. An identical rebuild of a version does not.
func (j *Journal) Add(from, to *zone.Zone, names []string) {
	// Differences are useless beyond a generous estimate of the whole zone's size.
	limit := min(j.limit, 4<<10+512*to.Len())
	var d delta
	fits := false
	if from != nil && from.Origin() == to.Origin() && (newer(to.Serial(), from.Serial()) || to.Serial() == from.Serial()) {
		d, fits = difference(from, to, names, limit)
	}
	if fits && d.from == d.to {
		if len(d.records) == len(appendRecord(appendRecord(nil, from.SOA()), to.SOA())) {
			return
		}
		fits = false // IXFR cannot express a change within one serial.
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !fits || len(j.deltas) > 0 && j.deltas[len(j.deltas)-1].to != d.from {
		j.deltas, j.size = nil, 0
	}
	if !fits {
		return
	}
	j.deltas = append(j.deltas, d)
	j.size += len(d.records)
	drop := 0
	for ; j.size > limit; drop++ {
		j.size -= len(j.deltas[drop].records)
		j.deltas[drop].records = nil
	}
	j.deltas = j.deltas[drop:]
}

// between returns the differences from one serial to another and their size in octets, or false if they are not all kept.
func (j *Journal) between(from, to uint32) (deltas []delta, size int, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	first := slices.IndexFunc(j.deltas, func(d delta) bool { return d.from == from })
	if first < 0 {
		return nil, 0, false
	}
	for i, d := range j.deltas[first:] {
		size += len(d.records)
		if d.to == to {
			// The journal clears what it drops, so the caller gets a copy.
			return slices.Clone(j.deltas[first : first+i+1]), size, true
		}
	}
	return nil, 0, false
}

// newer reports whether serial a is greater than b (RFC 1982 section 3.2). Serials 2^31 apart are unordered.
func newer(a, b uint32) bool { return a != b && a-b < 1<<31 }

// difference compares two versions at the given names. It reports whether the difference is at most limit octets.
func difference(from, to *zone.Zone, names []string, limit int) (delta, bool) {
	if names == nil {
		names = owners(from, to)
	}
	d := delta{from: from.Serial(), to: to.Serial(), records: appendRecord(nil, from.SOA())}
	added := appendRecord(nil, to.SOA())
	compare := func(name string) {
		before, after := recordsOf(from, name), recordsOf(to, name)
		for len(before) > 0 || len(after) > 0 {
			switch order := compareFirst(before, after); {
			case order < 0:
				d.records = appendRecord(d.records, before[0])
				before = before[1:]
			case order > 0:
				added = appendRecord(added, after[0])
				after = after[1:]
			default:
				before, after = before[1:], after[1:]
			}
		}
	}
	apex := string(appendName(nil, to.Origin()))
	compare(to.Origin())
	seen := map[string]bool{apex: true}
	var buf []byte
	for _, name := range names {
		if buf = appendName(buf[:0], name); seen[string(buf)] {
			continue
		}
		seen[string(buf)] = true
		compare(name)
		if len(d.records)+len(added) > limit {
			return delta{}, false
		}
	}
	d.records = slices.Concat(d.records, added)
	return d, len(d.records) <= limit
}

// recordsOf returns the records of a name, sorted, without the SOA.
func recordsOf(z *zone.Zone, name string) []zone.Record {
	var records []zone.Record
	for r := range z.Records(name) {
		if r.Type != zone.TypeSOA {
			records = append(records, r)
		}
	}
	slices.SortFunc(records, compareRecords)
	return records
}

// compareFirst compares the first records of two sorted lists, of which one may be empty.
func compareFirst(a, b []zone.Record) int {
	switch {
	case len(a) == 0:
		return 1
	case len(b) == 0:
		return -1
	}
	return compareRecords(a[0], b[0])
}

// compareRecords compares records of one name. A different TTL makes a different record, so that the change is transferred.
func compareRecords(a, b zone.Record) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.TTL, b.TTL), bytes.Compare(a.Data, b.Data))
}

// owners returns the names of both versions, some more than once.
func owners(zones ...*zone.Zone) []string {
	names := []string{}
	for _, z := range zones {
		for r := range z.All() {
			if len(names) == 0 || names[len(names)-1] != r.Name {
				names = append(names, r.Name)
			}
		}
	}
	return names
}
