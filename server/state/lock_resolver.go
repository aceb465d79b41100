package state

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SameAptSettings reports whether two pool specs put the same files below /etc/apt, such as credentials and preferences. To lock a new
// spec's package versions, a machine has to resolve them with apt. A machine that is configured with an earlier spec can do that only
// if these files are the same.
func SameAptSettings(a, b *provisionrv1.PoolSpec) bool {
	return slices.EqualFunc(aptSettings(a), aptSettings(b), proto.Equal)
}

func aptSettings(spec *provisionrv1.PoolSpec) (settings []proto.Message) {
	for _, f := range spec.GetFiles() {
		if strings.HasPrefix(f.GetPath(), "/etc/apt/") {
			settings = append(settings, f)
		}
	}
	for _, d := range spec.GetDownloads() {
		if strings.HasPrefix(d.GetPath(), "/etc/apt/") {
			settings = append(settings, d)
		}
	}
	return settings
}
