package hetzner

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// firewalls returns the firewall of a pool, or those of all for "".
func (p *Provider) firewalls(ctx context.Context, pool string) ([]schema.Firewall, error) {
	return owned(ctx, p, "firewalls", labels{provider.TagPool: pool}, func(f schema.Firewall) (int64, labels) { return f.ID, f.Labels })
}

// PlanFirewall implements provider.FirewallGroups.
func (p *Provider) PlanFirewall(ctx context.Context, f provider.Firewall) (plan provider.FirewallPlan, _ error) {
	wanted, notes := expressible(f.Rules)
	if _, err := pack(wanted); err != nil {
		return plan, err
	}
	all, err := p.firewalls(ctx, f.Pool)
	if err != nil {
		return plan, err
	}
	if len(all) == 0 {
		notes = append(notes, "firewall "+p.firewallName(f.Pool)+" is created; it filters only public addresses")
		return provider.FirewallPlan{Add: texts(wanted), Notes: notes}, nil
	}
	plan = driver.PlanRules(describe(all[0].Rules), texts(wanted))
	plan.Notes = notes
	return plan, nil
}

// EnsureFirewall implements provider.FirewallGroups. No rule names another pool's firewall, so it creates only the pool's own.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	defer p.firewallEdits.Add(1)
	set, _ := expressible(f.Rules)
	rules, err := pack(set)
	if err != nil {
		return err
	}
	all, err := p.firewalls(ctx, f.Pool)
	if err != nil {
		return err
	}
	tags := usersLabels(f.Labels)
	tags[provider.TagPool] = f.Pool
	wanted := p.labelsOf(tags)
	if len(all) == 0 {
		return p.act(ctx, "/firewalls", schema.FirewallCreateRequest{Name: p.firewallName(f.Pool), Labels: wanted, Rules: rules})
	}
	existing := all[0]
	path := pathOf("firewalls", existing.ID)
	if driver.PlanRules(describe(existing.Rules), texts(set)).Differs() {
		if err := p.act(ctx, path+"/actions/set_rules", schema.FirewallActionSetRulesRequest{Rules: rules}); err != nil {
			return err
		}
	}
	// An update replaces all labels, and others may have added theirs.
	merged := maps.Clone(existing.Labels)
	if maps.Copy(merged, *wanted); !maps.Equal(merged, existing.Labels) {
		_, err = p.call(ctx, http.MethodPut, path, schema.FirewallUpdateRequest{Labels: &merged}, nil)
	}
	return err
}

// Firewalls implements provider.FirewallGroups.
func (p *Provider) Firewalls(ctx context.Context) (pools []string, err error) {
	all, err := p.firewalls(ctx, "")
	for _, f := range all {
		pools = append(pools, f.Labels[provider.TagPool])
	}
	slices.Sort(pools)
	return slices.Compact(pools), err
}

// DeleteFirewall implements provider.FirewallGroups.
func (p *Provider) DeleteFirewall(ctx context.Context, pool string) error {
	if pool == "" {
		return invalid("the call names no pool")
	}
	all, err := p.firewalls(ctx, pool)
	if err != nil {
		return err
	}
	defer p.firewallEdits.Add(1)
	for _, f := range all {
		if _, err := p.call(ctx, http.MethodDelete, pathOf("firewalls", f.ID), nil, nil); unlessAbsent(err) != nil {
			return err
		}
	}
	return nil
}
