package firewall

import (
	"maps"
	"slices"
	"strconv"

	"github.com/provisionr/provisionr/internal/errs"
)

// Protocol is the IP protocol that a rule matches: one of the constants, or the decimal number of any other.
type Protocol string

// The protocols that clouds know by name.
const (
	TCP   Protocol = "tcp"
	UDP   Protocol = "udp"
	ICMP  Protocol = "icmp"
	ICMP6 Protocol = "icmp6"
	// All matches every protocol. In a [Packet] or in [Traffic], it stands for those that no rule names.
	All Protocol = "all"
)

// protocols has the names that manifests use, with the numbers of IANA's registry. As in Linux, ipip is 4.
var protocols = map[string]Protocol{
	"any": All, "tcp": TCP, "udp": UDP, "icmp": ICMP, "icmpv6": ICMP6,
	"igmp": "2", "ipip": "4", "egp": "8", "dccp": "33", "ipv6": "41", "rsvp": "46", "gre": "47", "esp": "50", "ah": "51", "eigrp": "88",
	"ospf": "89", "etherip": "97", "pim": "103", "ipcomp": "108", "vrrp": "112", "pgm": "113", "l2tp": "115", "sctp": "132", "udplite": "136",
}

// aliases are further spellings of protocols.
var aliases = map[string]Protocol{"": TCP, "6": TCP, "17": UDP, "1": ICMP, "58": ICMP6, "ipv6-icmp": ICMP6, "carp": "112"}

// ProtocolNames returns the names that [ParseProtocol] knows, sorted.
func ProtocolNames() []string { return slices.Sorted(maps.Keys(protocols)) }

// ParseProtocol parses a name or a number. The empty text is TCP. Errors have kind Invalid and a hint.
func ParseProtocol(text string) (Protocol, error) {
	// 0 is refused because OpenStack takes it for every protocol.
	if number, err := strconv.ParseUint(text, 10, 8); err == nil && number > 0 {
		text = strconv.FormatUint(number, 10)
		if aliases[text] == "" {
			return Protocol(text), nil
		}
	}
	for _, known := range []map[string]Protocol{protocols, aliases} {
		if p, ok := known[text]; ok {
			return p, nil
		}
	}
	return "", errs.New(errs.Invalid, "%q is not an IP protocol", text).
		WithHint("write any, a name such as tcp, udp, icmp, vrrp, esp or gre, or a number from 1 to 255")
}

// HasPorts reports whether rules for the protocol name ports.
func (p Protocol) HasPorts() bool { return p == TCP || p == UDP }

// Name returns the protocol as manifests write it.
func (p Protocol) Name() string {
	for name, known := range protocols {
		if known == p {
			return name
		}
	}
	return string(p)
}

// includes reports whether a rule for p matches the other protocol.
func (p Protocol) includes(other Protocol) bool { return p == All || p == other }

// wire returns the protocol as agents get it.
func (p Protocol) wire() string {
	switch p {
	case All:
		return "any"
	case ICMP:
		return "1"
	case ICMP6:
		return "58"
	}
	return string(p)
}

// Protocols returns the protocols that a policy may treat differently: TCP, UDP, any others that the manifest names, and finally All if
// the manifest names it.
func (p Policy) Protocols() []Protocol {
	var others []Protocol
	for _, r := range p {
		if !r.Own && !r.Protocol.HasPorts() {
			others = append(others, r.Protocol)
		}
	}
	slices.Sort(others)
	others = slices.Compact(others)
	if i := slices.Index(others, All); i >= 0 {
		others = append(slices.Delete(others, i, i+1), All)
	}
	return append([]Protocol{TCP, UDP}, others...)
}
