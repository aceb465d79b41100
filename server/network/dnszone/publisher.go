package dnszone

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// State gives a Publisher the cluster's state and the log of its changed rows.
type State interface {
	Read() *state.Snapshot
	Watch(tables ...state.Table) <-chan struct{}
	Changes(after uint64, until *state.Snapshot) ([]state.Row, bool)
}

// Answers is the DNS server that serves the zones.
type Answers interface {
	Set(zones []*zone.Zone) error
}

// PublisherConfig of a Publisher.
type PublisherConfig struct {
	// State, Answers and Logger are required.
	State   State
	Answers Answers
	Logger  *slog.Logger
	// Zones is optional.
	Zones Config
	// Delta, if set, is called with each new version of a zone before it is served, and with the names other than the origin that may
	// differ. Nil names means that any may differ; a nil to means that the zone is removed.
	Delta func(from, to *zone.Zone, names []string)
}

const (
	// slowSigning is the number of names above which unsigned zones are published without waiting for the signed ones.
	slowSigning = 4096
	// minBackoff and maxBackoff bound the delay before a failed signing is retried.
	minBackoff, maxBackoff = 10 * time.Second, 5 * time.Minute
)

// Publisher keeps a DNS server's zones in sync with the state. An update's cost is proportional to the change; only changes to the
// zones themselves, networks or servers rebuild all zones. A zone is omitted while it cannot be signed: validating resolvers would
// reject it unsigned, and others must not get stale data.
type Publisher struct {
	cfg PublisherConfig
	// view, zones (by origin, without final dot), publication and serial describe the last update. A nil view forces a full rebuild.
	view        *view
	zones       map[string]*zone.Zone
	publication uint64
	serial      uint32
	// signers holds the signer of each signed zone's current version.
	signers map[string]Signer
	// failed contains the origins that could not be signed. They are retried at retryAt, or as soon as the cluster's data key, which
	// encrypts the signing keys, differs from sealed.
	failed  map[string]bool
	retryAt time.Time
	backoff time.Duration
	sealed  *raftlogv1.SealedKey
}

// NewPublisher makes a Publisher.
func NewPublisher(cfg PublisherConfig) (*Publisher, error) {
	if cfg.State == nil || cfg.Answers == nil || cfg.Logger == nil {
		return nil, errors.New("dnszone: state, answers and logger are required")
	}
	return &Publisher{cfg: cfg, signers: map[string]Signer{}, failed: map[string]bool{}}, nil
}

// Run publishes immediately and after every change of names. It returns nil when ctx ends. If a build fails, the previous zones stay in
// service.
func (p *Publisher) Run(ctx context.Context) error {
	for {
		// The cluster record holds the index of the last change of names, so that most writes do not wake this loop.
		changed := p.cfg.State.Watch(state.TableCluster, state.TableMembers, state.TableNetworks, state.TableZones)
		if err := p.publish(ctx, p.cfg.State.Read()); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Error("cannot publish dns zones", "error", err)
		}
		var again <-chan time.Time
		if len(p.failed) > 0 {
			again = time.After(time.Until(p.retryAt))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// publish brings the served zones up to date with s, incrementally if possible.
func (p *Publisher) publish(ctx context.Context, s *state.Snapshot) error {
	if p.shouldRetry(s) {
		p.view = nil
	}
	if s.Cluster() == nil {
		return nil
	}
	serial := Serial(s.Cluster())
	// During a restore, the older state appears before its new serial base does. Serials compare as in RFC 1982 section 3.2.
	if p.zones != nil && int32(serial-p.serial) < 0 {
		p.cfg.Logger.Warn("dns zones are not updated until the restore is complete", "serial", serial, "published", p.serial)
		return nil
	}
	t, err := p.updateIncrementally(s, serial)
	if err != nil {
		p.cfg.Logger.Warn("dns zones are rebuilt after an error", "error", err)
	}
	if t == nil {
		if t, err = p.rebuild(s); err != nil {
			return err
		}
	}
	p.publication = s.Publication()
	if t.same {
		return nil
	}
	// A failure from here on makes the next update rebuild all zones.
	view := p.view
	p.view = nil
	if err := p.signAndServe(ctx, t, serial); err != nil {
		return err
	}
	p.view = view
	p.cfg.Logger.Debug("dns zones published", "serial", serial, "zones", len(t.versions))
	return nil
}

// signAndServe runs an update's signing jobs and serves the result. If signing is slow, it first serves the other zones together with the
// previous versions of the signed ones.
func (p *Publisher) signAndServe(ctx context.Context, t *update, serial uint32) error {
	if t.namesToSign() > slowSigning {
		first := maps.Clone(t.versions)
		for _, j := range t.jobs {
			if j.former != nil {
				first[j.origin] = version{from: j.former, zone: j.former}
			}
		}
		if len(first) > 0 {
			if err := p.serve(first, serial); err != nil {
				return err
			}
			for origin, v := range t.versions {
				t.versions[origin] = version{from: v.zone, zone: v.zone}
			}
		}
	}
	for _, j := range t.jobs {
		v, err := j.sign(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			p.omitZone(j.origin, err)
			continue
		}
		t.versions[j.origin] = v
		p.signers[j.origin] = j.signer
		delete(p.failed, j.origin)
	}
	if len(p.failed) == 0 {
		p.backoff = 0
	}
	return p.serve(t.versions, serial)
}

// serve replaces the set of served zones.
func (p *Publisher) serve(next map[string]version, serial uint32) error {
	zones := make([]*zone.Zone, 0, len(next))
	for _, origin := range slices.Sorted(maps.Keys(next)) {
		v := next[origin]
		if v.from != nil && v.from != v.zone && p.cfg.Delta != nil {
			p.cfg.Delta(v.from, v.zone, v.names)
		}
		zones = append(zones, v.zone)
	}
	for origin, gone := range p.zones {
		if _, there := next[origin]; !there && p.cfg.Delta != nil {
			p.cfg.Delta(gone, nil, nil)
		}
	}
	if err := p.cfg.Answers.Set(zones); err != nil {
		return err
	}
	p.zones = make(map[string]*zone.Zone, len(next))
	for origin, v := range next {
		p.zones[origin] = v.zone
	}
	p.serial = serial
	return nil
}

// omitZone records that a zone cannot be signed, and schedules a retry.
func (p *Publisher) omitZone(origin string, err error) {
	if !p.failed[origin] {
		p.cfg.Logger.Error("dns zone cannot be signed and is not answered; trying again", "zone", origin, "error", err)
	}
	if p.backoff == 0 {
		p.backoff, p.retryAt = minBackoff, time.Now().Add(minBackoff)
	}
	p.failed[origin] = true
	delete(p.signers, origin)
}

// shouldRetry reports whether a retry of the failed zones is due, and one of them has a signer now.
func (p *Publisher) shouldRetry(s *state.Snapshot) bool {
	sealed, now := s.SealedKey(), time.Now()
	switch {
	case len(p.failed) == 0:
		p.sealed = sealed
		return false
	case sealed != p.sealed:
		p.sealed, p.backoff = sealed, minBackoff
	case now.Before(p.retryAt):
		return false
	default:
		p.backoff = min(2*p.backoff, maxBackoff)
	}
	p.retryAt = now.Add(p.backoff)
	for origin := range p.failed {
		if _, err := p.cfg.Zones.Signing.Signer(s, origin); err == nil {
			return true
		}
	}
	return false
}
