package ec2test

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// rule is a rule of a security group. from and to are its port range, the type and code for ICMP, or -1 for a protocol without ports.
type rule struct {
	id               string
	group            *group
	egress           bool
	protocol         string
	from, to         int
	cidr             string
	source           *group
	description      string
	created, deleted time.Time
	tags             tagLog
}

func (r *rule) existsAt(t time.Time) bool {
	return !t.Before(r.created) && (r.deleted.IsZero() || t.Before(r.deleted))
}

// equivalent reports whether two rules allow the same traffic for the same group. It ignores descriptions.
func (r *rule) equivalent(o *rule) bool {
	samePorts := r.protocol == o.protocol && r.from == o.from && r.to == o.to
	samePeer := r.cidr == o.cidr && r.source == o.source
	return r.group == o.group && r.egress == o.egress && samePorts && samePeer
}

func (r *rule) String() string {
	direction, peer, ports := "in", r.cidr, ""
	if r.egress {
		direction = "out"
	}
	if r.source != nil {
		peer = r.source.id
	}
	if _, err := strconv.Atoi(r.protocol); err != nil {
		ports = fmt.Sprintf(" %d-%d", r.from, r.to)
	}
	return direction + " " + r.protocol + ports + " " + peer
}

func (c *call) rulesOf(g *group) []*rule {
	var rules []*rule
	for _, r := range c.server.rules {
		if r.group == g && r.existsAt(c.staleNow) {
			rules = append(rules, r)
		}
	}
	return rules
}

func (c *call) rule(id string) (*rule, *apiError) {
	for _, r := range c.server.rules {
		if r.id == id && r.existsAt(c.staleNow) && r.existsAt(c.now) {
			return r, nil
		}
	}
	return nil, newAPIError("InvalidSecurityGroupRuleId.NotFound", "The security group rule ID '%s' does not exist", id)
}

// permission is an IpPermission of a request.
type permission struct {
	FromPort, ToPort *int
	IpProtocol       *string
	IpRanges         []struct{ CidrIp, Description *string }
	Ipv6Ranges       []struct{ CidrIpv6, Description *string }
	UserIdGroupPairs []struct{ Description, GroupId, GroupName, UserId, VpcId *string }
}

type rulesIn struct {
	DryRun               bool
	GroupId, GroupName   *string
	IpPermissions        []permission
	TagSpecifications    []tagSpec
	SecurityGroupRuleIds []string
}

// protocolNames maps protocol numbers to the names that EC2 uses for them (IpPermission in the API reference).
var protocolNames = map[string]string{"1": "icmp", "6": "tcp", "17": "udp", "58": "icmpv6"}

// expand converts a permission into rules, one for each address range or security group that it lists.
func (c *call) expand(g *group, egress bool, p permission) ([]*rule, *apiError) {
	if p.IpProtocol == nil {
		return nil, c.violation("MissingParameter", "The request must contain the parameter ipProtocol")
	}
	base := rule{group: g, egress: egress, protocol: *p.IpProtocol, from: -1, to: -1, created: c.now}
	if name, ok := protocolNames[base.protocol]; ok {
		base.protocol = name
	}
	if apiErr := base.setPorts(p); apiErr != nil {
		return nil, apiErr
	}
	var rules []*rule
	add := func(r rule, description *string) *apiError {
		if description != nil {
			r.description = *description
		}
		if !ruleText.MatchString(r.description) {
			return newAPIError("InvalidParameterValue",
				"Invalid rule description. Valid descriptions are strings less than 256 characters "+
					"from the following set: a-zA-Z0-9. _-:/()#,@[]+=&;{}!$*")
		}
		rules = append(rules, &r)
		return nil
	}
	for _, x := range p.IpRanges {
		r := base
		if r.cidr = canonicalCIDR(x.CidrIp, false); r.cidr == "" {
			return nil, newAPIError("InvalidParameterValue", "CIDR block %s is malformed", stringOrEmpty(x.CidrIp))
		}
		if apiErr := add(r, x.Description); apiErr != nil {
			return nil, apiErr
		}
	}
	for _, x := range p.Ipv6Ranges {
		r := base
		if r.cidr = canonicalCIDR(x.CidrIpv6, true); r.cidr == "" {
			return nil, newAPIError("InvalidParameterValue", "CIDR block %s is malformed", stringOrEmpty(x.CidrIpv6))
		}
		if apiErr := add(r, x.Description); apiErr != nil {
			return nil, apiErr
		}
	}
	for _, x := range p.UserIdGroupPairs {
		r := base
		var apiErr *apiError
		switch {
		case x.UserId != nil && *x.UserId != c.server.config.Account:
			return nil, newAPIError("InvalidGroup.NotFound", "You have specified two resources that belong to different networks.")
		case x.GroupId != nil:
			r.source, apiErr = c.group(*x.GroupId)
		case x.GroupName != nil:
			r.source, apiErr = c.groupNamed(*x.GroupName, g.vpc)
		default:
			return nil, c.violation("MissingParameter", "The request must contain the parameter groupId or groupName")
		}
		if apiErr != nil {
			return nil, apiErr
		}
		if r.source.vpc != g.vpc {
			return nil, newAPIError("InvalidGroup.NotFound", "You have specified two resources that belong to different networks.")
		}
		if apiErr := add(r, x.Description); apiErr != nil {
			return nil, apiErr
		}
	}
	if len(rules) == 0 {
		return nil, c.violation("MissingParameter", "The request must contain a source or destination of the permission")
	}
	return rules, nil
}

