package state

import (
	"iter"
	"slices"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// BakePrefix is the ID prefix of baking machines, the temporary machines on which images are built. No pool machine's ID has it.
const BakePrefix = "b-"

// Bake returns the bake (the record of one attempt to build an image) whose machine has the given ID, or nil.
func (s *Snapshot) Bake(id string) *raftlogv1.Bake {
	return get[*raftlogv1.Bake](s, TableBakes, key(id))
}

// Bakes yields all bakes by id.
func (s *Snapshot) Bakes() iter.Seq[*raftlogv1.Bake] {
	return scan[*raftlogv1.Bake](s, TableBakes, idIndex, nil)
}

// BakesAt returns a provider's bakes, sorted by image key (the hash of what determines the image's content), and then oldest first.
func (s *Snapshot) BakesAt(provider string) []*raftlogv1.Bake {
	return slices.Collect(scan[*raftlogv1.Bake](s, TableBakes, "key", key(provider)))
}

// BakesOf returns the latest attempt for a key at a provider, and the latest whose image is ready. Either may be nil.
func (s *Snapshot) BakesOf(provider, imageKey string) (latest, ready *raftlogv1.Bake) {
	for latest = range scan[*raftlogv1.Bake](s, TableBakes, "key", key(provider, imageKey)) {
		if latest.GetPhase() == raftlogv1.Bake_PHASE_READY {
			ready = latest
		}
	}
	return latest, ready
}

// Baking reports whether id is that of a baking machine which may exist. Its firewall group has the same name.
func (s *Snapshot) Baking(id string) bool { return s.Bake(id).GetLaunch() != nil }

func bakeKey(b *raftlogv1.Bake) []byte {
	return appendUint(key(b.GetProvider(), b.GetKey()), uint64(b.GetCreated().AsTime().UnixNano()))
}

// BakedImage describes a bake whose image is ready.
func BakedImage(b *raftlogv1.Bake) string {
	line := "new machines at provider " + b.GetProvider() + " boot from image " + b.GetImage()
	if b.GetReason() != "" {
		line += "; " + b.GetReason()
	}
	return line
}
