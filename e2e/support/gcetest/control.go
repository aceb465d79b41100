package gcetest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

// Call is a request that the fake has received.
type Call struct {
	// Method is the ID in the discovery document, such as compute.instances.insert. It is empty for an unknown path.
	Method    string
	Verb, URL string
	Body      []byte
	At        time.Time
	// Status is the HTTP status of the response, or 0 until there is one.
	Status int
}

// Answer is an injected error response.
type Answer struct {
	Status  int
	Reason  string
	Message string
	// RetryAfter is sent in a header of that name, in whole seconds, if it is more than zero.
	RetryAfter time.Duration
}

func (a *Answer) error() *apiError {
	return &apiError{a.Status, cmp.Or(a.Reason, "backendError"), cmp.Or(a.Message, http.StatusText(a.Status))}
}

// Throttled returns the response for an exceeded rate limit (https://cloud.google.com/compute/docs/api-rate-limits).
func Throttled(after time.Duration) *Answer {
	return &Answer{
		Status: 403, Reason: "rateLimitExceeded",
		Message: "Quota exceeded for quota metric 'Queries' and limit 'Queries per minute' of service 'compute.googleapis.com'", RetryAfter: after,
	}
}

// Fault describes the faults to inject into one call. The zero value injects none.
type Fault struct {
	Delay time.Duration
	// Before makes the call fail without taking effect. After makes it fail after it has taken effect.
	Before, After *Answer
	// DropBefore closes the connection before the call takes effect, and Drop afterwards.
	DropBefore, Drop bool
	// Truncate closes the connection halfway through the response.
	Truncate bool
	// Stale makes a list show a state that is this much older.
	Stale time.Duration
}

// controls contains the hooks and limits that a test has set.
type controls struct {
	fault               func(Call) Fault
	watch               func(Call)
	capacity            map[string]int // by zone, or zone and machine type
	quota               map[string]float64
	callsToThrottle     int
	throttleRetryAfter  time.Duration
	unreachable         []string
	preemptionAnnounced []string // the names of the instances whose preemption is announced
}

// SetFault installs a hook that chooses each call's fault. Nil removes it. f must not call the server.
func (s *Server) SetFault(f func(Call) Fault) { s.locked(func() { s.fault = f }) }

// SetWatch installs a hook that runs before each call, without the lock held.
func (s *Server) SetWatch(f func(Call)) { s.locked(func() { s.watch = f }) }

// Throttle rejects the next calls as rate-limited.
func (s *Server) Throttle(calls int, after time.Duration) {
	s.locked(func() { s.callsToThrottle, s.throttleRetryAfter = calls, after })
}

// SetCapacity allows only the given number of further instances. where is ZONE, ZONE/TYPE, ZONE/spot or ZONE/on-demand. A negative
// number removes the limit.
func (s *Server) SetCapacity(where string, more int) {
	s.locked(func() {
		if s.capacity[where] = more; more < 0 {
			delete(s.capacity, where)
		}
	})
}

// SetQuota sets a regional quota, such as CPUS. With the region Global, it sets a quota of each project, such as FIREWALLS. A negative
// limit removes the setting.
func (s *Server) SetQuota(region, metric string, limit float64) {
	s.locked(func() {
		if s.quota[region+"/"+metric] = limit; limit < 0 {
			delete(s.quota, region+"/"+metric)
		}
	})
}

// Usage returns how much of a quota is used.
func (s *Server) Usage(region, metric string) (used float64) {
	s.locked(func() { used = s.usage(region)[metric] })
	return used
}

// SetUnreachable makes aggregated lists omit these zones and report them as unreachable.
func (s *Server) SetUnreachable(zones ...string) { s.locked(func() { s.unreachable = zones }) }

// locked calls f with the mutex held, after advancing the operations to the current time.
func (s *Server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance(time.Now())
	f()
}

func capacityKeys(zone, machineType string, spot bool) []string {
	market := "on-demand"
	if spot {
		market = "spot"
	}
	return []string{zone, zone + "/" + machineType, zone + "/" + market}
}

