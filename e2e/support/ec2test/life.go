package ec2test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// instance is a virtual machine. Its state is computed from its timestamps.
type instance struct {
	id, reservation, token               string
	index, reboots, starts               int
	typ                                  *instanceType
	image                                *image
	subnet                               *subnet
	groups                               []*group
	nic                                  *networkInterface
	disks                                []*volume
	launched, running                    time.Time
	stopping, terminated                 time.Time
	reasonCode, reason, transitionReason string
	userData                             []byte
	keyName, profile                     string
	metadata                             metadataOptions
	monitoring, protected                bool
	ebsOptimized                         bool
	spot                                 *spotRequest
	tags                                 tagLog
	events                               []*event
	console                              string
	consoleAt                            time.Time
	// poweredOff is when the guest powered off, which stops it unless terminatesOnShutdown is set.
	poweredOff           time.Time
	terminatesOnShutdown bool
}

// event is scheduled maintenance.
type event struct {
	id, code  string
	notBefore time.Time
	announced time.Time
}

// stateCodes maps each instance state to its numeric code (InstanceState in the API reference).
var stateCodes = map[string]int{"pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64, "stopped": 80}

// state returns an instance's state at time t. It returns "" before the launch, and once a terminated instance has disappeared from
// lists.
func (s *Server) state(i *instance, t time.Time) string {
	switch {
	case t.Before(i.launched):
		return ""
	case i.stopping.IsZero() || t.Before(i.stopping):
		switch {
		case t.Before(i.running):
			return "pending"
		case !hasEnded(i.poweredOff, t):
			return "running"
		case t.Before(i.poweredOff.Add(s.config.ShutdownTime)):
			return "stopping"
		}
		return "stopped"
	case t.Before(i.terminated):
		return "shutting-down"
	case t.Before(i.terminated.Add(s.config.TerminatedFor)):
		return "terminated"
	}
	return ""
}

func alive(state string) bool { return state == "pending" || state == "running" }

// terminate schedules an instance's shutdown, unless an earlier one is scheduled.
func (s *Server) terminate(i *instance, at time.Time, code, reason string) {
	if !i.stopping.IsZero() && !at.Before(i.stopping) {
		return
	}
	i.stopping, i.terminated = at, at.Add(s.config.ShutdownTime)
	i.reasonCode, i.reason = code, code+": "+reason
	i.transitionReason = "Server.SpotInstanceTermination"
	if strings.HasPrefix(code, "Client.") {
		i.transitionReason = fmt.Sprintf("User initiated (%s GMT)", at.UTC().Format(time.DateTime))
	}
	if i.nic.deleteOnTermination {
		i.nic.deleted = i.terminated
	} else {
		i.nic.detached = i.terminated
	}
}

// instance returns the instance with the given ID. Because reads are eventually consistent, a new instance may not be found yet.
func (c *call) instance(id string) (*instance, *apiError) {
	if !wellFormed(id, "i-") {
		return nil, newAPIError("InvalidInstanceID.Malformed", "Invalid id: \"%s\"", id)
	}
	i := c.server.byID[id]
	if i == nil || c.server.state(i, c.staleNow) == "" || c.server.state(i, c.now) == "" {
		return nil, newAPIError("InvalidInstanceID.NotFound", "The instance ID '%s' does not exist", id)
	}
	return i, nil
}

// wellFormed reports whether an id has 8 or 17 hexadecimal digits after its prefix.
func wellFormed(id, prefix string) bool {
	rest, ok := strings.CutPrefix(id, prefix)
	return ok && (len(rest) == 8 || len(rest) == 17) && strings.Trim(rest, "0123456789abcdef") == ""
}

// liveInstance returns the pending or running instance with the given ID. It reads the current state, never a stale one.
func (s *Server) liveInstance(id string) (*instance, error) {
	if i := s.byID[id]; i != nil && alive(s.state(i, time.Now())) {
		return i, nil
	}
	return nil, fmt.Errorf("no live instance %q", id)
}

// InterruptSpot schedules the interruption of a spot instance. Its spot request is marked for termination two minutes before that time,
// or immediately if less time remains.
func (s *Server) InterruptSpot(id string, at time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.liveInstance(id)
	if err != nil {
		return err
	}
	if i.spot == nil {
		return fmt.Errorf("instance %q is not a spot instance", id)
	}
	i.spot.marked = at.Add(-spotNotice)
	if now := time.Now(); i.spot.marked.Before(now) {
		i.spot.marked = now
	}
	s.terminate(i, at, "Server.SpotInstanceTermination", "Spot instance termination")
	return nil
}

// ScheduleMaintenance announces a maintenance event for an instance at the given time. code is instance-retirement, instance-stop,
// system-reboot, instance-reboot or system-maintenance. With instance-retirement, the instance terminates at that time.
func (s *Server) ScheduleMaintenance(id, code string, at time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.liveInstance(id)
	if err != nil {
		return err
	}
	if !slices.Contains(s.models.EC2.Shapes["EventCode"].Enum, code) {
		return fmt.Errorf("%q is not the code of an event", code)
	}
	i.events = append(i.events, &event{id: s.newID("instance-event"), code: code, notBefore: at, announced: time.Now()})
	if code == "instance-retirement" {
		s.terminate(i, at, "Server.ScheduledStop", "Stopped due to scheduled retirement")
	}
	return nil
}

// Fail terminates an instance now, as a host failure would.
func (s *Server) Fail(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.liveInstance(id)
	if err != nil {
		return err
	}
	s.terminate(i, time.Now(), "Server.InternalError", "Internal error on launch")
	return nil
}

// SetConsole sets what an instance has written to its console.
func (s *Server) SetConsole(id, text string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.liveInstance(id)
	if err != nil {
		return err
	}
	i.console, i.consoleAt = text, time.Now()
	return nil
}

// capacityKey selects the instances that a capacity limit applies to. An empty type or zone matches all.
type capacityKey struct {
	instanceType, zone string
	spot               bool
}

func (s *Server) setCapacity(key capacityKey, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n < 0 {
		delete(s.capacity, key)
		return
	}
	s.capacity[key] = n
}

// Instances returns all instances, including terminated ones, in launch order.
func (s *Server) Instances() []Instance {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	var out []Instance
	for _, i := range s.instances {
		x := Instance{
			ID: i.id, Type: i.typ.name, Zone: i.subnet.zone, Subnet: i.subnet.id, VPC: i.subnet.vpc.id, Image: i.image.ID,
			State: s.state(i, now), Token: i.token, Tags: i.tags.at(now), UserData: slices.Clone(i.userData),
			Spot: i.spot != nil, KeyName: i.keyName, Profile: i.profile, HTTPTokens: i.metadata.tokens, Launched: i.launched,
			Address: i.nic.address, Public: i.nic.public, IPv6: i.nic.address6, Reboots: i.reboots, Starts: i.starts,
			RootVolume: i.disks[0].id,
		}
		if i.spot != nil {
			x.SpotRequest = i.spot.id
			if hasEnded(i.spot.marked, now) {
				x.Interruption = i.stopping
			}
		}
		for _, g := range i.groups {
			x.Groups = append(x.Groups, g.id)
		}
		if x.State == "" {
			x.State = "terminated"
		}
		if !alive(x.State) {
			x.Reason = i.reasonCode
		}
		if x.State == "terminated" {
			x.Address, x.Public, x.IPv6 = netip.Addr{}, netip.Addr{}, netip.Addr{}
			x.Terminated = i.terminated
		}
		out = append(out, x)
	}
	return out
}

// Groups returns the security groups that exist, sorted by ID.
func (s *Server) Groups() []Group {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	var out []Group
	for _, g := range s.groups {
		if !g.existsAt(now) {
			continue
		}
		x := Group{ID: g.id, Name: g.name, Description: g.description, VPC: g.vpc.id, Tags: g.tags.at(now)}
		for _, r := range s.rules {
			if r.group == g && r.existsAt(now) {
				x.Rules = append(x.Rules, r.String())
			}
		}
		slices.Sort(x.Rules)
		out = append(out, x)
	}
	slices.SortFunc(out, func(a, b Group) int { return strings.Compare(a.ID, b.ID) })
	return out
}
