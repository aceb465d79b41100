package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runplan"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// LossKind says what is lost or exposed. The values enter fingerprints, so add new ones at the end.
type LossKind int

// Kinds of losses.
const (
	MachineDeleted LossKind = iota
	MachineReplaced
	ReplacementDeleted
	TokenDeleted
	ReferenceBroken
	IngressOpened
	IngressClosed
	EgressOpened
	EgressClosed
	DiskLeftBehind
	DiskReturned
)

// Loss is one thing that a request removes or exposes. It is the same for every caller.
type Loss struct {
	Kind LossKind
	// Pool is the one that suffers it, if any.
	Pool string
	// Subject names the slot, token, part of the pool or traffic.
	Subject string
}

func (r *Plan) lose(kind LossKind, pool, subject string) {
	if r.Before.Pool(pool).GetMetadata().GetDeleted() == nil {
		r.Losses = append(r.Losses, Loss{kind, pool, subject})
	}
}

// loseMachine leaves out what happens without the request too, so that a plan outlasts the progress of an earlier change.
func (r *Plan) loseMachine(kind LossKind, m *provisionrv1.Machine) {
	if state.Stays(r.Before.Pool(m.GetSpec().GetPool()), m.GetSpec().GetIndex()) {
		r.lose(kind, m.GetSpec().GetPool(), m.GetSpec().GetSlot())
	}
}

// consentsOf returns what the command allows in a pool. A cluster that is being upgraded does not get to see them.
func (r *Plan) consentsOf(pool string) *provisionrv1.Consents {
	if r.Before.FeatureLevel() < state.LevelLosses {
		return &provisionrv1.Consents{}
	}
	if r.Command.Consents == nil {
		r.Command.Consents = map[string]*provisionrv1.Consents{}
	}
	r.Command.Consents[pool] = cmp.Or(r.Command.Consents[pool], &provisionrv1.Consents{})
	return r.Command.Consents[pool]
}

// consent lets the command cause a loss in a slot. Call it only where the plan tells of that loss: any other waits for a person.
func (r *Plan) consent(kind loss.Kind, o outcome) {
	loss.Allow(r.consentsOf(o.To.GetPool()), kind, provisionrv1.Permission_PERMISSION_PLAN, 0, o.To.GetIndex())
}

// Fingerprint identifies the plan's effects in this cluster. A second part, after a dot, stands for losses that providers told of.
func (r *Plan) Fingerprint() string {
	facts := []string{r.Before.Cluster().GetId()}
	for _, o := range r.Command.GetApplyObjects().GetObjects() {
		o = proto.CloneOf(o)
		spec.Metadata(o).Version = nil // It is a condition, not an effect.
		facts = append(facts, runplan.Hash(o))
	}
	for _, c := range r.Changes {
		m := spec.Metadata(r.Before.Object(c.Kind, c.Name))
		edit := &provisionrv1.Change{Action: c.Action, Kind: c.Kind, Name: c.Name, Fields: c.Fields}
		if c.Action == Delete {
			edit.Generation = m.GetGeneration() // The whole spec is lost.
		}
		facts = append(facts, m.GetUid()+runplan.Hash(edit))
	}
	for _, l := range r.Losses {
		facts = append(facts, fmt.Sprintf("%d %q %q", l.Kind, l.Pool, l.Subject))
	}
	if len(r.reported) == 0 {
		return digest(facts)
	}
	return digest(facts) + "." + digest(r.reported)
}

func digest(set []string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", slices.Compact(slices.Sorted(slices.Values(set)))))
	return fmt.Sprintf("%x", sum[:16])
}

// Bind fails unless the plan can be carried out and has the approved effects. It then gives the command its premises, so that the state
// machine refuses it if they change before the commit.
func (r *Plan) Bind(approved string) error {
	if r.Refused != nil {
		return r.Refused
	}
	// Providers may be silent this time, or not have been asked.
	unreported, _, _ := strings.Cut(approved, ".")
	if now := r.Fingerprint(); now != approved && now != unreported {
		return state.StalePlan("other fields would change, or other things would be lost")
	}
	if r.Before.FeatureLevel() >= state.LevelPremises {
		r.Command.Premises = r.premises()
	}
	return r.Rejected
}

// premises covers the request's objects, the places of its pools, and the pools that lose something.
func (r *Plan) premises() (all []*raftlogv1.Premise) {
	seen := map[[2]string]bool{}
	add := func(kind, name string) {
		if key := [2]string{kind, name}; name != "" && !seen[key] {
			seen[key] = true
			all = append(all, state.PremiseOf(kind, name, r.Before.Object(kind, name), r.After.Object(kind, name)))
		}
	}
	for _, c := range r.Changes {
		add(c.Kind, c.Name)
		if pool := r.After.Object(c.Kind, c.Name).GetPool(); pool != nil {
			add("Vpn", pool.GetSpec().GetVpn().GetName())
			for _, at := range r.After.NamedPlaces(pool) {
				add("Provider", at.Provider)
				add("Network", at.Network)
			}
		}
	}
	for _, l := range r.Losses {
		add("Pool", l.Pool)
	}
	return all
}
