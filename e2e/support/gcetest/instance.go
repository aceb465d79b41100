package gcetest

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

// instance is a virtual machine. Deleted ones are retained for stale lists.
type instance struct {
	*compute.Instance
	zone             string
	created, deleted time.Time
	deleting         bool
	resets, starts   int
	health           string
	serialPort       string
	request          *compute.Instance
	cachedJSON       map[string]any
}

func (i *instance) entry() entry {
	if i.cachedJSON == nil {
		generic, _ := toGenericJSON(i.Instance)
		i.cachedJSON, _ = generic.(map[string]any)
	}
	return entry{"zones/" + i.zone, i.cachedJSON}
}

// set changes an instance, whose JSON is then regenerated.
func (i *instance) set(change func(*compute.Instance)) {
	change(i.Instance)
	i.cachedJSON = nil
}

func (s *Server) lookUpInstance(c *call) (*instance, *apiError) {
	name := c.path["instance"]
	if i := s.byName[c.path["zone"]+"/"+name]; i != nil {
		return i, nil
	}
	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		for _, i := range s.byName {
			if i.Id == id && i.zone == c.path["zone"] {
				return i, nil
			}
		}
	}
	return nil, notFound(s.link("zones/" + c.path["zone"] + "/instances/" + name))
}

func (s *Server) getInstance(c *call) (any, *apiError) {
	i, apiErr := s.lookUpInstance(c)
	if apiErr != nil {
		return nil, apiErr
	}
	return i.entry().body, nil
}

// listedInstances returns the instances that a list shows. Lists lag, so these are the instances that existed a moment ago.
func (s *Server) listedInstances(c *call) []entry {
	at := c.now.Add(-s.config.Lag - c.stale)
	var all []entry
	for _, i := range s.instances {
		wasDeleted := !i.deleted.IsZero() && !i.deleted.After(at)
		if i.created.After(at) || wasDeleted {
			continue
		}
		if zone := c.path["zone"]; zone == "" || zone == i.zone {
			all = append(all, i.entry())
		}
	}
	slices.SortStableFunc(all, func(a, b entry) int {
		return cmp.Or(strings.Compare(a.scope, b.scope), strings.Compare(text(a.body["name"]), text(b.body["name"])))
	})
	return all
}

func (s *Server) listInstances(c *call) (any, *apiError) {
	return s.list(c, "instanceList", s.listedInstances(c))
}

func (s *Server) aggregateInstances(c *call) (any, *apiError) {
	return s.aggregate(c, "instanceAggregatedList", "instances", s.listedInstances(c))
}

func (s *Server) insertInstance(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	var wanted compute.Instance
	if apiErr := c.decode(&wanted); apiErr != nil {
		return nil, apiErr
	}
	zone := c.path["zone"]
	if s.byName[zone+"/"+wanted.Name] != nil {
		return nil, errorf(409, "alreadyExists", "The resource 'projects/%s/zones/%s/instances/%s' already exists", s.project, zone, wanted.Name)
	}
	p, apiErr := s.planInsert(zone, &wanted)
	if apiErr != nil {
		return nil, apiErr
	}
	id := s.nextID()
	link := s.link("zones/" + zone + "/instances/" + wanted.Name)
	o := s.startOperation(c.now, "insert", "zones/"+zone, link, id, c.query.Get("requestId"))
	var made *instance
	o.begin = func(now time.Time) *opError {
		if s.byName[zone+"/"+wanted.Name] != nil {
			return &opError{"RESOURCE_ALREADY_EXISTS", 409, "The resource '" + link[len(linkBase):] + "' already exists"}
		}
		if metric := s.exceededQuota(p); metric != "" {
			return &opError{
				"QUOTA_EXCEEDED", 403,
				fmt.Sprintf("Quota '%s' exceeded.  Limit: %.1f in region %s.", metric, s.quotaLimit(p.region, metric), p.region),
			}
		}
		made = s.create(now, p, id, link)
		return nil
	}
	o.finish = func(now time.Time) *opError {
		if made.deleting || !made.deleted.IsZero() {
			return &opError{"RESOURCE_OPERATION_ABORTED", 409, "The instance was deleted while it was created"}
		}
		if left, bounded := s.capacityOf(zone, p.machineType.Name, p.spot); bounded {
			if left <= 0 {
				for n, d := range made.Disks {
					d.AutoDelete = wanted.Disks[n].Source == "" // a failed insert deletes the disks that it created
				}
				s.removeInstance(made, now)
				return &opError{
					"ZONE_RESOURCE_POOL_EXHAUSTED", 503,
					fmt.Sprintf("The zone '%s' does not have enough resources available to fulfill the request.  "+
						"Try a different zone, or try again later.", zone),
				}
			}
			s.consumeCapacity(zone, p.machineType.Name, p.spot)
		}
		made.set(func(i *compute.Instance) { i.Status, i.LastStartTimestamp = "RUNNING", now.Format(timeFormat) })
		made.serialPort += s.config.Boot
		return nil
	}
	s.recordRequestID(c, o)
	return o.Operation, nil
}

