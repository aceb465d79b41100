package gce

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The labels of instances and disks. A kept disk, which outlives its machine, has the machine ID under keptLabel instead of
// machineLabel, so that it is never deleted as an orphan.
const (
	clusterLabel   = provider.TagCluster
	poolLabel      = provider.TagPool
	machineLabel   = provider.TagMachine
	slotLabel      = provider.TagSlot
	nameLabel      = "name"
	keptLabel      = "provisionr-kept-of"
	namePrefix     = "pv-"
	maxLabelLength = 63
)

// validName matches valid resource names and network tags (RFC 1035 section 2.3.1, at most 63 characters).
var validName = regexp.MustCompile(`^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$`)

// instanceName derives a unique instance name from a machine id.
func instanceName(machineID string) string {
	name := namePrefix + strings.TrimPrefix(machineID, "m-")
	if validName.MatchString(name) {
		return name
	}
	return namePrefix + hash(machineID)[:32]
}

// requestID derives a version 8 UUID (RFC 9562 section 5.8) from its arguments.
func requestID(parts ...string) string {
	sum := sha256.Sum256([]byte("provisionr gce request\x00" + strings.Join(parts, "\x00")))
	b := sum[:16]
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80 // the version and variant bits
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// hash returns the SHA-256 of its arguments in hexadecimal.
func hash(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:])
}

// poolTag returns the network tag of a pool's machines, which the pool's firewall rules target.
func poolTag(cluster, pool string) string {
	name := "provisionr-" + cluster + "-" + pool
	if validName.MatchString(name) {
		return name
	}
	return "provisionr-" + hash(cluster, pool)[:32]
}

// labelValue converts s to a valid label value: lower-case letters, digits, _ and - (63 at most). See
// https://cloud.google.com/compute/docs/labeling-resources, requirements.
func labelValue(s string) string {
	s = strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '-', r == '_':
			return r
		}
		return '-'
	}, strings.ToLower(s))
	return s[:min(len(s), maxLabelLength)]
}

// labelKey converts s to a valid label key, which begins with a letter.
func labelKey(s string) string {
	s = labelValue(s)
	if s == "" || s[0] < 'a' || s[0] > 'z' {
		s = labelValue("l-" + s)
	}
	return s
}

// sanitizeLabels converts a manifest's labels to valid Compute Engine labels. If converted keys collide, the last in sorted order wins.
func sanitizeLabels(given map[string]string) map[string]string {
	all := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		all[labelKey(key)] = labelValue(given[key])
	}
	return all
}

// machineLabels returns a machine's labels. Provisionr's labels override the pool's.
func machineLabels(r *provisionrv1.LaunchRequest) map[string]string {
	all := sanitizeLabels(r.GetLabels())
	all[clusterLabel] = labelValue(r.GetClusterId())
	all[poolLabel] = labelValue(r.GetPool())
	all[machineLabel] = r.GetMachineId()
	all[slotLabel] = labelValue(r.GetSlot())
	all[nameLabel] = labelValue(r.GetSlot())
	return all
}

// splitID parses a provider id, such as europe-west3-a/pv-0123456789abcdef.
func splitID(providerID string) (zone, name string, ok bool) {
	zone, name, ok = strings.Cut(providerID, "/")
	return zone, name, ok && validName.MatchString(zone) && validName.MatchString(name)
}

// baseName returns the last segment of a resource's URL.
func baseName(link string) string { return link[strings.LastIndexByte(link, '/')+1:] }

// projectOf returns the project in a resource's URL, or "".
func projectOf(link string) string {
	_, rest, _ := strings.Cut(link, "projects/")
	project, _, _ := strings.Cut(rest, "/")
	return project
}

// resourcePath returns the part of a resource's URL that begins with "projects/", or all of it if there is no such part.
func resourcePath(link string) string {
	if i := strings.Index(link, "projects/"); i >= 0 {
		return link[i:]
	}
	return link
}
