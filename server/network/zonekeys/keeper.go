package zonekeys

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// State gives a Keeper read access to the cluster's state.
type State interface {
	Read() *state.Snapshot
	Watch(tables ...state.Table) <-chan struct{}
}

// Sealer encrypts and decrypts values in the state. ca.CA implements it.
type Sealer interface {
	SealZoneKey(name string, private []byte) (ciphertext []byte, keyVersion uint64, err error)
	OpenZoneKey(k *provisionrv1.ZoneKey) ([]byte, error)
	OpenSecret(s *provisionrv1.Secret) ([]byte, error)
}

// Config of a Keeper.
type Config struct {
	// State, Sealer and Logger are required.
	State  State
	Sealer Sealer
	Logger *slog.Logger
	// Put commits a command. Required by Keep only.
	Put func(ctx context.Context, cmd *raftlogv1.Command) error
	// AskParent returns the DS records that a zone's parent has. Default: no zone has any.
	AskParent func(ctx context.Context, origin string) (dnssec.Delegation, error)
	// Now is the clock. Default: time.Now.
	Now func() time.Time
}

// Keeper manages the keys of zones and implements dnszone.Signing. It is safe for concurrent use.
type Keeper struct {
	cfg Config

	mu sync.Mutex
	// Caches: private keys by name, signers by origin, and policies by zone object.
	opened   map[string]*dnssec.Key
	signers  map[string]signer
	policies map[string]policy
	// pruneAt is the size of opened at which removed keys are evicted.
	pruneAt int
}

// New makes a Keeper. It reads nothing yet.
func New(c Config) (*Keeper, error) {
	if c.State == nil || c.Sealer == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot keep zone keys: state, sealer and logger are required")
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.AskParent == nil {
		c.AskParent = func(context.Context, string) (dnssec.Delegation, error) { return dnssec.Delegation{}, nil }
	}
	return &Keeper{
		cfg: c, opened: map[string]*dnssec.Key{}, signers: map[string]signer{}, policies: map[string]policy{}, pruneAt: 64,
	}, nil
}

const (
	// minInterval limits how often the state is checked, since every change of a name wakes the loop.
	minInterval = 5 * time.Second
	// retryDelay follows a failure.
	retryDelay = 10 * time.Second
	// maxInterval bounds the time between checks, because the clock may be stepped.
	maxInterval = time.Hour
)

// Keep creates, refreshes and removes keys until ctx ends, and returns its error. Only the leader may call it.
func (k *Keeper) Keep(ctx context.Context) error {
	unsigned := map[string]time.Time{}
	for {
		changed := k.cfg.State.Watch(state.TableZoneKeys, state.TableZones, state.TableNetworks, state.TableCluster)
		now := k.cfg.Now()
		p := planOf(k.cfg.State.Read(), now, unsigned)
		wait := maxInterval
		if !p.next.IsZero() {
			wait = max(min(p.next.Sub(now), maxInterval), time.Second)
		}
		if err := k.execute(ctx, p, now); err != nil && ctx.Err() == nil {
			if !errs.Is(err, errs.Conflict) {
				k.cfg.Logger.Warn("cannot keep the dnssec keys; trying again", "err", err)
			}
			wait = retryDelay
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(wait):
			continue
		}
		if !times.Sleep(ctx, minInterval) {
			return ctx.Err()
		}
	}
}

// execute carries out a plan and continues past failures. Existing keys come first, because their signatures expire.
func (k *Keeper) execute(ctx context.Context, p plan, now time.Time) error {
	var failed, raced error
	recordError := func(err error) {
		if errs.Is(err, errs.Conflict) {
			raced = err
		} else if err != nil {
			failed = errors.Join(failed, err)
		}
	}
	for _, command := range p.commands {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		recordError(k.cfg.Put(ctx, command))
	}
	for _, retired := range p.expired {
		// The parent may have gone back to the old key's DS record since the new key was activated.
		err := k.checkParentTrusts(ctx, k.cfg.State.Read().ActiveZoneKey(retired.GetOrigin()))
		if err != nil {
			k.cfg.Logger.Warn("keeping a retired dnssec key", "zone", retired.GetOrigin(), "tag", retired.GetTag(), "err", err)
			continue
		}
		recordError(k.cfg.Put(ctx, removal(retired)))
	}
	for _, origin := range p.needFirstKey {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		recordError(k.createFirstKey(ctx, origin, now))
	}
	return cmp.Or(failed, raced)
}

func (k *Keeper) createFirstKey(ctx context.Context, origin string, now time.Time) error {
	command, err := k.generate(k.cfg.State.Read(), origin, state.KeyActive, now)
	if err != nil {
		return err
	}
	if err := k.cfg.Put(ctx, command); err != nil {
		return err
	}
	k.cfg.Logger.Info("dnssec key made", "zone", origin, "tag", command.GetPutZoneKey().GetKey().GetTag())
	return nil
}

// generate returns the command that creates a key of an origin.
func (k *Keeper) generate(s *state.Snapshot, origin, keyState string, now time.Time) (*raftlogv1.Command, error) {
	var taken []uint16
	for key := range s.ZoneKeysOf(origin) {
		taken = append(taken, uint16(key.GetTag()))
	}
	key, err := dnssec.Generate(origin, taken...)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot make zone key: %w", err)
	}
	private, err := key.Marshal()
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot make zone key: %w", err)
	}
	defer clear(private)
	row := &provisionrv1.ZoneKey{
		Metadata: &provisionrv1.Metadata{Name: state.ZoneKeyName(origin, uint32(key.Tag()))},
		Origin:   origin, Tag: uint32(key.Tag()), State: keyState, PublicKey: key.Public(),
	}
	if keyState == state.KeyActive {
		row.Signed = timestamppb.New(now)
	}
	if row.Ciphertext, row.KeyVersion, err = k.cfg.Sealer.SealZoneKey(row.GetMetadata().GetName(), private); err != nil {
		return nil, err
	}
	return put(row), nil
}

func put(row *provisionrv1.ZoneKey) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutZoneKey{PutZoneKey: &raftlogv1.PutZoneKey{Key: row}}}
}

// canonical returns an origin in its stored form.
func canonical(origin string) string { return strings.ToLower(strings.TrimSuffix(origin, ".")) }

// keysOf returns an origin's keys. They are shared with the store and must not be modified.
func keysOf(s *state.Snapshot, origin string) []*provisionrv1.ZoneKey {
	return slices.Collect(s.ZoneKeysOf(origin))
}
