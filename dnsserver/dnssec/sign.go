package dnssec

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Bounds of one signing run.
const (
	// namesPerWorker is the number of names that justifies an additional goroutine.
	namesPerWorker = 16
	// progressStep is the number of names between progress reports. Smaller runs finish too quickly to need one.
	progressStep = 2048
)

// signAll signs the names in parallel. A long run uses only half of the processors.
func (r *signingRun) signAll(ctx context.Context, names []string) ([]zone.Change, error) {
	changes := make([]zone.Change, len(names))
	var next, done atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range workerCount(len(names)) {
		group.Go(func() error {
			for {
				i := int(next.Add(1)) - 1
				if i >= len(names) {
					return nil
				}
				if err := ctx.Err(); err != nil {
					return err
				}
				change, err := r.signName(names[i])
				if err != nil {
					return err
				}
				changes[i] = change
				n := int(done.Add(1))
				reportDue := n%progressStep == 0 || n == len(names)
				if len(names) > progressStep && reportDue {
					r.progress(n, len(names))
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("cannot sign zone %s: %w", r.Origin(), err)
	}
	return changes, nil
}

// workerCount returns the number of goroutines to use for signing the given number of names.
func workerCount(names int) int {
	most := runtime.GOMAXPROCS(0)
	if names > progressStep {
		most = max(1, most/2)
	}
	return min(most, 1+names/namesPerWorker)
}

// signName returns the change that gives a name its records, its NSEC record and their signatures. If the name has only generated
// records left, the change is empty, which deletes the name.
func (r *signingRun) signName(name string) (zone.Change, error) {
	change := zone.Change{Name: name}
	plain := slices.DeleteFunc(slices.Collect(r.draft.Records(name)), func(r zone.Record) bool { return isSignerGenerated(r.Type) })
	if len(plain) == 0 {
		return change, nil
	}
	if name == r.Origin() {
		plain = append(plain, r.records...)
	}
	var previous signedRecords
	if r.former != nil {
		previous = signedRecordsOf(r.former, name)
	}
	soa := r.draft.SOA()
	sets := groupByType(plain, soa.TTL)
	_, next := r.draft.Neighbours(name)
	for _, set := range append(sets, nsec(next, sets, negativeTTL(soa))) {
		v, keys := r.schedule.validityFor(name), []*Key{r.active}
		switch {
		case set.typ == zone.TypeSOA:
			v = r.schedule.currentValidity()
		case isKeyType(set.typ):
			// A parent ignores CDS records signed before those that it last accepted (RFC 7344 section 6.2).
			v, keys = r.schedule.currentValidity(), r.keys
		}
		for _, k := range keys {
			signature, err := previous.reuseOrSign(k, name, set, v)
			if err != nil {
				return change, err
			}
			change.Records = append(change.Records, zone.Record{Name: name, Type: zone.TypeRRSIG, TTL: set.ttl, Data: signature})
		}
		change.Records = append(change.Records, slices.DeleteFunc(set.records(name), r.isZoneGenerated)...)
	}
	return change, nil
}

// reuseOrSign returns the previous signature if the record set, key tag and validity are unchanged, and a new signature otherwise. Reuse only
// saves time, because signing is deterministic.
func (previous signedRecords) reuseOrSign(k *Key, owner string, set rrset, v validity) ([]byte, error) {
	if slices.ContainsFunc(previous.sets, set.equal) {
		for _, s := range previous.signatures {
			if typeCovered(s) == set.typ && keyTagOf(s) == k.tag && validityOf(s) == v {
				return s, nil
			}
		}
	}
	return k.sign(k.signDigest, owner, set, v)
}
