package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/state/seal"
)

// expireCertificate replaces a stopped server's certificate with an expired one.
func (m *runningServer) expireCertificate(t *testing.T) {
	t.Helper()
	dir := filepath.Join(m.config.DataDir, "identity")
	store, err := pki.OpenStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	key, err := seal.OpenMemberKey(filepath.Join(dir, "sealing.key"))
	if err != nil {
		t.Fatal(err)
	}
	halfAnHourAgo := func() time.Time { return time.Now().Add(-30 * time.Minute) }
	authority, err := ca.New(ca.Config{State: func() ca.Records { return m.store.Read() }, Member: m.config.Name, Key: key, Now: halfAnHourAgo})
	if err != nil {
		t.Fatal(err)
	}
	id := pki.ID{Cluster: m.clusterID(), Kind: pki.Server, Name: m.config.Name}
	chain, err := authority.Issue(id, store.Key().Public(), 10*time.Minute)
	if err == nil {
		err = store.Put(chain, m.ca.RootsPEM())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Neither one server nor the whole cluster is locked out by certificates that expired during downtime. Each server has a valid
// certificate by the time it serves.
func TestServersStartWithExpiredCertificates(t *testing.T) {
	c := newTestCluster(t)
	all := []*runningServer{c.join("a"), c.join("b"), c.join("c")}
	checkRenewed := func(m *runningServer) {
		t.Helper()
		cert, err := m.member.Certificate()
		if err != nil || pki.Expired(cert.Leaf, time.Now()) {
			t.Errorf("%s serves with a certificate that ended at %v (%v)", m.config.Name, cert.Leaf.NotAfter, err)
		}
	}
	one := all[1]
	one.stop()
	one.expireCertificate(t)
	all[1] = c.start(one.config)
	checkRenewed(all[1])

	var configs []Config
	for _, m := range all {
		m.stop()
		m.expireCertificate(t)
		configs = append(configs, m.config)
	}
	for _, m := range c.startAll(configs...) {
		checkRenewed(m)
	}
}

// raftStream opens a Raft stream from one member to another.
func (m *runningServer) raftStream(t *testing.T, to *runningServer) net.Conn {
	t.Helper()
	conn, err := m.member.Conns.DialRaft(t.Context(), to.config.Name, to.config.hostPort(to.config.Ports.Member))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// checkClosedByPeer fails if the other side leaves a connection open.
func checkClosedByPeer(t *testing.T, what string, conn net.Conn) {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s stays open: %v", what, err)
	}
}

// A removed server cannot open a Raft stream, and its open streams are closed. It stops by itself, even if it was down during the
// removal, and refuses to start again.
func TestRemovedServer(t *testing.T) {
	c := newTestCluster(t)
	a, b, off := c.join("a"), c.join("b"), c.join("c")
	remove := func(name string) {
		t.Helper()
		_, err := provisionrv1.NewClusterServiceClient(a.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: name})
		if err != nil {
			t.Fatal(err)
		}
	}
	off.stop()
	remove("c")
	checkClosedByPeer(t, "a new Raft stream of a removed server", off.raftStream(t, a))
	late, _ := c.launch(off.config)
	c.waitForExit(late)
	if _, _, err := open(off.config); !errs.Is(err, errs.Conflict) {
		t.Errorf("a removed server starts again: %v, want Conflict", err)
	}
	stream := b.raftStream(t, a)
	remove("b")
	checkClosedByPeer(t, "the Raft stream of a server that is removed", stream)
	c.waitForExit(b)
}

// Removing one of two servers must leave the other as a working leader. This is delicate because the leaving server is still needed
// after its member record is deleted: as the leader it must commit the new Raft configuration, and as the server that received the
// request it must forward the change.
func TestRemovalFromAPairKeepsTheMajority(t *testing.T) {
	t.Parallel()
	for name, leaving := range map[string]string{"the leader": "a", "the called server": "b"} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			a, b := c.join("a"), c.join("b")
			c.makeLeader("b") // This ensures that b has become a voter.
			c.makeLeader("a")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, err := provisionrv1.NewClusterServiceClient(b.api).RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: leaving}); err != nil {
				t.Log("the response may be lost when the server is disconnected:", err)
			}
			remaining := map[string]*runningServer{"a": b, "b": a}[leaving]
			c.eventually("the other server leads alone", func() error {
				if servers := remaining.node.Servers(); len(servers) != 1 || !remaining.node.IsLeader() {
					return fmt.Errorf("the servers are %v, and %q leads", servers, remaining.node.Leader())
				}
				return nil
			})
		})
	}
}
