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

// firewalls returns the firewall of a pool, or the firewalls of all pools if pool is "".
func (p *Provider) firewalls(ctx context.Context, pool string) ([]schema.Firewall, error) {
	return listOwned(ctx, p, "firewalls", labels{provider.TagPool: pool}, func(f schema.Firewall) (int64, labels) { return f.ID, f.Labels })
}

// PlanFirewall implements provider.FirewallGroups.
func (p *Provider) PlanFirewall(ctx context.Context, f provider.Firewall) (plan provider.FirewallPlan, _ error) {
	wanted, notes := supportedRules(f.Rules)
	if _, err := packRules(wanted); err != nil {
		return plan, err
	}
	all, err := p.firewalls(ctx, f.Pool)
	if err != nil {
		return plan, err
	}
	if len(all) == 0 {
		notes = append(notes, "firewall "+p.firewallName(f.Pool)+" is created; it filters only public addresses")
		return provider.FirewallPlan{Add: formatRules(wanted), Notes: notes}, nil
	}
	plan = driver.PlanRules(formatAPIRules(all[0].Rules), formatRules(wanted))
	plan.Notes = notes
	return plan, nil
}

// EnsureFirewall implements provider.FirewallGroups. No rule names another pool's firewall, so it creates only the pool's own.
func (p *Provider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	defer p.firewallEdits.Add(1)
	supported, _ := supportedRules(f.Rules)
	rules, err := packRules(supported)
	if err != nil {
		return err
	}
	all, err := p.firewalls(ctx, f.Pool)
	if err != nil {
		return err
	}
	tags := userLabels(f.Labels)
	tags[provider.TagPool] = f.Pool
	wanted := p.labelsOf(tags)
	if len(all) == 0 {
		return p.postAndWait(ctx, "/firewalls", schema.FirewallCreateRequest{Name: p.firewallName(f.Pool), Labels: wanted, Rules: rules})
	}
	existing := all[0]
	path := pathOf("firewalls", existing.ID)
	if driver.PlanRules(formatAPIRules(existing.Rules), formatRules(supported)).Differs() {
		if err := p.postAndWait(ctx, path+"/actions/set_rules", schema.FirewallActionSetRulesRequest{Rules: rules}); err != nil {
			return err
		}
	}
	// An update replaces all labels, so merge ours with any that users or other tools have added.
	merged := maps.Clone(existing.Labels)
	maps.Copy(merged, *wanted)
	if !maps.Equal(merged, existing.Labels) {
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
		if _, err := p.call(ctx, http.MethodDelete, pathOf("firewalls", f.ID), nil, nil); ignoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}