func (s *Server) capacityOf(zone, machineType string, spot bool) (left int, bounded bool) {
	for _, key := range capacityKeys(zone, machineType, spot) {
		if n, ok := s.capacity[key]; ok && (!bounded || n < left) {
			left, bounded = n, true
		}
	}
	return left, bounded
}

func (s *Server) consumeCapacity(zone, machineType string, spot bool) {
	for _, key := range capacityKeys(zone, machineType, spot) {
		if _, ok := s.capacity[key]; ok {
			s.capacity[key]--
		}
	}
}

// record logs a call. It returns the call's index in the log, the fault to inject and the hook set by SetWatch.
func (s *Server) record(c Call) (n int, f Fault, watch func(Call)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, c)
	if s.callsToThrottle > 0 {
		s.callsToThrottle--
		f.Before = Throttled(s.throttleRetryAfter)
	} else if s.fault != nil {
		f = s.fault(c)
	}
	return len(s.calls) - 1, f, s.watch
}

func (s *Server) recordStatus(n, status int) { s.locked(func() { s.calls[n].Status = status }) }

// Calls returns the calls so far.
func (s *Server) Calls() (calls []Call) {
	s.locked(func() { calls = slices.Clone(s.calls) })
	return calls
}

// Violate records a violation: a request or response that does not conform to the API. It fails a test that uses [Start].
func (s *Server) Violate(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violateLocked(format, args...)
}

func (s *Server) violateLocked(format string, args ...any) {
	if len(s.violations) < 100 {
		s.violations = append(s.violations, fmt.Sprintf(format, args...))
	}
}

// Violations returns the recorded violations and clears the list.
func (s *Server) Violations() (violations []string) {
	s.locked(func() { violations, s.violations = s.violations, nil })
	return violations
}

// Instances returns the existing instances, sorted by zone and name.
func (s *Server) Instances() (all []compute.Instance) {
	s.locked(func() {
		for _, i := range s.byName {
			all = append(all, *i.Instance)
		}
	})
	slices.SortFunc(all, func(a, b compute.Instance) int { return strings.Compare(a.SelfLink, b.SelfLink) })
	return all
}

// Requested returns the insert requests that created instances of that name, in order.
func (s *Server) Requested(name string) (all []compute.Instance) {
	s.locked(func() {
		for _, i := range s.instances {
			if i.Name == name && i.request != nil {
				all = append(all, *i.request)
			}
		}
	})
	return all
}

// Disks returns the existing disks.
func (s *Server) Disks() (all []compute.Disk) {
	s.locked(func() {
		for _, d := range s.disksByKey {
			all = append(all, *d.Disk)
		}
	})
	slices.SortFunc(all, func(a, b compute.Disk) int { return strings.Compare(a.SelfLink, b.SelfLink) })
	return all
}

