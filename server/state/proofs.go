package state

import (
	"cmp"
	"iter"
	"slices"
	"unique"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// proofRow contains all proofs about one machine, sorted by assumption and then by observer. A proof is the result of checking an
// assumption, such as "nginx is running", and the observer is whoever checked it.
//
// A machine's proofs share a row because they are numerous and are read together, and separate index keys would be larger than the
// proofs themselves.
type proofRow struct {
	machine string
	proofs  []*provisionrv1.Proof
}

// observation records that an observer has proofs about a machine. It is derived and never stored.
type observation struct{ observer, machine string }

func observationOf(p *provisionrv1.Proof) observation {
	return observation{p.GetObserver(), p.GetMachine()}
}

func (s *Snapshot) observations(observer string) iter.Seq[observation] {
	return scan[observation](s, tableObservations, idIndex, key(observer))
}

func (s *Snapshot) proofsAbout(machineID string) []*provisionrv1.Proof {
	return get[proofRow](s, TableProofs, key(machineID)).proofs
}

func findProof(proofs []*provisionrv1.Proof, assumption, observer string) (int, bool) {
	return slices.BinarySearchFunc(proofs, assumption, func(p *provisionrv1.Proof, assumption string) int {
		return cmp.Or(cmp.Compare(p.GetAssumption(), assumption), cmp.Compare(p.GetObserver(), observer))
	})
}

// Proofs yields the proofs about a machine by assumption, then observer.
func (s *Snapshot) Proofs(machineID string) iter.Seq[*provisionrv1.Proof] {
	return slices.Values(s.proofsAbout(machineID))
}

// Proof returns one proof, or nil.
func (s *Snapshot) Proof(machineID, assumption, observer string) *provisionrv1.Proof {
	proofs := s.proofsAbout(machineID)
	if i, ok := findProof(proofs, assumption, observer); ok {
		return proofs[i]
	}
	return nil
}

// ProofsBy yields the proofs that a machine observed, about itself and others.
func (s *Snapshot) ProofsBy(observer string) iter.Seq[*provisionrv1.Proof] {
	return func(yield func(*provisionrv1.Proof) bool) {
		for o := range s.observations(observer) {
			for p := range s.Proofs(o.machine) {
				if p.GetObserver() == observer && !yield(p) {
					return
				}
			}
		}
	}
}

// DeleteProofs removes the proofs about a machine, and those that it observed.
func (tx *Tx) DeleteProofs(machineID string) {
	for p := range tx.Proofs(machineID) {
		tx.remove(tableObservations, observationOf(p))
	}
	tx.setProofs(machineID, nil)
	for o := range tx.observations(machineID) {
		tx.setProofs(o.machine, slices.DeleteFunc(slices.Clone(tx.proofsAbout(o.machine)), observedBy(machineID)))
		tx.remove(tableObservations, o)
	}
}

func observedBy(observer string) func(*provisionrv1.Proof) bool {
	return func(p *provisionrv1.Proof) bool { return p.GetObserver() == observer }
}

func (tx *Tx) putProof(p *provisionrv1.Proof) {
	// Intern these strings. Most are the same in all proofs of a report, or on all machines, but each was decoded separately.
	for _, text := range []*string{&p.Machine, &p.Assumption, &p.Observer, &p.Expected, &p.Found, &p.DesiredHash} {
		*text = unique.Make(*text).Value()
	}
	proofs := tx.proofsAbout(p.GetMachine())
	if !slices.ContainsFunc(proofs, observedBy(p.GetObserver())) {
		tx.insert(tableObservations, observationOf(p))
	}
	i, replaces := findProof(proofs, p.GetAssumption(), p.GetObserver())
	rest := proofs[i:]
	if replaces {
		rest = rest[1:]
	}
	tx.setProofs(p.GetMachine(), slices.Concat(proofs[:i], []*provisionrv1.Proof{p}, rest))
}

func (tx *Tx) deleteProof(p *provisionrv1.Proof) {
	proofs := tx.proofsAbout(p.GetMachine())
	i, found := findProof(proofs, p.GetAssumption(), p.GetObserver())
	if !found {
		return
	}
	proofs = slices.Concat(proofs[:i], proofs[i+1:])
	if !slices.ContainsFunc(proofs, observedBy(p.GetObserver())) {
		tx.remove(tableObservations, observationOf(p))
	}
	tx.setProofs(p.GetMachine(), proofs)
}

func (tx *Tx) setProofs(machineID string, proofs []*provisionrv1.Proof) {
	if row := (proofRow{machineID, proofs}); len(proofs) > 0 {
		tx.insert(TableProofs, row)
	} else {
		tx.remove(TableProofs, row)
	}
}
