package gcetest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

type firewall struct {
	*compute.Firewall
	created, deleted time.Time
	busy             bool // an operation on the rule is in progress
}

func (f *firewall) project() string {
	return strings.Split(strings.TrimPrefix(f.SelfLink, linkBase), "/")[1]
}

func firewallLinkIn(project, name string) string {
	return linkBase + "projects/" + project + "/global/firewalls/" + name
}

var (
	portRange = regexp.MustCompile(`^[0-9]{1,5}(-[0-9]{1,5})?$`)
	protocol  = regexp.MustCompile(`^(tcp|udp|icmp|esp|ah|ipip|sctp|all|[0-9]{1,3})$`)
)

func (s *Server) firewall(project, name string) *firewall {
	for _, f := range s.firewalls {
		if f.Name == name && f.project() == project && f.deleted.IsZero() {
			return f
		}
	}
	return nil
}

func (s *Server) getFirewall(c *call) (any, *apiError) {
	if f := s.firewall(c.path["project"], c.path["firewall"]); f != nil {
		return f.Firewall, nil
	}
	return nil, notFound(firewallLinkIn(c.path["project"], c.path["firewall"]))
}

func (s *Server) listFirewalls(c *call) (any, *apiError) {
	at := c.now.Add(-s.config.Lag - c.stale)
	var all []*firewall
	for _, f := range s.firewalls {
		existed := !f.created.After(at) && (f.deleted.IsZero() || f.deleted.After(at))
		if existed && f.project() == c.path["project"] {
			all = append(all, f)
		}
	}
	slices.SortStableFunc(all, func(a, b *firewall) int { return cmp.Compare(a.Name, b.Name) })
	return s.list(c, "firewallList", entries(all, func(*firewall) string { return "global" }))
}

func (s *Server) insertFirewall(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	var wanted compute.Firewall
	if apiErr := c.decode(&wanted); apiErr != nil {
		return nil, apiErr
	}
	project := c.path["project"]
	link := firewallLinkIn(project, wanted.Name)
	exists := func() bool { return s.firewall(project, wanted.Name) != nil }
	if exists() {
		return nil, errorf(409, "alreadyExists", "The resource '%s' already exists", link[len(linkBase):])
	}
	// A priority of 0 is valid; only a missing one gets the default.
	var given struct{ Priority *int64 }
	_ = json.Unmarshal(c.raw, &given)
	if given.Priority == nil {
		wanted.Priority = 1000
	}
	wanted.Network = s.link(cmp.Or(wanted.Network, "global/networks/default"))
	wanted.Direction = cmp.Or(wanted.Direction, "INGRESS")
	if apiErr := s.checkFirewall(&wanted); apiErr != nil {
		return nil, apiErr
	}
	if !strings.HasPrefix(wanted.Network, linkBase+"projects/"+project+"/") {
		return nil, invalid("resource.network", "'%s'. Cross project referencing is not allowed for this resource.", wanted.Network)
	}
	wanted.Kind, wanted.Id, wanted.SelfLink, wanted.CreationTimestamp = "compute#firewall", s.nextID(), link, c.now.Format(timeFormat)
	o := s.startOperation(c.now, "insert", "global", link, wanted.Id, c.query.Get("requestId"))
	o.begin = func(now time.Time) *opError {
		if exists() {
			return &opError{"RESOURCE_ALREADY_EXISTS", 409, "The resource '" + link[len(linkBase):] + "' already exists"}
		}
		if limit := s.quotaLimit(Global, "FIREWALLS"); s.rulesIn(project) >= limit {
			return &opError{"QUOTA_EXCEEDED", 403, fmt.Sprintf("Quota 'FIREWALLS' exceeded.  Limit: %.1f globally.", limit)}
		}
		s.firewalls = append(s.firewalls, &firewall{Firewall: &wanted, created: now, busy: true})
		return nil
	}
	o.setProject(project)
	o.finish = func(time.Time) *opError { s.clearFirewallBusy(project, wanted.Name); return nil }
	s.recordRequestID(c, o)
	return o.Operation, nil
}

func (s *Server) clearFirewallBusy(project, name string) {
	if f := s.firewall(project, name); f != nil {
		f.busy = false
	}
}

