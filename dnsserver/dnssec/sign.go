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
	// perWorker is how many names are worth a goroutine.
	perWorker = 16
	// progressStep is the number of names between progress reports. Smaller runs finish too quickly to need one.
	progressStep = 2048
)

// signAll signs the names in parallel. A long run uses only half of the processors.
func (r *run) signAll(ctx context.Context, names []string) ([]zone.Change, error) {
	changes := make([]zone.Change, len(names))
	var next, done atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range workers(len(names)) {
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
				if n := int(done.Add(1)); len(names) > progressStep && (n%progressStep == 0 || n == len(names)) {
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

// workers is how many goroutines sign a number of names.
func workers(names int) int {
	most := runtime.GOMAXPROCS(0)
	if names > progressStep {
		most = max(1, most/2)
	}
	return min(most, 1+names/perWorker)
}

// signName makes the change of one name.
func (r *run) signName(name string) (zone.Change, error) {
	change := zone.Change{Name: name}
	plain := slices.DeleteFunc(slices.Collect(r.draft.Records(name)), func(r zone.Record) bool { return isDerived(r.Type) })
	if len(plain) == 0 {
		return change, nil
	}
	if name == r.Origin() {
		plain = append(plain, r.records...)
	}
	var had signed
	if r.former != nil {
		had = signedOf(r.former, name)
	}
	soa := r.draft.SOA()
	sets := group(plain, soa.TTL)
	_, next := r.draft.Neighbours(name)
	for _, set := range append(sets, nsec(next, sets, negativeTTL(soa))) {
		v, keys := r.schedule.of(name), []*Key{r.active}
		switch {
		case set.typ == zone.TypeSOA:
			v = r.schedule.now()
		case isKeyType(set.typ):
			// A parent ignores CDS records signed before those that it last accepted (RFC 7344 section 6.2).
			v, keys = r.schedule.now(), r.keys
		}
		for _, k := range keys {
			signature, err := had.reuse(k, name, set, v)
			if err != nil {
				return change, err
			}
			change.Records = append(change.Records, zone.Record{Name: name, Type: zone.TypeRRSIG, TTL: set.ttl, Data: signature})
		}
		change.Records = append(change.Records, slices.DeleteFunc(set.records(name), r.isZones)...)
	}
	return change, nil
}

// reuse returns the former signature if the set, the key's tag and the validity are unchanged, and signs otherwise. Signing is
// deterministic, so the result is the same.
func (had signed) reuse(k *Key, owner string, set rrset, v validity) ([]byte, error) {
	if slices.ContainsFunc(had.sets, set.equal) {
		for _, s := range had.signatures {
			if coveredBy(s) == set.typ && tagIn(s) == k.tag && validityIn(s) == v {
				return s, nil
			}
		}
	}
	return k.sign(k.signDigest, owner, set, v)
}