func operationOf(o *operation) any {
	if o == nil {
		return nil
	}
	return o.Operation
}

// insertPlan is a validated instances.insert request.
type insertPlan struct {
	wanted      *compute.Instance
	zone        string
	region      string
	machineType *compute.MachineType
	subnetwork  *compute.Subnetwork
	spot        bool
	diskSizes   []int64
}

// create adds an instance in the PROVISIONING state.
func (s *Server) create(now time.Time, p *insertPlan, id uint64, link string) *instance {
	made := *p.wanted
	made.Kind, made.Id, made.SelfLink = "compute#instance", id, link
	made.Zone = s.link("zones/" + p.zone)
	made.Status = "PROVISIONING"
	made.CreationTimestamp = now.Format(timeFormat)
	made.Fingerprint, made.LabelFingerprint = fingerprint(id), fingerprint(id)
	made.MachineType = p.machineType.SelfLink
	made.CpuPlatform = "Unknown CPU Platform"
	scheduling := compute.Scheduling{}
	if made.Scheduling != nil {
		scheduling = *made.Scheduling
	}
	restart := !p.spot
	scheduling.ProvisioningModel = cmp.Or(scheduling.ProvisioningModel, "STANDARD")
	scheduling.AutomaticRestart = &restart
	scheduling.Preemptible = p.spot
	scheduling.OnHostMaintenance = "MIGRATE"
	if p.spot || len(p.machineType.Accelerators) > 0 {
		scheduling.OnHostMaintenance = "TERMINATE"
	}
	made.Scheduling = &scheduling
	made.NetworkInterfaces = []*compute.NetworkInterface{s.networkInterface(p)}
	made.Disks = nil
	for n, d := range p.wanted.Disks {
		made.Disks = append(made.Disks, s.createDisk(now, p, n, d, link))
	}
	if made.Metadata == nil {
		made.Metadata = &compute.Metadata{}
	}
	metadata := *made.Metadata
	metadata.Kind, metadata.Fingerprint = "compute#metadata", fingerprint(id)
	made.Metadata = &metadata
	tags := compute.Tags{Fingerprint: fingerprint(id)}
	if made.Tags != nil {
		tags.Items = made.Tags.Items
	}
	made.Tags = &tags
	i := &instance{Instance: &made, zone: p.zone, created: now, request: p.wanted}
	s.instances = append(s.instances, i)
	s.byName[p.zone+"/"+made.Name] = i
	return i
}

func (s *Server) networkInterface(p *insertPlan) *compute.NetworkInterface {
	nic := *p.wanted.NetworkInterfaces[0]
	nic.Kind, nic.Name = "compute#networkInterface", "nic0"
	nic.Network, nic.Subnetwork = p.subnetwork.Network, p.subnetwork.SelfLink
	nic.Fingerprint = fingerprint(1)
	nic.StackType = cmp.Or(nic.StackType, "IPV4_ONLY")
	defer func() { s.usedAddresses[nic.NetworkIP] = true }()
	s.addresses++
	if nic.StackType == "IPV6_ONLY" {
		nic.Ipv6AccessType, nic.Ipv6Address = p.subnetwork.Ipv6AccessType, fmt.Sprintf("fd20:0:6::%x", s.addresses)
	} else if nic.NetworkIP == "" {
		nic.NetworkIP = s.nextFreeAddress(p.subnetwork.IpCidrRange)
	}
	if nic.StackType == "IPV4_IPV6" && p.subnetwork.Ipv6AccessType == "INTERNAL" {
		nic.Ipv6AccessType, nic.Ipv6Address = p.subnetwork.Ipv6AccessType, fmt.Sprintf("fd20:0:1::%x", s.addresses)
	}
	if len(nic.Ipv6AccessConfigs) > 0 {
		access := *nic.Ipv6AccessConfigs[0]
		access.ExternalIpv6 = fmt.Sprintf("2001:db8::%x", s.addresses)
		nic.Ipv6AccessConfigs = []*compute.AccessConfig{&access}
	}
	nic.AccessConfigs = nil
	for _, a := range p.wanted.NetworkInterfaces[0].AccessConfigs {
		access := *a
		access.Kind = "compute#accessConfig"
		access.NatIP = cmp.Or(a.NatIP, fmt.Sprintf("203.0.113.%d", 1+s.addresses%254))
		access.NetworkTier = cmp.Or(a.NetworkTier, "PREMIUM")
		nic.AccessConfigs = append(nic.AccessConfigs, &access)
	}
	return &nic
}

