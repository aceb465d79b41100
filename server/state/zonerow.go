package state

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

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

// written returns a message that encodes like the whole zone, apart from field order. The records are attached as unknown fields, so it is
// only good for encoding.
func (r *ZoneRow) written() *provisionrv1.Zone {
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

// ShallowCopy returns a message whose fields may be assigned. Its submessages, lists and maps are shared with m and must not be
// modified. Zones and runs hold megabytes, which makes proto.Clone too expensive for each of their changes.
func ShallowCopy[M proto.Message](m M) M {
	out := m.ProtoReflect().New()
	ShareFields(out.Interface(), m)
	out.SetUnknown(m.ProtoReflect().GetUnknown())
	return out.Interface().(M)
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

// ShareFields sets every field that is set in from in to, which has the same type. Nested messages and lists are shared, not
// copied, so neither side may modify them afterwards.
func ShareFields(to, from proto.Message) {
	into := to.ProtoReflect()
	from.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		into.Set(f, v)
		return true
	})
}

// Signed reports whether a zone asks for DNSSEC.
func Signed(z *provisionrv1.Zone) bool {
	return z.GetSpec().GetDnssec() == "presigned" || z.GetSpec().GetDnssec() == "online"
}
