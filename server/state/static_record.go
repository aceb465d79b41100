package state

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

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
