package transfer

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// DefaultJournalSize bounds the differences that are kept of one zone, in octets.
const DefaultJournalSize = 4 << 20

// A delta is the difference between two versions of a zone: the old SOA, the removed records, the new SOA and the added records, in
// IXFR order. size is their octets without compression.
type delta struct {
	from, to uint32
	records  []zone.Record
	size     int
}

// Journal stores the latest differences between consecutive versions of one zone, for incremental transfers (IXFR). It is safe for
// concurrent use.
type Journal struct {
	limit int

	mu sync.Mutex
	// deltas are consecutive, oldest first. size is their total size in octets.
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

// Add appends the difference between two versions of the zone. Only the apex and the owner names in names are compared. If names is
// nil, the whole zones are compared.
//
// If from is not the journal's last version, as after a restore, the older entries are discarded. If from and to have the same serial
// and contents, the journal is unchanged.
func (j *Journal) Add(from, to *zone.Zone, names []string) {
	// Differences are useless beyond a generous estimate of the whole zone's size.
	limit := min(j.limit, 4<<10+512*to.Len())
	var d delta
	fits := false
	// There is no usable difference for the first version, for another zone, or if the serial went backwards.
	if from != nil && from.Origin() == to.Origin() && (serialNewer(to.Serial(), from.Serial()) || to.Serial() == from.Serial()) {
		d, fits = difference(from, to, names, limit)
	}
	if fits && d.from == d.to {
		if len(d.records) == 2 {
			return // There are only the two SOA records, so nothing changed.
		}
		fits = false // IXFR cannot express a change within one serial.
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	hasGap := len(j.deltas) > 0 && j.deltas[len(j.deltas)-1].to != d.from
	// The older entries do not lead to the new version, so secondaries need a full transfer.
	if !fits || hasGap {
		j.deltas, j.size = nil, 0
	}
	if !fits {
		return
	}
	j.deltas = append(j.deltas, d)
	j.size += d.size
	drop := 0
	for ; j.size > limit; drop++ {
		j.size -= j.deltas[drop].size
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
		size += d.size
		if d.to == to {
			// Return a copy, because Add clears the entries that it drops.
			return slices.Clone(j.deltas[first : first+i+1]), size, true
		}
	}
	return nil, 0, false
}

// serialNewer reports whether serial a is greater than b (RFC 1982 section 3.2). Serials 2^31 apart are unordered.
func serialNewer(a, b uint32) bool { return a != b && a-b < 1<<31 }

// difference compares two versions at the given names. It reports whether the difference is at most limit octets.
func difference(from, to *zone.Zone, names []string, limit int) (delta, bool) {
	if names == nil {
		names = owners(from, to)
	}
	d := delta{from: from.Serial(), to: to.Serial(), size: sizeOf(from.SOA()) + sizeOf(to.SOA())}
	// appendMissing appends the records that are not in others to dst, and adds their size to d.size.
	appendMissing := func(dst, records, others []zone.Record) []zone.Record {
		for _, r := range records {
			if _, found := slices.BinarySearchFunc(others, r, compareRecords); !found && r.Type != zone.TypeSOA {
				dst, d.size = append(dst, r), d.size+sizeOf(r)
			}
		}
		return dst
	}
	removed, added := []zone.Record{from.SOA()}, []zone.Record{to.SOA()}
	seen := map[string]bool{}
	for _, name := range append([]string{to.Origin()}, names...) {
		if name = dns.CanonicalName(name); seen[name] {
			continue
		}
		seen[name] = true
		before := slices.SortedFunc(from.Records(name), compareRecords)
		after := slices.SortedFunc(to.Records(name), compareRecords)
		removed = appendMissing(removed, before, after)
		added = appendMissing(added, after, before)
		if d.size > limit {
			return delta{}, false
		}
	}
	d.records = slices.Concat(removed, added)
	return d, true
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
