package gcetest

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

type disk struct {
	*compute.Disk
	zone             string
	created, deleted time.Time
	deleting         bool
	cachedJSON       map[string]any
}

// entry returns the disk as an item of a list. It caches the JSON, because large lists are frequent.
func (d *disk) entry() entry {
	if d.cachedJSON == nil {
		generic, _ := toGenericJSON(d.Disk)
		d.cachedJSON, _ = generic.(map[string]any)
	}
	return entry{"zones/" + d.zone, d.cachedJSON}
}

func (d *disk) key() string { return d.zone + "/disks/" + d.Name }

// createDisk creates the nth disk of a new instance, or attaches the existing disk that wanted.Source names. user is the instance's
// self link.
func (s *Server) createDisk(now time.Time, p *insertPlan, n int, wanted *compute.AttachedDisk, user string) *compute.AttachedDisk {
	if wanted.Source != "" {
		existing := s.disksByKey[strings.TrimPrefix(s.link(wanted.Source), s.link("zones/"))]
		existing.Users = []string{user}
		existing.LastAttachTimestamp = now.Format(timeFormat)
		existing.cachedJSON = nil
		return attachedDisk(existing, n, wanted)
	}
	init := wanted.InitializeParams
	d := &disk{zone: p.zone, created: now, Disk: &compute.Disk{
		Kind: "compute#disk", Id: s.nextID(), Name: diskName(p.wanted.Name, n, wanted), SizeGb: p.diskSizes[n], Labels: init.Labels, Status: "READY",
		CreationTimestamp: now.Format(timeFormat), Zone: s.link("zones/" + p.zone), Users: []string{user}, ProvisionedIops: init.ProvisionedIops,
		ProvisionedThroughput: init.ProvisionedThroughput, LabelFingerprint: fingerprint(1), PhysicalBlockSizeBytes: 4096,
		Type: s.link(cmp.Or(init.DiskType, "zones/"+p.zone+"/diskTypes/pd-standard")),
	}}
	if init.SourceImage != "" {
		d.SourceImage = s.link(init.SourceImage)
	}
	d.SelfLink = s.link("zones/" + p.zone + "/disks/" + d.Name)
	s.disks = append(s.disks, d)
	s.disksByKey[d.key()] = d
	return attachedDisk(d, n, wanted)
}

func attachedDisk(d *disk, n int, wanted *compute.AttachedDisk) *compute.AttachedDisk {
	return &compute.AttachedDisk{
		Kind: "compute#attachedDisk", AutoDelete: wanted.AutoDelete, Boot: wanted.Boot, DeviceName: cmp.Or(wanted.DeviceName, d.Name),
		DiskSizeGb: d.SizeGb,
		Index:      int64(n), Interface: "SCSI", Mode: "READ_WRITE", Type: "PERSISTENT", Source: d.SelfLink,
	}
}

func (s *Server) removeDisk(d *disk, now time.Time) {
	d.deleted = now
	delete(s.disksByKey, d.key())
}

// listedDisks returns the disks that a list shows. Lists lag, so these are the disks that existed a moment ago.
func (s *Server) listedDisks(c *call) []entry {
	at := c.now.Add(-s.config.Lag - c.stale)
	var all []*disk
	for _, d := range s.disks {
		wasDeleted := !d.deleted.IsZero() && !d.deleted.After(at)
		if d.created.After(at) || wasDeleted {
			continue
		}
		if zone := c.path["zone"]; zone == "" || zone == d.zone {
			all = append(all, d)
		}
	}
	slices.SortStableFunc(all, func(a, b *disk) int { return strings.Compare(a.key(), b.key()) })
	list := make([]entry, len(all))
	for i, d := range all {
		list[i] = d.entry()
	}
	return list
}

func (s *Server) listDisks(c *call) (any, *apiError) { return s.list(c, "diskList", s.listedDisks(c)) }

func (s *Server) aggregateDisks(c *call) (any, *apiError) {
	return s.aggregate(c, "diskAggregatedList", "disks", s.listedDisks(c))
}

func (s *Server) getDisk(c *call) (any, *apiError) {
	d := s.disksByKey[c.path["zone"]+"/disks/"+c.path["disk"]]
	if d == nil {
		return nil, notFound(s.link("zones/" + c.path["zone"] + "/disks/" + c.path["disk"]))
	}
	return d.Disk, nil
}

func (s *Server) deleteDisk(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	if _, apiErr := s.getDisk(c); apiErr != nil {
		return nil, apiErr
	}
	d := s.disksByKey[c.path["zone"]+"/disks/"+c.path["disk"]]
	switch {
	case len(d.Users) > 0:
		return nil, errorf(400, "resourceInUseByAnotherResource", "The disk resource '%s' is already being used by '%s'",
			d.SelfLink[len(linkBase):], d.Users[0])
	case d.deleting:
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", d.SelfLink[len(linkBase):])
	}
	o := s.startOperation(c.now, "delete", "zones/"+d.zone, d.SelfLink, d.Id, c.query.Get("requestId"))
	o.begin = func(time.Time) *opError { d.deleting, d.Status, d.cachedJSON = true, "DELETING", nil; return nil }
	o.finish = func(now time.Time) *opError { s.removeDisk(d, now); return nil }
	s.recordRequestID(c, o)
	return o.Operation, nil
}

func (s *Server) resizeDisk(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	if _, apiErr := s.getDisk(c); apiErr != nil {
		return nil, apiErr
	}
	var wanted compute.DisksResizeRequest
	if err := json.Unmarshal(c.raw, &wanted); err != nil {
		return nil, errorf(400, "parseError", "Parse Error")
	}
	d := s.disksByKey[c.path["zone"]+"/disks/"+c.path["disk"]]
	if wanted.SizeGb <= d.SizeGb {
		return nil, errorf(400, "invalid", "Requested disk size %d GB must be larger than the present %d GB", wanted.SizeGb, d.SizeGb)
	}
	o := s.startOperation(c.now, "resize", "zones/"+d.zone, d.SelfLink, d.Id, c.query.Get("requestId"))
	o.begin = func(time.Time) *opError { return nil }
	o.finish = func(time.Time) *opError { d.SizeGb, d.cachedJSON = wanted.SizeGb, nil; return nil }
	s.recordRequestID(c, o)
	return o.Operation, nil
}
