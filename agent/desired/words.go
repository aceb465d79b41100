package desired

import (
	"math"
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
)

// The rules for a [Validator]. None accepts the empty string. All strings of a decoded state are valid UTF-8.

// AlphanumericOr returns a rule that accepts ASCII letters, digits and the characters in more.
func AlphanumericOr(more string) func(string) bool {
	return func(s string) bool {
		return s != "" && !strings.ContainsFunc(s, func(c rune) bool {
			return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.ContainsRune(more, c))
		})
	}
}

// Name is like [AlphanumericOr], but refuses what starts like an option, a relative path or an absolute one.
func Name(more string) func(string) bool {
	return func(s string) bool { return AlphanumericOr(more)(s) && !strings.ContainsAny(s[:1], "-./") }
}

// OneOf returns a rule that accepts only the given values.
func OneOf(values ...string) func(string) bool {
	return func(s string) bool { return slices.Contains(values, s) }
}

// IsLine reports whether s has no control character.
func IsLine(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f })
}

// IsWord reports whether s has neither space nor control character.
func IsWord(s string) bool { return IsLine(s) && !strings.Contains(s, " ") }

// IsPath reports whether s is a clean absolute path other than "/".
func IsPath(s string) bool { return path.IsAbs(s) && path.Clean(s) == s && s != "/" && IsLine(s) }

// IsAccount reports whether s can name a user or group. Programs would take a number for an ID.
func IsAccount(s string) bool { return Name("_-.")(s) && (s[0] < '0' || s[0] > '9') }

// IsID reports whether s is a numeric user or group ID. To chown(2), the largest one means no change.
func IsID(s string) bool {
	id, err := strconv.ParseUint(s, 10, 32)
	return err == nil && id < math.MaxUint32
}

// IsOwner reports whether s can give the owner or group of a file, by name or by number.
func IsOwner(s string) bool { return IsAccount(s) || IsID(s) }

// IsAddress reports whether s is an IP address without a zone.
func IsAddress(s string) bool {
	a, err := netip.ParseAddr(s)
	return err == nil && a.Zone() == ""
}

// IsRange reports whether s is an address with a prefix length.
func IsRange(s string) bool {
	_, err := netip.ParsePrefix(s)
	return err == nil
}

// IsHostPort reports whether s is a name or an address, and a port.
func IsHostPort(s string) bool {
	host, port, _ := net.SplitHostPort(s)
	n, err := strconv.ParseUint(port, 10, 16)
	return err == nil && n > 0 && (IsAddress(host) || isHost(host))
}

// isHost reports whether s is a DNS name. Underscores are allowed.
func isHost(s string) bool {
	for label := range strings.SplitSeq(s, ".") {
		if len(label) > 63 || !Name("-_")(label) {
			return false
		}
	}
	return true
}
