package firewall

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// Kind is the type of a source.
type Kind uint8

// The kinds of sources.
const (
	// Any matches every address.
	Any Kind = iota
	// Network matches the networks of the machine's pool, Self that pool, and VPN its VPN.
	Network
	Self
	VPN
	// Pool, Role and Machine match the pool, the pools with the role, or the slot in Source.Name.
	Pool
	Role
	Machine
	// Range is a CIDR range or a single address.
	Range
)

var keywordKinds = map[string]Kind{"any": Any, "network": Network, "self": Self, "vpn": VPN}
var prefixKinds = map[string]Kind{"pool": Pool, "role": Role, "machine": Machine}

// Source is the remote end of a rule: an entry of FirewallRule.from, Firewall.sshFrom or EgressRule.to.
type Source struct {
	Kind  Kind
	Name  string
	Range netip.Prefix
}

// ParseSource parses a source without checking that the named object exists. Errors have kind Invalid and a hint.
func ParseSource(text string) (Source, error) {
	if kind, ok := keywordKinds[text]; ok {
		return Source{Kind: kind}, nil
	}
	if word, name, ok := strings.Cut(text, ":"); ok {
		if kind, ok := prefixKinds[word]; ok {
			if !isLabel(name) {
				return Source{}, errs.New(errs.Invalid, "%q does not name a %s", text, word).WithHint("for example %s:web", word)
			}
			if _, index := SplitSlot(name); kind == Machine && index == 0 {
				return Source{}, errs.New(errs.Invalid, "%q does not name a machine", text).WithHint("for example machine:web-1")
			}
			return Source{Kind: kind, Name: name}, nil
		}
	}
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" {
		return Source{Kind: Range, Range: hostPrefix(addr.Unmap())}, nil
	}
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err == nil:
		return Source{Kind: Range, Range: prefix}, nil
	case strings.Contains(text, "/"):
		return Source{}, errs.New(errs.Invalid, "%q is not a range of addresses", text).WithHint(Hint)
	}
	return Source{}, errs.New(errs.Invalid, "%q is not a source", text).WithHint(Hint)
}

// Hint lists what a source can be.
const Hint = "any, network, self, pool:NAME, role:NAME, machine:SLOT, vpn, an address or a CIDR"

// String writes the source as manifests do.
func (s Source) String() string {
	for word, kind := range keywordKinds {
		if kind == s.Kind {
			return word
		}
	}
	for word, kind := range prefixKinds {
		if kind == s.Kind {
			return word + ":" + s.Name
		}
	}
	if s.Range.IsSingleIP() {
		return s.Range.Addr().String()
	}
	return s.Range.String()
}

// SplitSlot splits a slot name such as "web-3" into its pool and index. The index is 0 if the name is not valid.
func SplitSlot(slot string) (pool string, index uint64) {
	i := strings.LastIndexByte(slot, '-')
	// The pool's name must not be empty, and the index must not start with a zero or a sign.
	if i <= 0 || slot[i+1:] == "" || slot[i+1] < '1' || slot[i+1] > '9' {
		return "", 0
	}
	index, err := strconv.ParseUint(slot[i+1:], 10, 32)
	if err != nil {
		return "", 0
	}
	return slot[:i], index
}

// isLabel reports whether s is a valid object name.
func isLabel(s string) bool {
	return s != "" && len(s) <= 63 && s[0] != '-' && s[len(s)-1] != '-' && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-'
	})
}

// Ports is an inclusive port range.
type Ports struct{ First, Last uint16 }

// AllPorts is the range of all valid ports.
var AllPorts = Ports{1, 65535}

// PortsHint says how ports are written.
const PortsHint = "ports are 1 to 65535, the lower one of a range first"

// ParsePorts parses "80" or "8000-8010". Errors have kind Invalid and a hint.
func ParsePorts(text string) (Ports, error) {
	low, high, isRange := strings.Cut(text, "-")
	if !isRange {
		high = low
	}
	first, errFirst := strconv.ParseUint(low, 10, 16)
	last, errLast := strconv.ParseUint(high, 10, 16)
	if errFirst != nil || errLast != nil || first == 0 || last < first {
		return Ports{}, errs.New(errs.Invalid, "%q is not a port or range of ports", text).WithHint(PortsHint)
	}
	return Ports{uint16(first), uint16(last)}, nil
}

// Contains reports whether the range includes a port.
func (p Ports) Contains(port uint16) bool { return p.First <= port && port <= p.Last }

func (p Ports) String() string {
	if p.First == p.Last {
		return strconv.Itoa(int(p.First))
	}
	return fmt.Sprintf("%d-%d", p.First, p.Last)
}
