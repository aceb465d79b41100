package aws

import (
	"context"
	"fmt"
	"slices"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// A security group fits 60 rules by default. A pool with more rules gets overflow groups, and its machines join all of them. Rules
// of other pools refer only to the primary group.

const (
	// tagOverflowPool names the pool of an overflow group. The primary group has provider.TagPool instead.
	tagOverflowPool = "provisionr-pool-more"
	// groupsLimit is how many groups a network interface may be in ("Amazon VPC quotas", Amazon VPC User Guide).
	groupsLimit = 5
	// rulesLimit is how many rules an interface's groups may have together, whatever quota the account has (same source).
	rulesLimit = 1000
	// defaultRuleQuota is the default quota of inbound rules per group and IP version.
	defaultRuleQuota = 60
)

// poolGroups returns a pool's primary group in a network and then its overflow groups, or none if there is no primary one.
func poolGroups(all []types.SecurityGroup, vpc, pool string) []types.SecurityGroup {
	var primary, overflow []types.SecurityGroup
	for _, g := range all {
		switch {
		case awssdk.ToString(g.VpcId) != vpc:
		case tag(g.Tags, provider.TagPool) == pool:
			primary = []types.SecurityGroup{g}
		case tag(g.Tags, tagOverflowPool) == pool:
			overflow = append(overflow, g)
		}
	}
	if primary == nil {
		return nil
	}
	slices.SortFunc(overflow, func(a, b types.SecurityGroup) int {
		return strings.Compare(awssdk.ToString(a.GroupName), awssdk.ToString(b.GroupName))
	})
	return append(primary, overflow...)
}

// fillGroups adds rules to the groups in order, filling each before the next. If some rules do not fit, it returns them with a
// QuotaExceeded error.
func (p *connected) fillGroups(ctx context.Context, pool string, all []types.SecurityGroup, add []groupRule) (_ []groupRule, err error) {
	var rules []rule
	for _, r := range add {
		rules = append(rules, r.Rule)
	}
	for _, g := range all {
		if rules, err = p.fillGroup(ctx, awssdk.ToString(g.GroupId), rules); err != nil || len(rules) == 0 {
			return nil, err
		}
	}
	return driver.GroupRules(rules, ""), provider.Errorf(provider.QuotaExceeded, "%d rules of pool %s do not fit in %d security groups: "+
		"allow fewer ranges, or have the quota of rules per security group raised", len(rules), pool, groupsLimit)
}

// fillGroup adds as many rules as fit in a group and returns the rest. It bisects, because the API does not report the quota.
func (p *connected) fillGroup(ctx context.Context, group string, rules []rule) (rest []rule, err error) {
	err = p.authorize(ctx, group, rules)
	switch {
	case provider.KindOf(err) != provider.QuotaExceeded:
		return nil, err
	case len(rules) == 1:
		return rules, nil
	}
	first, second := rules[:len(rules)/2], rules[len(rules)/2:]
	if rest, err = p.fillGroup(ctx, group, first); err != nil || len(rest) > 0 {
		return slices.Concat(rest, second), err
	}
	return p.fillGroup(ctx, group, second)
}

// joinOverflowGroups adds all machines of a pool to its overflow groups, including machines launched before the groups existed.
func (p *connected) joinOverflowGroups(ctx context.Context, primary types.SecurityGroup, overflow []types.SecurityGroup) error {
	if len(overflow) == 0 {
		return nil
	}
	operation := "find the machines of security group " + awssdk.ToString(primary.GroupId)
	interfaces, err := p.interfacesOf(ctx, awssdk.ToString(primary.GroupId))
	if err != nil {
		return p.classify(ctx, operation, err)
	}
	for _, n := range interfaces {
		var groups []string
		for _, g := range n.Groups {
			groups = append(groups, awssdk.ToString(g.GroupId))
		}
		countBefore := len(groups)
		for _, group := range overflow {
			if id := awssdk.ToString(group.GroupId); !slices.Contains(groups, id) {
				groups = append(groups, id)
			}
		}
		if len(groups) == countBefore {
			continue
		}
		_, err := p.ec2.ModifyNetworkInterfaceAttribute(ctx, &ec2.ModifyNetworkInterfaceAttributeInput{
			NetworkInterfaceId: n.NetworkInterfaceId, Groups: groups,
		})
		err = p.classify(ctx, "add network interface "+awssdk.ToString(n.NetworkInterfaceId)+" to the additional security groups of its pool", err)
		if err != nil && provider.KindOf(err) != provider.NotFound {
			return err
		}
	}
	return nil
}

// checkRuleCount returns plan warnings if the rules need several groups or a higher quota, and an error if they exceed EC2's hard limit.
func checkRuleCount(rules []provider.FirewallRule) (warnings []string, err error) {
	count := map[string]int{}
	for _, r := range rules {
		// A rule whose source is a pool's group counts against the quotas of both IP versions.
		if r.Pool != "" || r.From.Addr().Is4() {
			count["IPv4"]++
		}
		if r.Pool != "" || r.From.Addr().Is6() {
			count["IPv6"]++
		}
	}
	for _, version := range []string{"IPv4", "IPv6"} {
		switch n := count[version]; {
		case n > rulesLimit:
			return nil, provider.Errorf(provider.Invalid, "the firewall needs %d rules for %s, more than the %d that EC2 allows for a machine: "+
				"allow fewer ranges, or drop fewer: each range around a dropped one is a rule", n, version, rulesLimit)
		case n > groupsLimit*defaultRuleQuota:
			warnings = append(warnings, fmt.Sprintf("%d rules for %s, more than the %d that a machine can have "+
				"unless the account's quota of rules per security group is raised: drop or allow fewer ranges",
				n, version, groupsLimit*defaultRuleQuota))
		case n > defaultRuleQuota:
			groupsNeeded := (n + defaultRuleQuota - 1) / defaultRuleQuota
			warnings = append(warnings, fmt.Sprintf("%d rules for %s, so that machines are in up to %d security groups", n, version, groupsNeeded))
		}
	}
	return warnings, nil
}
