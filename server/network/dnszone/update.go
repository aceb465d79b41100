package dnszone

import (
	"context"
	"fmt"
	"maps"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/state"
)

// update is one pending publication of the DNS zones. A Publisher prepares it with updateIncrementally or rebuild.
// Publisher.signAndServe (publisher.go) then runs its DNSSEC signing jobs and serves the result.
type update struct {
	// versions has the finished zones by origin. The zones that still need signing are in jobs.
	versions map[string]version
	jobs     []signingJob
	// same is true if the published zones are already current.
	same bool
}

// version is a new version of a zone, with its predecessor and the names that may differ.
type version struct {
	from, zone *zone.Zone
	names      []string
}

// signingJob is a zone to be signed.
type signingJob struct {
	origin string
	// former is served until the job is done. It may be nil.
	former *zone.Zone
	// names estimates how many names need signing.
	names  int
	signer Signer
	sign   func(context.Context) (version, error)
}

// namesToSign estimates how many names need signing in all zones.
func (t *update) namesToSign() (n int) {
	for _, j := range t.jobs {
		n += j.names
	}
	return n
}

// updateIncrementally derives the next versions from the current ones. It returns nil if a full rebuild is needed.
func (p *Publisher) updateIncrementally(s *state.Snapshot, serial uint32) (*update, error) {
	view := p.view
	if view == nil {
		return nil, nil
	}
	rows, ok := p.cfg.State.Changes(p.publication, s)
	if !ok {
		return nil, nil
	}
	if len(rows) == 0 && serial == p.serial && view.layout.validFor(s, p.cfg.Zones) {
		return &update{same: true}, nil
	}
	// track modifies the view, which is invalid until the changes are applied.
	p.view = nil
	tracker, ok := view.track(s, rows)
	if !ok {
		return nil, nil
	}
	changes := tracker.changes(p.zones)
	view.releaseSnapshot()
	if len(changes) == 0 && serial == p.serial {
		p.view = view
		return &update{same: true}, nil
	}
	t := &update{versions: make(map[string]version, len(p.zones))}
	for origin, from := range p.zones {
		if from.Mode() == zone.Presigned {
			p.resign(t, s, origin, from, serial, changes[origin])
			continue
		}
		v, err := applyChanges(from, serial, changes[origin])
		if err != nil {
			return nil, err
		}
		t.versions[origin] = v
	}
	p.view = view
	return t, nil
}

// resign adds a job that signs the changes of a zone.
func (p *Publisher) resign(t *update, s *state.Snapshot, origin string, from *zone.Zone, serial uint32, changes []zone.Change) {
	signer, err := p.cfg.Zones.Signing.Signer(s, origin)
	if err != nil {
		p.omitZone(origin, err)
		return
	}
	names := len(changes)
	// A new signer has different keys or a new signing time, so any name may be affected.
	if p.signers[origin] != signer {
		names = from.Len()
	}
	t.jobs = append(t.jobs, signingJob{origin: origin, former: from, names: names, signer: signer, sign: func(ctx context.Context) (version, error) {
		signed, err := signer.Sign(ctx, from, serial, changes)
		if err != nil {
			return version{}, err
		}
		return applyChanges(from, serial, signed)
	}})
}

func applyChanges(from *zone.Zone, serial uint32, changes []zone.Change) (version, error) {
	to, err := from.With(serial, changes)
	if err != nil {
		return version{}, err
	}
	names := make([]string, len(changes))
	for i, c := range changes {
		names[i] = c.Name
	}
	return version{from: from, zone: to, names: names}, nil
}

// rebuild rebuilds all zones.
func (p *Publisher) rebuild(s *state.Snapshot) (*update, error) {
	view := newView(s, p.cfg.Zones)
	t := &update{versions: make(map[string]version, len(view.layout.zones))}
	for _, c := range view.zoneConfigs() {
		z, err := zone.Build(c)
		if err != nil {
			return nil, fmt.Errorf("cannot build zone %s: %w", c.Origin, err)
		}
		if c.Mode == zone.Presigned {
			p.sign(t, s, c.Origin, z)
			continue
		}
		t.versions[c.Origin] = version{from: p.zones[c.Origin], zone: z}
	}
	// Forget the failures and signers of zones that are no longer presigned.
	unsigned := func(origin string) bool {
		z := view.layout.zones[origin]
		return z == nil || z.signing != zone.Presigned
	}
	maps.DeleteFunc(p.failed, func(origin string, _ bool) bool { return unsigned(origin) })
	maps.DeleteFunc(p.signers, func(origin string, _ Signer) bool { return unsigned(origin) })
	view.releaseSnapshot()
	p.view = view
	return t, nil
}

// sign adds a job that signs a rebuilt zone.
func (p *Publisher) sign(t *update, s *state.Snapshot, origin string, plain *zone.Zone) {
	signer, err := p.cfg.Zones.Signing.Signer(s, origin)
	if err != nil {
		p.omitZone(origin, err)
		return
	}
	former := p.zones[origin]
	t.jobs = append(t.jobs,
		signingJob{origin: origin, former: former, names: plain.Len(), signer: signer, sign: func(ctx context.Context) (version, error) {
			changes, err := signer.SignAll(ctx, plain, former)
			if err != nil {
				return version{}, err
			}
			signed, err := plain.With(plain.Serial(), changes)
			return version{from: former, zone: signed}, err
		}})
}
