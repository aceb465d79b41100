package state

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Limits on the history kept for [Store.Changes].
const (
	// MaxChanges is the maximum number of changed rows.
	MaxChanges = 8192
	// MaxChangeSize limits the total encoded size, in bytes, of the zones and pools that the history retains in [Row.Before].
	MaxChangeSize = 4 << 20
)

// dnsTables are the tables that DNS records are derived from.
const dnsTables = TablePools | TableMachines | TableSlots | TableClaims | TableZones | TableNetworks | TableMembers

// Row records one write or deletion in a table that DNS records are derived from.
type Row struct {
	Table Table
	// Name is the object's name, or NETWORK/ADDRESS for a claim.
	Name string
	// Before is the previous row, a [ZoneRow] for a zone. It is nil for a new row and, to save memory, for machines.
	Before any
}

// dnsChangeLog is a bounded log of the recent writes that affect DNS, so that zones can be updated incrementally. Writes are grouped by
// publication, which is the sequence number of the snapshot that made them visible.
type dnsChangeLog struct {
	mu sync.Mutex
	// rows[i] belongs to publication number[i], in ascending order, and retains sizes[i] bytes. size is their sum.
	rows   []Row
	number []uint64
	sizes  []int
	size   int
	// The log is complete for all publications after since.
	since uint64
	// pending contains committed rows that are not published yet. lost is set if pending rows were discarded, as when they exceed the
	// limits.
	pending     []Row
	pendingSize int
	lost        bool
}

// Publication returns the snapshot's sequence number, for [Store.Changes].
func (s *Snapshot) Publication() uint64 { return s.publication }

// Changes returns the rows that changed DNS after a publication and up to a snapshot, oldest first. It reports false if the history is
// incomplete, as after a restore.
func (s *Store) Changes(after uint64, until *Snapshot) ([]Row, bool) {
	c := &s.dnsChanges
	c.mu.Lock()
	defer c.mu.Unlock()
	if after < c.since || after > until.publication {
		return nil, false
	}
	first, _ := slices.BinarySearch(c.number, after+1)
	last, _ := slices.BinarySearch(c.number, until.publication+1)
	return slices.Clone(c.rows[first:last]), true
}

func (c *dnsChangeLog) add(rows []Row) {
	for _, row := range rows {
		c.pendingSize += row.size()
	}
	overflows := len(c.pending)+len(rows) > MaxChanges || c.pendingSize > MaxChangeSize
	if c.lost || overflows {
		c.forget()
		return
	}
	c.pending = append(c.pending, rows...)
}

// forget discards the history at the next publication.
func (c *dnsChangeLog) forget() { c.pending, c.pendingSize, c.lost = nil, 0, true }

// size estimates the bytes that a row retains. Only zones and pools are counted, because they can be a thousand times larger than other
// rows.
func (r Row) size() int {
	switch before := r.Before.(type) {
	case *ZoneRow:
		return proto.Size(before.Zone) + before.Records.Size()
	case *provisionrv1.Pool:
		return proto.Size(before)
	}
	return 0
}

// publish assigns the pending rows to a publication, and drops the oldest publications beyond the limits.
func (c *dnsChangeLog) publish(publication uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending, lost := c.pending, c.lost
	c.pending, c.pendingSize, c.lost = nil, 0, false
	if lost {
		c.rows, c.number, c.sizes = nil, nil, nil
		c.size = 0
		c.since = publication
		return
	}
	old := len(c.rows)
	for _, row := range pending {
		size := row.size()
		c.rows = append(c.rows, row)
		c.number = append(c.number, publication)
		c.sizes = append(c.sizes, size)
		c.size += size
	}
	drop := 0
	if over := len(c.rows) - MaxChanges; over > 0 {
		// Drop an extra quarter of the limit, so that the slices are not shifted at every publication.
		drop = min(over+MaxChanges/4, old)
	}
	// This loop cannot reach the new rows, because add has checked that they alone are within the limit.
	for left := c.size - sum(c.sizes[:drop]); left > MaxChangeSize; drop++ {
		left -= c.sizes[drop]
	}
	if drop > 0 {
		// Drop whole publications only: extend the cut to the last row of the publication that it falls in.
		c.since = c.number[drop-1]
		drop, _ = slices.BinarySearch(c.number, c.since+1)
		c.size -= sum(c.sizes[:drop])
		c.rows = slices.Delete(c.rows, 0, drop)
		c.number = slices.Delete(c.number, 0, drop)
		c.sizes = slices.Delete(c.sizes, 0, drop)
	}
}

func sum(sizes []int) (n int) {
	for _, size := range sizes {
		n += size
	}
	return n
}

// recordDNSChange records the current version of a row about to be replaced or deleted. It stops at one more than MaxChanges, which is enough to
// detect overflow.
func (tx *Tx) recordDNSChange(t Table, row any) {
	if t&dnsTables == 0 || len(tx.rows) > MaxChanges {
		return
	}
	change := Row{Table: t}
	if claim, ok := row.(*provisionrv1.AddressClaim); ok {
		change.Name = claim.GetNetwork() + "/" + claim.GetAddress()
		change.Before = get[any](&tx.Snapshot, t, claimKey(claim.GetNetwork(), claim.GetAddress()))
	} else if named, ok := row.(named); ok {
		change.Name = named.GetMetadata().GetName()
		if t != TableMachines {
			change.Before = get[any](&tx.Snapshot, t, key(change.Name))
		}
	}
	tx.rows = append(tx.rows, change)
}
