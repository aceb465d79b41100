package state

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ZoneRow is a stored zone, with its records packed separately.
type ZoneRow struct {
	Zone    *provisionrv1.Zone
	Records *Records
}

// GetMetadata returns the zone's metadata.
func (r *ZoneRow) GetMetadata() *provisionrv1.Metadata {
	if r == nil {
		return nil
	}
	return r.Zone.GetMetadata()
}

func packZone(z *provisionrv1.Zone) (*ZoneRow, error) {
	if len(z.GetSpec().GetRecords()) == 0 {
		return &ZoneRow{Zone: z}, nil
	}
	records, err := PackRecords(z.GetSpec().GetRecords())
	if err != nil {
		return nil, err
	}
	return &ZoneRow{Zone: WithoutRecords(z), Records: records}, nil
}

// whole returns the zone with its records.
func (r *ZoneRow) whole() *provisionrv1.Zone {
	if r.Records == nil {
		return r.Zone
	}
	z := WithoutRecords(r.Zone)
	// PackRecords encoded them, so decoding cannot fail.
	_ = proto.UnmarshalOptions{Merge: true}.Unmarshal(r.Records.wire, z.Spec)
	return z
}

// forEncoding returns a message that encodes like the whole zone, apart from field order. The records are attached as unknown fields, so it is
// only good for encoding.
func (r *ZoneRow) forEncoding() *provisionrv1.Zone {
	if r.Records == nil {
		return r.Zone
	}
	z := WithoutRecords(r.Zone)
	spec := z.Spec.ProtoReflect()
	spec.SetUnknown(slices.Concat(spec.GetUnknown(), r.Records.wire))
	return z
}

// WithoutRecords returns a shallow copy of a zone and its spec, without records.
func WithoutRecords(z *provisionrv1.Zone) *provisionrv1.Zone {
	out := ShallowCopy(z)
	if z.GetSpec() != nil {
		out.Spec = ShallowCopy(z.Spec)
		out.Spec.Records = nil
	}
	return out
}

// Zone returns the zone by its object name, without its records, or nil.
func (s *Snapshot) Zone(name string) *provisionrv1.Zone {
	if row := s.zoneRow(name); row != nil {
		return row.Zone
	}
	return nil
}

// Zones yields all zones by name, without their records.
func (s *Snapshot) Zones() iter.Seq[*provisionrv1.Zone] {
	return s.zonesAs(func(row *ZoneRow) *provisionrv1.Zone { return row.Zone })
}

// Records returns the static records of a zone by its object name; nil if it has none.
func (s *Snapshot) Records(zone string) *Records {
	if row := s.zoneRow(zone); row != nil {
		return row.Records
	}
	return nil
}

// WholeZone returns the zone with its records, which are decoded for the caller, or nil.
func (s *Snapshot) WholeZone(name string) *provisionrv1.Zone {
	if row := s.zoneRow(name); row != nil {
		return row.whole()
	}
	return nil
}

// WholeZones yields all zones by name as [Snapshot.WholeZone] returns them.
func (s *Snapshot) WholeZones() iter.Seq[*provisionrv1.Zone] { return s.zonesAs((*ZoneRow).whole) }

func (s *Snapshot) zonesAs(as func(*ZoneRow) *provisionrv1.Zone) iter.Seq[*provisionrv1.Zone] {
	return func(yield func(*provisionrv1.Zone) bool) {
		for row := range scan[*ZoneRow](s, TableZones, idIndex, nil) {
			if !yield(as(row)) {
				return
			}
		}
	}
}

func (s *Snapshot) zoneRow(name string) *ZoneRow { return get[*ZoneRow](s, TableZones, key(name)) }

// Signed reports whether a zone asks for DNSSEC.
func Signed(z *provisionrv1.Zone) bool {
	return z.GetSpec().GetDnssec() == "presigned" || z.GetSpec().GetDnssec() == "online"
}

// WithRecord returns a copy of a whole zone in which a name has the given record, or none if it is nil. It also reports whether
// the name had a record before.
func WithRecord(zone *provisionrv1.Zone, name string, record *provisionrv1.StaticRecord) (*provisionrv1.Zone, bool) {
	records := slices.Clone(zone.GetSpec().GetRecords())
	i := slices.IndexFunc(records, func(r *provisionrv1.StaticRecord) bool { return r.GetName() == name })
	if i < 0 {
		records = append(records, record)
	} else {
		records[i] = record
	}
	zone = ShallowCopy(zone)
	zone.Spec = ShallowCopy(zone.GetSpec())
	zone.Spec.Records = slices.DeleteFunc(records, func(r *provisionrv1.StaticRecord) bool { return r == nil })
	return zone, i >= 0
}
