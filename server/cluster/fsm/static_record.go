package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// setRecord edits the zone as it is now, so that concurrent changes of different names all survive.
func (a *applier) setRecord(c *raftlogv1.SetRecord) *errs.Error {
	present := a.WholeZone(c.GetZone())
	if present == nil {
		return notFound("zone", c.GetZone())
	}
	zone, existed := state.WithRecord(present, c.GetName(), c.GetRecord())
	switch {
	case c.GetRecord() == nil && !existed:
		return notFound("static record", c.GetName())
	case len(zone.GetSpec().GetRecords()) > maxObjects:
		return full("records in the zone")
	}
	return a.applyObjects([]*provisionrv1.Object{state.ObjectOf(zone)}, nil)
}