// setPorts checks and sets the ports of a rule as IpPermission documents them.
func (r *rule) setPorts(p permission) *apiError {
	from, to := -1, -1
	if p.FromPort != nil {
		from = *p.FromPort
	}
	if p.ToPort != nil {
		to = *p.ToPort
	}
	switch r.protocol {
	case "tcp", "udp":
		if p.FromPort == nil || p.ToPort == nil {
			return newAPIError("InvalidParameterValue", "Invalid value 'Must specify both from and to ports with TCP/UDP.' for portRange.")
		}
		if from < 0 || to > 65535 || from > to {
			return newAPIError("InvalidParameterValue", "Invalid value '%d-%d' for portRange.", from, to)
		}
		r.from, r.to = from, to
	case "icmp", "icmpv6":
		if p.FromPort == nil || p.ToPort == nil {
			return newAPIError("InvalidParameterValue", "ICMP needs a type and a code")
		}
		validType := -1 <= from && from <= 255
		validCode := -1 <= to && to <= 255
		codeWithoutType := from == -1 && to != -1
		if !validType || !validCode || codeWithoutType {
			return newAPIError("InvalidParameterValue", "Invalid ICMP type or code %d/%d", from, to)
		}
		r.from, r.to = from, to
	case "-1":
		// With all protocols, all ports are allowed whatever is given.
	default:
		if n, err := strconv.Atoi(r.protocol); err != nil || n < 0 || n > 255 {
			return newAPIError("InvalidParameterValue", "Invalid value '%s' for IP protocol. Unknown protocol.", r.protocol)
		}
	}
	return nil
}

// canonicalCIDR returns a block in canonical form, or "" if it is malformed or has host bits set.
func canonicalCIDR(p *string, ipv6 bool) string {
	if p == nil {
		return ""
	}
	prefix, err := netip.ParsePrefix(*p)
	if err != nil || prefix.Addr().Is6() != ipv6 || prefix.Masked() != prefix {
		return ""
	}
	return prefix.String()
}

func stringOrEmpty(p *string) string {
	if p == nil {
		return ""
	}
	return *p
}

type authorizeOut struct {
	Return bool      `xml:"return"`
	Rules  []xmlRule `xml:"securityGroupRuleSet>item"`
}

func authorize(egress bool) func(*call, *rulesIn) (any, *apiError) {
	return func(c *call, in *rulesIn) (any, *apiError) {
		g, apiErr := c.groupByIDOrName(in.GroupId, in.GroupName)
		if apiErr != nil {
			return nil, apiErr
		}
		tags, apiErr := tagsFor(in.TagSpecifications, "security-group-rule")
		if apiErr != nil {
			return nil, apiErr
		}
		if len(in.IpPermissions) == 0 {
			return nil, c.violation("MissingParameter", "The request must contain the parameter ipPermissions")
		}
		rules, apiErr := c.expandAll(g, egress, in.IpPermissions)
		if apiErr != nil {
			return nil, apiErr
		}
		n := 0
		for _, old := range c.server.rules {
			if old.group != g || old.egress != egress || !old.existsAt(c.now) {
				continue
			}
			n++
			for _, r := range rules {
				if r.equivalent(old) {
					return nil, newAPIError("InvalidPermission.Duplicate", "the specified rule \"%s\" already exists", r)
				}
			}
		}
		if n+len(rules) > maxRulesPerGroup {
			return nil, newAPIError("RulesPerSecurityGroupLimitExceeded", "The maximum number of rules per security group has been reached.")
		}
		out := authorizeOut{Return: true}
		for _, r := range rules {
			r.id = c.server.newID("sgr")
			r.tags = newTags(c.now, tags["security-group-rule"])
			c.server.rules = append(c.server.rules, r)
			out.Rules = append(out.Rules, c.xmlRule(r, c.now))
		}
		return out, nil
	}
}

func (c *call) expandAll(g *group, egress bool, permissions []permission) ([]*rule, *apiError) {
	var rules []*rule
	for _, p := range permissions {
		more, apiErr := c.expand(g, egress, p)
		if apiErr != nil {
			return nil, apiErr
		}
		for _, r := range more {
			if slices.ContainsFunc(rules, r.equivalent) {
				return nil, newAPIError("InvalidParameterValue", "The same permission must not appear multiple times")
			}
			rules = append(rules, r)
		}
	}
	return rules, nil
}

func revoke(egress bool) func(*call, *rulesIn) (any, *apiError) {
	return func(c *call, in *rulesIn) (any, *apiError) {
		g, apiErr := c.groupByIDOrName(in.GroupId, in.GroupName)
		if apiErr != nil {
			return nil, apiErr
		}
		if (len(in.IpPermissions) > 0) == (len(in.SecurityGroupRuleIds) > 0) {
			return nil, c.violation("InvalidParameterCombination", "Either ipPermissions or securityGroupRuleIds are needed")
		}
		var revoked []*rule
		for _, id := range in.SecurityGroupRuleIds {
			r, apiErr := c.rule(id)
			if apiErr != nil {
				return nil, apiErr
			}
			if r.group != g || r.egress != egress {
				return nil, newAPIError("InvalidSecurityGroupRuleId.NotFound", "The security group rule ID '%s' does not exist", id)
			}
			revoked = append(revoked, r)
		}
		wanted, apiErr := c.expandAll(g, egress, in.IpPermissions)
		if apiErr != nil {
			return nil, apiErr
		}
		for _, r := range wanted {
			at := slices.IndexFunc(c.server.rules, func(old *rule) bool { return old.existsAt(c.now) && old.equivalent(r) })
			if at < 0 {
				return nil, newAPIError("InvalidPermission.NotFound", "The specified rule does not exist in this security group.")
			}
			revoked = append(revoked, c.server.rules[at])
		}
		for _, r := range revoked {
			r.deleted = c.now
		}
		return successOut{true}, nil
	}
}
