package state

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Records contains a DNS zone's static records. They stay encoded, without pointers, because a cluster has many and reads few. Records
// is immutable, and nil is empty.
type Records struct {
	// wire is an encoded ZoneSpec that holds only the records, in their original order.
	wire []byte
	// sorted holds the records' offsets in wire, sorted by name.
	sorted []uint32
}

// Protobuf field numbers of ZoneSpec and StaticRecord, for reading fields without decoding the message.
const (
	zoneSpecRecords = 3

	recordName, recordAddresses, recordCname = 1, 2, 3
)

// PackRecords packs records. Equal records give equal bytes.
func PackRecords(records []*provisionrv1.StaticRecord) (*Records, error) {
	if len(records) == 0 {
		return nil, nil
	}
	wire, err := encodeRecords(records)
	if err != nil {
		return nil, err
	}
	r := &Records{wire: wire, sorted: make([]uint32, 0, len(records))}
	for offset := range r.offsets() {
		r.sorted = append(r.sorted, offset)
	}
	slices.SortFunc(r.sorted, func(a, b uint32) int {
		return cmp.Or(bytes.Compare(r.name(a), r.name(b)), cmp.Compare(a, b))
	})
	return r, nil
}

func encodeRecords(records []*provisionrv1.StaticRecord) ([]byte, error) {
	wire, err := proto.MarshalOptions{Deterministic: true}.Marshal(&provisionrv1.ZoneSpec{Records: records})
	if err != nil {
		return nil, fmt.Errorf("cannot pack static records: %w", err)
	}
	return wire, nil
}

// Len returns the number of records.
func (r *Records) Len() int {
	if r == nil {
		return 0
	}
	return len(r.sorted)
}

// Size returns the encoded size in bytes.
func (r *Records) Size() int {
	if r == nil {
		return 0
	}
	return len(r.wire)
}

// All yields a copy of each record, in the original order.
func (r *Records) All() iter.Seq[*provisionrv1.StaticRecord] {
	return func(yield func(*provisionrv1.StaticRecord) bool) {
		for offset := range r.offsets() {
			if !yield(r.decode(offset)) {
				return
			}
		}
	}
}

// Named returns the record of a name, decoded for the caller, or nil.
func (r *Records) Named(name string) *provisionrv1.StaticRecord {
	if offset, ok := r.find(name); ok {
		return r.decode(offset)
	}
	return nil
}

// Has reports whether there is a record of a name.
func (r *Records) Has(name string) bool {
	_, ok := r.find(name)
	return ok
}

// Same reports whether r holds exactly these records.
func (r *Records) Same(records []*provisionrv1.StaticRecord) bool {
	if r.Len() != len(records) {
		return false
	}
	wire, err := encodeRecords(records)
	switch {
	case err != nil || len(wire) != r.Size():
		return false
	case r == nil || bytes.Equal(r.wire, wire):
		return true
	}
	// Equal records may encode unknown fields in a different order.
	i := 0
	for have := range r.All() {
		if !proto.Equal(have, records[i]) {
			return false
		}
		i++
	}
	return true
}

// Changed yields the names whose records differ in after, sorted.
func (r *Records) Changed(after *Records) iter.Seq[string] {
	return func(yield func(string) bool) {
		if r == after {
			return
		}
		// Walk both sorted lists together. order is negative for a name that only r has, and positive for a name that only after has.
		var i, j int
		for i < r.Len() || j < after.Len() {
			var order int
			switch {
			case i == r.Len():
				order = 1
			case j == after.Len():
				order = -1
			default:
				order = bytes.Compare(r.name(r.sorted[i]), after.name(after.sorted[j]))
			}
			switch {
			case order < 0:
				if !yield(string(r.name(r.sorted[i]))) {
					return
				}
				i++
			case order > 0:
				if !yield(string(after.name(after.sorted[j]))) {
					return
				}
				j++
			default:
				if !bytes.Equal(r.record(r.sorted[i]), after.record(after.sorted[j])) && !yield(string(r.name(r.sorted[i]))) {
					return
				}
				i, j = i+1, j+1
			}
		}
	}
}

// Addresses yields each address with its record's offset for [Records.NameAt]. It skips aliases.
func (r *Records) Addresses() iter.Seq2[uint32, netip.Addr] {
	return func(yield func(uint32, netip.Addr) bool) {
		for offset := range r.offsets() {
			record := r.record(offset)
			if len(field(record, recordCname)) > 0 {
				continue
			}
			for number, text := range fields(record) {
				if number != recordAddresses {
					continue
				}
				// The address was validated before the zone was stored.
				if addr, err := netip.ParseAddr(string(text)); err == nil && !yield(offset, addr) {
					return
				}
			}
		}
	}
}

// NameAt returns the name of the record at an offset.
func (r *Records) NameAt(offset uint32) string { return string(r.name(offset)) }

// offsets yields the records' offsets.
func (r *Records) offsets() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for offset := 0; r != nil && offset < len(r.wire); {
			n := protowire.ConsumeFieldValue(zoneSpecRecords, protowire.BytesType, r.wire[offset+1:])
			if n < 0 || !yield(uint32(offset)) {
				return
			}
			offset += 1 + n
		}
	}
}

// record returns the encoded record at an offset, without its one-byte tag and its length.
func (r *Records) record(offset uint32) []byte {
	record, _ := protowire.ConsumeBytes(r.wire[offset+1:])
	return record
}

func (r *Records) name(offset uint32) []byte { return field(r.record(offset), recordName) }

func (r *Records) decode(offset uint32) *provisionrv1.StaticRecord {
	record := &provisionrv1.StaticRecord{}
	// PackRecords encoded it, so decoding cannot fail.
	_ = proto.Unmarshal(r.record(offset), record)
	return record
}

// find returns the offset of the first record with a name.
func (r *Records) find(name string) (uint32, bool) {
	if r == nil {
		return 0, false
	}
	i, found := slices.BinarySearchFunc(r.sorted, name, func(offset uint32, name string) int {
		// Neither conversion copies.
		switch have := r.name(offset); {
		case string(have) < name:
			return -1
		case string(have) == name:
			return 0
		}
		return 1
	})
	if !found {
		return 0, false
	}
	return r.sorted[i], true
}

// field returns the bytes of the first field of a number, or nil.
func field(message []byte, number protowire.Number) []byte {
	for n, value := range fields(message) {
		if n == number {
			return value
		}
	}
	return nil
}

// fields yields the length-delimited fields of a message.
func fields(message []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for len(message) > 0 {
			number, kind, n := protowire.ConsumeTag(message)
			if n < 0 {
				return
			}
			size := protowire.ConsumeFieldValue(number, kind, message[n:])
			if size < 0 {
				return
			}
			if kind == protowire.BytesType {
				if value, _ := protowire.ConsumeBytes(message[n:]); !yield(number, value) {
					return
				}
			}
			message = message[n+size:]
		}
	}
}
