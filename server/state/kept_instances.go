package state

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// MaxKeptInstances limits how many kept instances of one provider are listed. Further ones are kept too, and are listed once there is room.
const MaxKeptInstances = 1000

// KeptInstance returns the entry of an instance that belongs to no slot and is not deleted without approval, or nil.
func (s *Snapshot) KeptInstance(id string) *provisionrv1.KeptInstance {
	all := s.Cluster().GetKeptInstances()
	if i, ok := slices.BinarySearchFunc(all, id, func(k *provisionrv1.KeptInstance, id string) int { return cmp.Compare(k.GetId(), id) }); ok {
		return all[i]
	}
	return nil
}

// usedWithoutRecord reports whether an instance that runs without a live machine record has an address.
func (s *Snapshot) usedWithoutRecord(address string) bool {
	isKept := slices.ContainsFunc(s.Cluster().GetKeptInstances(), func(k *provisionrv1.KeptInstance) bool { return k.GetAddress() == address })
	return isKept || s.usedByUnknownInstance(address)
}