// patchFirewall replaces the fields that are present in the request (JSON merge patch). The name, network and direction cannot change.
func (s *Server) patchFirewall(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	f := s.firewall(c.path["project"], c.path["firewall"])
	if f == nil {
		return s.getFirewall(c)
	}
	if f.busy {
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", f.SelfLink[len(linkBase):])
	}
	patched := *f.Firewall
	patched.Allowed, patched.Denied, patched.SourceRanges, patched.SourceTags, patched.TargetTags = nil, nil, nil, nil, nil
	if apiErr := c.decode(&patched); apiErr != nil {
		return nil, apiErr
	}
	var given map[string]json.RawMessage
	_ = json.Unmarshal(c.raw, &given)
	keep := func(name string) bool { _, ok := given[name]; return !ok }
	if keep("allowed") {
		patched.Allowed = f.Allowed
	}
	if keep("denied") {
		patched.Denied = f.Denied
	}
	if keep("sourceRanges") {
		patched.SourceRanges = f.SourceRanges
	}
	if keep("sourceTags") {
		patched.SourceTags = f.SourceTags
	}
	if keep("targetTags") {
		patched.TargetTags = f.TargetTags
	}
	patched.Network = s.link(patched.Network)
	if patched.Network != f.Network || patched.Direction != f.Direction || patched.Name != f.Name {
		return nil, errorf(400, "invalid", "Name, network and direction of a firewall cannot be changed")
	}
	if apiErr := s.checkFirewall(&patched); apiErr != nil {
		return nil, apiErr
	}
	f.busy = true
	o := s.startOperation(c.now, "patch", "global", f.SelfLink, f.Id, c.query.Get("requestId"))
	o.setProject(f.project())
	o.finish = func(time.Time) *opError { f.Firewall, f.busy = &patched, false; return nil }
	s.recordRequestID(c, o)
	return o.Operation, nil
}

func (s *Server) deleteFirewall(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	f := s.firewall(c.path["project"], c.path["firewall"])
	if f == nil {
		return s.getFirewall(c)
	}
	if f.busy {
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", f.SelfLink[len(linkBase):])
	}
	f.busy = true
	o := s.startOperation(c.now, "delete", "global", f.SelfLink, f.Id, c.query.Get("requestId"))
	o.setProject(f.project())
	o.finish = func(now time.Time) *opError { f.deleted, f.busy = now, false; return nil }
	s.recordRequestID(c, o)
	return o.Operation, nil
}

// checkFirewall validates a rule according to Google's API reference ("REST Resource: firewalls").
func (s *Server) checkFirewall(f *compute.Firewall) *apiError {
	if _, ok := find(s.networks, f.Network, networkLink); !ok {
		return notFound(f.Network)
	}
	switch {
	case f.Direction != "INGRESS":
		return errorf(501, "notImplemented", "only INGRESS is supported here")
	case (len(f.Allowed) > 0) == (len(f.Denied) > 0):
		return invalid("resource", "Exactly one of allowed and denied must be specified")
	case f.Priority < 0 || f.Priority > 65535:
		return invalid("resource.priority", "'%d'", f.Priority)
	case len(f.Description) > 2048:
		return invalid("resource.description", "too long")
	case len(f.SourceRanges) > 5000: // https://cloud.google.com/vpc/docs/quota
		return invalid("resource.sourceRanges", "too many")
	case len(f.SourceRanges) == 0 && len(f.SourceTags) == 0:
		return invalid("resource", "At least one of sourceRanges and sourceTags must be specified")
	}
	ipv6Ranges := 0
	for _, r := range f.SourceRanges {
		p, err := netip.ParsePrefix(r)
		if err != nil || p.Masked() != p {
			return invalid("resource.sourceRanges", "'%s'. Must be a CIDR address range", r)
		}
		if p.Addr().Is6() {
			ipv6Ranges++
		}
	}
	if ipv6Ranges > 0 && ipv6Ranges < len(f.SourceRanges) {
		return invalid("resource.sourceRanges", "IPv4 and IPv6 ranges cannot be mixed")
	}
	for _, tag := range slices.Concat(f.SourceTags, f.TargetTags) {
		if !rfc1035Name.MatchString(tag) {
			return invalid("resource.tags", "'%s'. Must be a match of regex '%s'", tag, rfc1035Name)
		}
	}
	for _, a := range f.Allowed {
		if apiErr := checkProtocol(a.IPProtocol, a.Ports); apiErr != nil {
			return apiErr
		}
	}
	for _, d := range f.Denied {
		if apiErr := checkProtocol(d.IPProtocol, d.Ports); apiErr != nil {
			return apiErr
		}
	}
	return nil
}

func checkProtocol(name string, ports []string) *apiError {
	if !protocol.MatchString(name) {
		return invalid("resource.allowed.IPProtocol", "'%s'", name)
	}
	for _, port := range ports {
		if !portRange.MatchString(port) || !strings.Contains("tcp udp sctp", name) {
			return invalid("resource.allowed.ports", "'%s' of protocol %s", port, name)
		}
	}
	return nil
}
