package host

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"net"
	"regexp"
	"strings"
)

// idPattern matches the ids that are safe to use as names of files, cgroups and nft tables.
var idPattern = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

// ValidID reports whether id consists of at most 63 lower-case letters, digits and inner hyphens.
func ValidID(id string) bool { return idPattern.MatchString(id) }

// Scope returns the name that marks a provider's resources on the host. provider is empty for the default provider. The result is
// unambiguous because ids contain no underscore.
func Scope(cluster, provider string) string {
	if provider == "" {
		return "provisionr-" + cluster
	}
	return "provisionr-" + cluster + "_" + provider
}

// Digest returns 60 bits of the parts' hash as 12 lower-case characters, which leaves room for a three-letter prefix in an
// interface name.
func Digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))[:12]
}

// HardwareAddress derives a locally administered unicast MAC address from a machine id.
func HardwareAddress(machine string) net.HardwareAddr {
	sum := sha256.Sum256([]byte("mac:" + machine))
	mac := net.HardwareAddr(sum[:6])
	mac[0] = mac[0]&^0x01 | 0x02
	return mac
}

// IDRange is how many user and group ids a machine has (systemd.exec(5) and user_namespaces(7) expect 65536).
const IDRange = 65536

// Machines' id ranges begin at firstID, above the ids that distributions and systemd-nspawn (at most 0x6fff0000) allocate. They end
// below 2^32-2, the kernel's highest id.
const (
	firstID      = 0x70000000
	idRangeCount = 0x7000
)

// IDBase returns the first host user and group id of a machine. Two machines may get the same range. Their namespaces still isolate
// them, but they share per-user limits such as the key quota.
func IDBase(machine string) int {
	sum := sha256.Sum256([]byte("ids:" + machine))
	return firstID + int(binary.BigEndian.Uint32(sum[:])%idRangeCount)*IDRange
}
