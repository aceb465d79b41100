package fsm

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// maxMembers bounds the servers of a cluster.
const maxMembers = 64

func (a *applier) initCluster(c *raftlogv1.InitCluster) *errs.Error {
	if present := a.Cluster(); present != nil {
		return errs.New(errs.Exists, "the cluster is initialised already, as %s", present.GetName())
	}
	if c.GetCluster().GetId() == "" {
		return errs.New(errs.Invalid, "a cluster needs an id")
	}
	cluster := proto.CloneOf(c.GetCluster())
	cluster.Incarnation = max(1, cluster.GetIncarnation())
	cluster.Created = cmp.Or(cluster.Created, a.now)
	cluster.DefaultZone = cmp.Or(cluster.DefaultZone, state.DefaultZone)
	if cluster.FeatureLevel > Level {
		return errs.New(errs.Invalid, "feature level %d does not exist", cluster.FeatureLevel)
	}
	a.version.Incarnation = cluster.GetIncarnation()
	a.PutCluster(cluster)
	a.dnsChanged = true
	if err := a.applyObjects(c.GetObjects(), nil); err != nil {
		return err
	}
	a.record(event.ClusterInitialised.New(fmt.Sprintf("cluster %s was initialised", cluster.GetName())))
	return nil
}

// putMember adds a server to the cluster, or updates its record.
func (a *applier) putMember(c *raftlogv1.PutMember) *errs.Error {
	wanted := c.GetMember()
	name := wanted.GetMetadata().GetName()
	if err := rules.Name("member", name); err != nil {
		return err
	}
	if !rules.ValidName(state.NameServer(wanted)) {
		return errs.New(errs.Invalid, "the name %s is too long for a server: it is %s in the zones", name, state.NameServer(wanted)).
			WithHint("the names of servers have at most %d characters", maxName-len(state.NameServer(nil)))
	}
	revocation := a.Revocation(state.RevokedKey(wanted.GetKeyFingerprint()))
	switch token := c.GetJoinToken(); {
	case token != "" && a.JoinToken(state.SafeKey(token)).GetUsedBy() != name:
		return errs.New(errs.Denied, "the join token is no longer valid").WithHint("make a new one: provisionr cluster join-token")
	// A removed server's key is revoked. It can return only with a join token, or through a restore, which sets Reinstate.
	case token == "" && revocation != nil && !c.GetReinstate():
		return errs.New(errs.Denied, "server %s was removed from the cluster", name)
	}
	present := a.Member(name)
	if present == nil {
		if atLimit(a.Members(), maxMembers) {
			return errs.New(errs.Exhausted, "a cluster has at most %d members", maxMembers)
		}
		for z := range a.Zones() {
			if err := a.claimName(state.MemberName(z.GetMetadata().GetName(), wanted)); err != nil {
				return err
			}
		}
	}
	if level := a.Cluster().GetFeatureLevel(); wanted.GetFeatureLevel() < level {
		return errs.New(errs.Unsupported, "server %s has feature level %d, the cluster %d", name, wanted.GetFeatureLevel(), level).
			WithHint("install the version of the other servers")
	}
	m := proto.CloneOf(wanted)
	m.Metadata = &provisionrv1.Metadata{
		Name: name, Generation: 1, Uid: wanted.GetMetadata().GetUid(), Created: a.now,
		Labels: wanted.GetMetadata().GetLabels(), Annotations: wanted.GetMetadata().GetAnnotations(),
	}
	if p := present.GetMetadata(); p != nil {
		m.Metadata.Uid, m.Metadata.Created = p.GetUid(), p.GetCreated()
		m.Metadata.Generation, m.Metadata.Version = p.GetGeneration(), p.GetVersion()
		m.NameServer = present.GetNameServer() // It is registered in every zone.
		if proto.Equal(m, present) {
			return nil
		}
		m.Metadata.Generation++
	}
	m.Metadata.Version = a.version
	a.Put(m)
	if revocation != nil {
		a.Delete(revocation)
	}
	// Members appear in the zones as name servers.
	a.dnsChanged = true
	if present == nil {
		a.record(event.MemberAdded.New(fmt.Sprintf("server %s is a member", name)))
	}
	return nil
}

func (a *applier) removeMember(name string) *errs.Error {
	present := a.Member(name)
	if present == nil {
		return rules.NotFound("member", name)
	}
	a.Delete(present)
	if err := a.revokeServer(present); err != nil {
		return err
	}
	for z := range a.Zones() {
		a.ReleaseName(state.MemberName(z.GetMetadata().GetName(), present))
	}
	a.dnsChanged = true
	a.record(event.MemberRemoved.New(fmt.Sprintf("server %s is no longer a member", name)))
	return nil
}

// setFeatureLevel raises the cluster's feature level, which enables newer commands. Every member must support the level, and it never
// goes down.
func (a *applier) setFeatureLevel(level uint32) *errs.Error {
	cluster := a.Cluster()
	if cluster == nil {
		return errs.New(errs.Conflict, "the cluster is not initialised")
	}
	if level < cluster.GetFeatureLevel() {
		return errs.New(errs.Conflict, "the feature level is %d: it never goes down", cluster.GetFeatureLevel())
	}
	for m := range a.Members() {
		if m.GetFeatureLevel() < level {
			return errs.New(errs.Conflict, "server %s has feature level %d", m.GetMetadata().GetName(), m.GetFeatureLevel()).WithHint("upgrade every server first")
		}
	}
	if level == cluster.GetFeatureLevel() {
		return nil
	}
	a.migrateTo(level)
	cluster = proto.CloneOf(a.Cluster())
	cluster.FeatureLevel = level
	a.PutCluster(cluster)
	a.record(event.FeatureLevelRaised.New(fmt.Sprintf("the cluster is at feature level %d", level)))
	return nil
}

// beginIncarnation starts a new incarnation (epoch) of the state after a restore, so that later versions and DNS serials exceed all
// earlier ones.
func (a *applier) beginIncarnation(c *raftlogv1.BeginIncarnation) *errs.Error {
	cluster := a.Cluster()
	if cluster == nil {
		return errs.New(errs.Conflict, "the cluster is not initialised")
	}
	if c.GetIncarnation() <= cluster.GetIncarnation() {
		return errs.New(errs.Conflict, "the cluster is at incarnation %d", cluster.GetIncarnation())
	}
	cluster = proto.CloneOf(cluster)
	cluster.Incarnation, cluster.SerialBase = c.GetIncarnation(), c.GetSerialBase()
	a.version.Incarnation = c.GetIncarnation()
	a.PutCluster(cluster)
	a.dnsChanged = true
	a.extendRestoredPools()
	a.record(event.ClusterRestored.New(fmt.Sprintf("the state was restored from a snapshot: incarnation %d begins", c.GetIncarnation())))
	return nil
}
