package state

import (
	"maps"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// LabelsOf returns the labels of a machine: those that its pool has now, so that selecting machines by label is selecting their pools.
//
// The record keeps those of its creation, which tag its instance in the cloud. They count only once the pool is gone.
func (s *Snapshot) LabelsOf(m *provisionrv1.Machine) map[string]string {
	if pool := s.Pool(m.GetSpec().GetPool()); pool != nil {
		return pool.GetMetadata().GetLabels()
	}
	return m.GetMetadata().GetLabels()
}

// WithLabels returns a machine with [Snapshot.LabelsOf] it.
func (s *Snapshot) WithLabels(m *provisionrv1.Machine) *provisionrv1.Machine {
	if labels := s.LabelsOf(m); !maps.Equal(labels, m.GetMetadata().GetLabels()) {
		m = ShallowCopy(m)
		m.Metadata = ShallowCopy(m.Metadata)
		m.Metadata.Labels = labels
	}
	return m
}

// Shown returns a machine as the API shows it, with what is not stored in its record.
func (s *Snapshot) Shown(m *provisionrv1.Machine) *provisionrv1.Machine {
	return s.WithLabels(s.WithHold(m))
}
