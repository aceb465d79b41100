package azure

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/server/provider"
)

// The priorities of a network security group's rules. The lowest number is evaluated first ("Network security groups").
//
// Azure can name only five protocols. A rule for any other protocol therefore allows every protocol, but comes after rules that deny
// those five; the firewall on the machine then filters exactly. The last rule denies everything else, because Azure's default rules
// allow the whole virtual network. For example, to allow TCP port 22 and VRRP:
//
//	100        allow TCP port 22
//	2000-2004  deny TCP, UDP, ICMP, ESP and AH
//	2101       allow any protocol, with the description "protocol 112"
//	4096       deny any protocol
const (
	firstAllow = 100
	firstDeny  = 2000
	firstOther = 2100
	lastDeny   = 4096
	// maxRules is the most rules that a group can have ("Azure subscription and service limits").
	maxRules = 1000
	// otherProtocol begins the description of a rule for a protocol that Azure does not name.
	otherProtocol = "protocol "
)

// protocols maps Provisionr's protocol names to the protocols that Azure can name.
var protocols = []struct {
	ours  string
	azure armnetwork.SecurityRuleProtocol
}{
	{"tcp", armnetwork.SecurityRuleProtocolTCP}, {"udp", armnetwork.SecurityRuleProtocolUDP}, {"icmp", armnetwork.SecurityRuleProtocolIcmp},
	{"50", armnetwork.SecurityRuleProtocolEsp}, {"51", armnetwork.SecurityRuleProtocolAh}, {"all", armnetwork.SecurityRuleProtocolAsterisk},
}

// securityRules translates a firewall into the complete rules of a network security group. sources maps pools to the names of their
// application security groups. It may be nil if the rules are only validated or compared.
func (p *Provider) securityRules(f provider.Firewall, sources map[string]string) (all []*armnetwork.SecurityRule, err error) {
	add := func(access armnetwork.SecurityRuleAccess, priority int, protocol armnetwork.SecurityRuleProtocol) *rule {
		r := &rule{
			Access: &access, Priority: new(int32(priority)), Protocol: &protocol, Direction: new(armnetwork.SecurityRuleDirectionInbound),
			SourceAddressPrefix: new("*"), SourcePortRange: new("*"), DestinationAddressPrefix: new("*"), DestinationPortRange: new("*"),
		}
		all = append(all, &armnetwork.SecurityRule{Name: new(fmt.Sprintf("%s-%d", access, priority)), Properties: r})
		return r
	}
	named := map[string]armnetwork.SecurityRuleProtocol{}
	for i, protocol := range protocols {
		named[protocol.ours] = protocol.azure
		if protocol.ours == "all" {
			add(armnetwork.SecurityRuleAccessDeny, lastDeny, protocol.azure)
		} else {
			add(armnetwork.SecurityRuleAccessDeny, firstDeny+i, protocol.azure)
		}
	}
	if most := maxRules - len(all); len(f.Rules) > most {
		return nil, invalid("pool %s needs %d firewall rules, and a group has room for %d: allow ranges instead of single addresses",
			f.Pool, len(f.Rules), most)
	}
	for i, wanted := range f.Rules {
		var r *rule
		if protocol, ok := named[wanted.Protocol]; ok {
			r = add(armnetwork.SecurityRuleAccessAllow, firstAllow+i, protocol)
		} else {
			r = add(armnetwork.SecurityRuleAccessAllow, firstOther+i, armnetwork.SecurityRuleProtocolAsterisk)
			r.Description = new(otherProtocol + wanted.Protocol)
		}
		switch {
		case wanted.First != wanted.Last:
			r.DestinationPortRange = new(fmt.Sprintf("%d-%d", wanted.First, wanted.Last))
		case wanted.Last != 0:
			r.DestinationPortRange = new(fmt.Sprint(wanted.Last))
		}
		r.SourceAddressPrefix = new(wanted.From.String())
		if wanted.Pool != "" {
			r.SourceAddressPrefix = nil
			name := cmp.Or(sources[wanted.Pool], p.prefix()+wanted.Pool)
			r.SourceApplicationSecurityGroups = []*armnetwork.ApplicationSecurityGroup{{ID: new(p.idOf(appGroupType, name))}}
		}
	}
	return all, nil
}

type rule = armnetwork.SecurityRulePropertiesFormat

// joinValues returns a rule property as a comma-separated list. Azure gives it as a single value, a list, or application security
// groups.
func joinValues(one *string, many []*string, groups []*armnetwork.ApplicationSecurityGroup) string {
	all := derefAll(many)
	if deref(one) != "" {
		all = append(all, *one)
	}
	for _, g := range derefAll(groups) {
		all = append(all, strings.ToLower(baseName(deref(g.ID))))
	}
	return strings.Join(all, ",")
}

// ruleText formats a rule as a provider.FirewallRule if there is one with exactly the same effect, and otherwise in Azure's terms.
func (p *Provider) ruleText(r rule) string {
	source := joinValues(r.SourceAddressPrefix, r.SourceAddressPrefixes, r.SourceApplicationSecurityGroups)
	target := joinValues(r.DestinationAddressPrefix, r.DestinationAddressPrefixes, r.DestinationApplicationSecurityGroups)
	sourcePorts := joinValues(r.SourcePortRange, r.SourcePortRanges, nil)
	ports := joinValues(r.DestinationPortRange, r.DestinationPortRanges, nil)
	text := strings.ToLower(fmt.Sprintf("%s %s %s from %s port %s to %s port %s at priority %d",
		deref(r.Access), deref(r.Direction), deref(r.Protocol), source, sourcePorts, target, ports, deref(r.Priority)))
	plain := provider.FirewallRule{Protocol: protocolOf(r)}
	anySourcePortAndTarget := sourcePorts == "*" && target == "*"
	if !strings.HasPrefix(text, "allow inbound ") || !anySourcePortAndTarget || plain.Protocol == "" {
		return text
	}
	if ports != "*" {
		first, last, _ := strings.Cut(ports, "-")
		from, errFirst := strconv.ParseUint(first, 10, 16)
		to, errLast := strconv.ParseUint(cmp.Or(last, first), 10, 16)
		if errFirst != nil || errLast != nil || to == 0 {
			return text
		}
		plain.First, plain.Last = uint16(from), uint16(to)
	}
	var err error
	if pool, ok := p.poolOfAppGroup(source); ok && !strings.Contains(source, ",") {
		plain.Pool = pool
	} else if plain.From, err = netip.ParsePrefix(source); err != nil {
		return text
	}
	return plain.String()
}

// protocolOf returns Provisionr's name for a rule's protocol, or "" if the rule's priority is outside the range that securityRules uses
// to allow that protocol.
func protocolOf(r rule) string {
	other, described := strings.CutPrefix(deref(r.Description), otherProtocol)
	priority := deref(r.Priority)
	inOtherRange := priority >= firstOther && priority < lastDeny
	if described && inOtherRange && deref(r.Protocol) == armnetwork.SecurityRuleProtocolAsterisk {
		return other
	}
	for _, protocol := range protocols {
		if priority < firstDeny && strings.EqualFold(string(deref(r.Protocol)), string(protocol.azure)) {
			return protocol.ours
		}
	}
	return ""
}