// Firewalls returns the existing firewall rules.
func (s *Server) Firewalls() (all []compute.Firewall) {
	s.locked(func() {
		for _, f := range s.firewalls {
			if f.deleted.IsZero() {
				all = append(all, *f.Firewall)
			}
		}
	})
	slices.SortFunc(all, func(a, b compute.Firewall) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// AddInstance creates an instance directly, as if it had been running for an hour.
func (s *Server) AddInstance(zone string, i compute.Instance) (err error) {
	s.locked(func() {
		p, apiErr := s.planInsert(zone, &i)
		if apiErr != nil {
			err = fmt.Errorf("%s", apiErr.message)
			return
		}
		made := s.create(time.Now().Add(-time.Hour), p, s.nextID(), s.link("zones/"+zone+"/instances/"+i.Name))
		made.request = nil
		made.set(func(i *compute.Instance) { i.Status = "RUNNING" })
	})
	return err
}

// AddDisk creates an unattached disk that is an hour old.
func (s *Server) AddDisk(zone, name string, labels map[string]string) {
	s.locked(func() {
		p := &insertPlan{wanted: &compute.Instance{Name: name}, zone: zone, diskSizes: []int64{10}}
		attached := &compute.AttachedDisk{InitializeParams: &compute.AttachedDiskInitializeParams{DiskName: name, Labels: labels}}
		s.createDisk(time.Now().Add(-time.Hour), p, 0, attached, "")
		s.disksByKey[zone+"/disks/"+name].Users = nil
	})
}

// Remove deletes the instances and disks that have all the given labels. They disappear from lists immediately, regardless of
// Config.Lag.
func (s *Server) Remove(labels map[string]string) {
	has := func(of map[string]string) bool {
		for key, value := range labels {
			if of[key] != value {
				return false
			}
		}
		return true
	}
	s.locked(func() {
		past := time.Now().Add(-24 * time.Hour)
		for _, i := range s.byName {
			if has(i.Labels) {
				s.removeInstance(i, past)
			}
		}
		for _, d := range s.disksByKey {
			if has(d.Labels) {
				s.removeDisk(d, past)
			}
		}
		s.instances = slices.DeleteFunc(s.instances, func(i *instance) bool { return i.deleted.Equal(past) })
		s.disks = slices.DeleteFunc(s.disks, func(d *disk) bool { return d.deleted.Equal(past) })
	})
}

// Change calls change on the named instance, and reports whether it exists.
func (s *Server) Change(name string, change func(*compute.Instance)) (ok bool) {
	s.locked(func() {
		for _, i := range s.byName {
			if i.Name == name {
				i.set(change)
				ok = true
			}
		}
	})
	return ok
}

// Write appends to the serial port's output of an instance.
func (s *Server) Write(name, text string) {
	s.locked(func() {
		for _, i := range s.byName {
			if i.Name == name {
				i.serialPort += text
			}
		}
	})
}

// ChangeFirewall replaces the named firewall rule with the result of change, creating the rule first if necessary. If change returns
// nil, the rule is deleted.
func (s *Server) ChangeFirewall(name string, change func(*compute.Firewall) *compute.Firewall) {
	s.locked(func() {
		f := s.firewall(s.project, name)
		if f == nil {
			f = &firewall{Firewall: &compute.Firewall{
				Kind: "compute#firewall", Id: s.nextID(), Name: name, SelfLink: s.link("global/firewalls/" + name),
				CreationTimestamp: time.Now().Format(timeFormat),
				Direction:         "INGRESS", Priority: 1000, Network: s.link("global/networks/default"),
			}}
			s.firewalls = append(s.firewalls, f)
		}
		copied := *f.Firewall
		if changed := change(&copied); changed != nil {
			f.Firewall = changed
		} else {
			f.deleted = time.Now()
		}
	})
}

// Preempt preempts a spot instance, and reports whether it found one. The instance is STOPPING for Config.PreemptionNotice, and is then
// deleted or stopped according to its instanceTerminationAction (https://cloud.google.com/compute/docs/instances/spot, preemption
// process).
func (s *Server) Preempt(name string) (ok bool) {
	s.locked(func() {
		for _, i := range s.byName {
			if i.Name != name || i.Scheduling.ProvisioningModel != "SPOT" || i.deleting {
				continue
			}
			ok = true
			i.set(func(x *compute.Instance) { x.Status = "STOPPING" })
			o := s.startOperation(time.Now(), "compute.instances.preempted", "zones/"+i.zone, i.SelfLink, i.Id, "")
			o.runAt, o.doneAt = time.Now(), time.Now().Add(s.config.PreemptionNotice)
			o.finish = func(now time.Time) *opError {
				if i.Scheduling.InstanceTerminationAction == "DELETE" {
					s.removeInstance(i, now)
				} else if i.deleted.IsZero() {
					i.set(func(x *compute.Instance) { x.Status, x.LastStopTimestamp = "TERMINATED", now.Format(timeFormat) })
				}
				return nil
			}
		}
	})
	return ok
}
