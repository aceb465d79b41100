package fsm

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func (a *applier) checkPrecondition(p *raftlogv1.Precondition) *errs.Error {
	if p == nil {
		return nil
	}
	m, object := a.metadataOf(p.GetKind(), p.GetName()), clip(strings.TrimSuffix(p.GetKind(), "s")+" "+p.GetName(), maxDetail)
	current := func(v *provisionrv1.Version) bool { return proto.Equal(v, m.GetVersion()) }
	switch {
	case p.GetAbsent() && m != nil:
		return errs.New(errs.Stale, "%s already exists", object).WithHint("choose another name, or change the existing one")
	case !p.GetAbsent() && m == nil:
		return errs.New(errs.Stale, "%s does not exist", object)
	case len(p.GetVersions()) > 0 && !slices.ContainsFunc(p.GetVersions(), current):
		return errs.New(errs.Stale, "%s has changed since it was read", object).WithHint("read it again and repeat the change")
	}
	return nil
}

// metadataOf returns nil if there is no such object. A record is named ZONE/NAME and has its zone's metadata.
func (a *applier) metadataOf(kind, name string) *provisionrv1.Metadata {
	switch kind {
	case "pools":
		return a.Pool(name).GetMetadata()
	case "machines":
		return a.Machine(name).GetMetadata()
	case "zones":
		return a.Zone(name).GetMetadata()
	case "networks":
		return a.Network(name).GetMetadata()
	case "providers":
		return a.Provider(name).GetMetadata()
	case "users":
		return a.User(name).GetMetadata()
	case "tokens":
		return a.Token(name).GetMetadata()
	case "vpns":
		return a.Vpn(name).GetMetadata()
	case "vpn-peers":
		return a.VpnPeer(name).GetMetadata()
	case "secrets":
		return a.Secret(name).GetMetadata()
	case "workflows":
		return a.Workflow(name).GetMetadata()
	case "workflow-runs":
		return a.Run(name).GetMetadata()
	case "records":
		zone, record, _ := strings.Cut(name, "/")
		if owner := a.NameOwner(zone, record); owner != nil && owner.Kind == state.OwnerZone {
			return a.Zone(zone).GetMetadata()
		}
	}
	return nil
}