// nextFreeAddress returns the next unused address of a range, wrapping around at its end.
func (s *Server) nextFreeAddress(cidr string) string {
	prefix := netip.MustParsePrefix(cidr)
	a := s.lastAddress[cidr]
	if !a.IsValid() {
		a = prefix.Addr().Next()
	}
	for range 1 << (32 - prefix.Bits()) {
		if a = a.Next(); !prefix.Contains(a.Next()) {
			a = prefix.Addr().Next().Next()
		}
		if !s.usedAddresses[a.String()] {
			break
		}
	}
	s.lastAddress[cidr] = a
	return a.String()
}

func fingerprint(n uint64) string {
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%08x", n))
}

func (s *Server) deleteInstance(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	i, apiErr := s.lookUpInstance(c)
	if apiErr != nil {
		return nil, apiErr
	}
	if i.DeletionProtection {
		return nil, errorf(400, "invalid", "Invalid resource usage: 'Resource cannot be deleted if it's protected against deletion.'")
	}
	if i.deleting {
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", i.SelfLink[len(linkBase):])
	}
	o := s.startOperation(c.now, "delete", "zones/"+i.zone, i.SelfLink, i.Id, c.query.Get("requestId"))
	o.begin = func(time.Time) *opError {
		i.deleting = true
		i.set(func(i *compute.Instance) { i.Status = "STOPPING" })
		return nil
	}
	o.finish = func(now time.Time) *opError {
		s.removeInstance(i, now)
		return nil
	}
	s.recordRequestID(c, o)
	return o.Operation, nil
}

// resetInstance increments the instance's reset counter. The instance stays RUNNING throughout.
func (s *Server) resetInstance(c *call) (any, *apiError) {
	i, apiErr := s.lookUpInstance(c)
	if apiErr != nil {
		return nil, apiErr
	}
	if i.Status != "RUNNING" {
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", i.SelfLink[len(linkBase):])
	}
	i.resets++
	return s.startOperation(c.now, "reset", "zones/"+i.zone, i.SelfLink, i.Id, "").Operation, nil
}

// startFrom returns the handler of instances.start or instances.resume. The handler accepts only an instance with the given status.
func (s *Server) startFrom(status, method string) func(*call) (any, *apiError) {
	return func(c *call) (any, *apiError) {
		i, apiErr := s.lookUpInstance(c)
		if apiErr != nil {
			return nil, apiErr
		}
		if i.Status != status {
			return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", i.SelfLink[len(linkBase):])
		}
		i.starts++
		i.set(func(i *compute.Instance) { i.Status = "STAGING" })
		o := s.startOperation(c.now, method, "zones/"+i.zone, i.SelfLink, i.Id, "")
		o.finish = func(time.Time) *opError {
			if i.Status == "STAGING" {
				i.set(func(i *compute.Instance) { i.Status = "RUNNING" })
			}
			return nil
		}
		return o.Operation, nil
	}
}

// Resets returns how often the instances of a name were reset.
func (s *Server) Resets(name string) (n int) {
	s.locked(func() {
		for _, i := range s.instances {
			if i.Name == name {
				n += i.resets
			}
		}
	})
	return n
}

// Starts returns how often the instances of a name were started or resumed.
func (s *Server) Starts(name string) (n int) {
	s.locked(func() {
		for _, i := range s.instances {
			if i.Name == name {
				n += i.starts
			}
		}
	})
	return n
}

// removeInstance deletes an instance and its auto-delete disks, and detaches its other disks.
func (s *Server) removeInstance(i *instance, now time.Time) {
	if !i.deleted.IsZero() {
		return
	}
	i.deleted = now
	delete(s.usedAddresses, i.NetworkInterfaces[0].NetworkIP)
	delete(s.byName, i.zone+"/"+i.Name)
	for _, d := range i.Disks {
		disk := s.disksByKey[strings.TrimPrefix(d.Source, s.link("zones/"))]
		switch {
		case disk == nil:
		case d.AutoDelete:
			s.removeDisk(disk, now)
		default:
			disk.Users, disk.LastDetachTimestamp, disk.cachedJSON = nil, now.Format(timeFormat), nil
		}
	}
}

// maxSerial is how much of the serial port's output is kept (instances.getSerialPortOutput).
const maxSerial = 1 << 20

func (s *Server) serialPort(c *call) (any, *apiError) {
	i, apiErr := s.lookUpInstance(c)
	if apiErr != nil {
		return nil, apiErr
	}
	all := i.serialPort
	oldest := max(0, len(all)-maxSerial)
	start, _ := strconv.Atoi(cmp.Or(c.query.Get("start"), "0"))
	if start < 0 {
		start += len(all)
	}
	start = min(max(start, oldest), len(all))
	return &compute.SerialPortOutput{
		Kind: "compute#serialPortOutput", SelfLink: i.SelfLink + "/serialPort", Contents: all[start:], Start: int64(start), Next: int64(len(all)),
	}, nil
}
