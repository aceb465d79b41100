package hetznertest

import (
	"cmp"
	"net/http"
	"net/netip"
	"regexp"
	"slices"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

var ports = regexp.MustCompile(`^[1-9][0-9]{0,4}(-[1-9][0-9]{0,4})?$`)

func (s *Server) listFirewalls(r *http.Request) (any, *apiError) {
	return listByLabel(r, s.Firewalls, func(f *schema.Firewall) map[string]string { return f.Labels })
}

// parseRules validates inbound firewall rules and converts them to their stored form. Each source address counts as one effective rule.
func parseRules(requests []schema.FirewallRuleRequest) ([]schema.FirewallRule, *apiError) {
	rules, effective := []schema.FirewallRule{}, 0
	for _, r := range requests {
		hasPorts := r.Protocol == "tcp" || r.Protocol == "udp"
		switch {
		case !hasPorts && !slices.Contains([]string{"icmp", "gre", "esp"}, r.Protocol):
			return nil, violation("unknown protocol %q", r.Protocol)
		case hasPorts != (r.Port != nil), hasPorts && !ports.MatchString(*r.Port):
			return nil, violation("wrong ports for %s", r.Protocol)
		case r.Direction != "in" || len(r.SourceIPs) == 0 || len(r.SourceIPs) > 100 || len(r.DestinationIPs) > 0:
			return nil, violation("a rule for %q has %d sources", r.Direction, len(r.SourceIPs))
		}
		for _, text := range r.SourceIPs {
			if source, err := netip.ParsePrefix(text); err != nil || source != source.Masked() {
				return nil, violation("%q is no range", text)
			}
		}
		rules = append(rules, schema.FirewallRule(r))
		effective += len(r.SourceIPs)
	}
	if len(rules) > 50 || effective > 500 {
		return nil, violation("%d rules, in effect %d", len(rules), effective)
	}
	return rules, nil
}

func (s *Server) createFirewall(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.FirewallCreateRequest](r)
	labels, badLabels := parseLabels(request.Labels)
	rules, badRules := parseRules(request.Rules)
	switch apiErr := cmp.Or(malformed, badLabels, badRules); {
	case apiErr != nil:
		return nil, apiErr
	case request.Name == "" || len(request.Name) > 128:
		return nil, violation("name %q", request.Name)
	case slices.ContainsFunc(sortedByID(s.Firewalls), func(f *schema.Firewall) bool { return f.Name == request.Name }):
		return nil, nameTakenError()
	}
	f := &schema.Firewall{ID: s.NewID(), Name: request.Name, Labels: labels, Rules: rules}
	s.Firewalls[f.ID] = f
	return schema.FirewallCreateResponse{Firewall: *f, Actions: []schema.Action{s.startAction("set_firewall_rules", f.ID, 1, noEffect)}}, nil
}

func (s *Server) updateFirewall(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.FirewallUpdateRequest](r)
	labels, badLabels := parseLabels(request.Labels)
	f, missing := byID(r, s.Firewalls)
	if apiErr := cmp.Or(malformed, badLabels, missing); apiErr != nil {
		return nil, apiErr
	}
	f.Labels = labels
	return schema.FirewallUpdateResponse{Firewall: *f}, nil
}

func (s *Server) setRules(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.FirewallActionSetRulesRequest](r)
	rules, badRules := parseRules(request.Rules)
	f, missing := byID(r, s.Firewalls)
	if apiErr := cmp.Or(malformed, badRules, missing); apiErr != nil {
		return nil, apiErr
	}
	if request.Rules == nil {
		return nil, violation("rules must be an array")
	}
	f.Rules = rules
	return schema.FirewallActionSetRulesResponse{Actions: []schema.Action{s.startAction("set_firewall_rules", f.ID, 1, noEffect)}}, nil
}

func (s *Server) deleteFirewall(r *http.Request) (any, *apiError) {
	f, apiErr := byID(r, s.Firewalls)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, server := range s.Servers {
		if slices.ContainsFunc(server.PublicNet.Firewalls, func(applied schema.ServerFirewall) bool { return applied.ID == f.ID }) {
			return nil, newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeResourceInUse, "firewall is still in use")
		}
	}
	delete(s.Firewalls, f.ID)
	return nil, nil
}
