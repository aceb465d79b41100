package state

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SameAptSettings reports whether two specs put the same files below /etc/apt, such as credentials and preferences. Only then can a
// machine that has one of them resolve the packages of the other.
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
