package server

import (
	"bytes"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster"
	"github.com/provisionr/provisionr/server/state/restored"
)

// rebuild restores a snapshot with the identity of a stopped server, and starts the result at that server's address.
func (c *testCluster) rebuild(snapshot []byte, lost Config) *runningServer {
	c.t.Helper()
	config := lost
	config.DataDir, config.Bootstrap, config.JoinToken = c.t.TempDir(), false, ""
	_, err := cluster.Restore(c.t.Context(), config.DataDir, filepath.Join(lost.DataDir, "identity"), bytes.NewReader(snapshot), false, lost.Logger)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.start(config)
}

// confirm resumes a rebuilt cluster as an admin, and returns what it then tells its agents.
func (c *testCluster) confirm(m *runningServer) *agentv1.Takeover {
	c.t.Helper()
	c.eventually("the cluster resumes", func() error {
		end := &raftlogv1.Command_EndRecovery{EndRecovery: &raftlogv1.EndRecovery{Fingerprint: restored.Fingerprint(m.store.Read())}}
		_, err := m.node.Do(c.t.Context(), &provisionrv1.Caller{Name: "admin", Kind: "user"}, "", &raftlogv1.Command{Kind: end})
		return err
	})
	return m.member.Fence.Takeover()
}

// showAsAgent opens a session with a takeover in its Hello, and returns why the server refuses it.
func (c *testCluster) showAsAgent(m *runningServer, takeover *agentv1.Takeover) error {
	c.t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		c.t.Fatal(err)
	}
	agent := Credentials{Roots: m.ca.RootsPEM()}
	if agent.Certificate, err = m.ca.Issue(pki.ID{Cluster: m.clusterID(), Kind: pki.Agent, Name: "m-1"}, key.Public(), time.Hour); err != nil {
		c.t.Fatal(err)
	}
	if agent.Key, err = pki.EncodeKey(key); err != nil {
		c.t.Fatal(err)
	}
	stream, err := agentv1.NewAgentServiceClient(dialAPI(c.t, m.config.Ports.Agent, agent)).Session(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	_ = stream.Send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Hello{Hello: &agentv1.Hello{Takeover: takeover}}})
	_, err = stream.Recv()
	return errs.FromRPC(err)
}

// Safeguard: An agent stops all servers of a superseded cluster, but only with a takeover that an admin has confirmed.
func TestAgentStopsASupersededCluster(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	snapshot := c.save()
	c.nonVoting = true
	b := c.join("b")
	b.stop()
	a.stop()
	newer := c.rebuild(snapshot, a.config)
	unconfirmed := newer.member.Fence.Takeover()
	confirmed := c.confirm(newer)
	newer.stop()

	old := c.startAll(a.config, b.config)
	altered := proto.CloneOf(confirmed)
	altered.Id++
	for _, shown := range []*agentv1.Takeover{unconfirmed, altered} {
		if err := c.showAsAgent(old[0], shown); !errs.Is(err, errs.Denied) {
			t.Fatalf("the takeover %v: %v, want only that the machine is unknown", shown, err)
		}
	}
	_ = c.showAsAgent(old[0], confirmed)
	c.waitForExit(old[0])
	c.waitForExit(old[1])
}

// The first restore has the newer snapshot, and so the same incarnation as the second. Its host then loses its address to the second.
// Safeguard: The later of two restores supersedes the earlier one, which finds that out by itself when it returns.
func TestLaterRestoreSupersedesAnEarlierOne(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	older := c.save()
	a.joinToken(t)
	newer := c.save()
	a.stop()
	first := c.rebuild(newer, a.config)
	earlier := c.confirm(first)
	first.stop()
	second := c.rebuild(older, a.config)
	c.confirm(second)
	if err := c.showAsAgent(second, earlier); !errs.Is(err, errs.Denied) {
		t.Errorf("an agent of the first restore: %v, want only that the machine is unknown", err)
	}

	elsewhere := &testCluster{t: t, members: map[string]*runningServer{}}
	first.config.Listen = []netip.Addr{netip.MustParseAddr("127.0.0.2")}
	returned, _ := elsewhere.launch(first.config)
	elsewhere.waitForExit(returned)
}

// Safeguard: A server that joined after the snapshot cannot lead the restored server, which would lose its log.
func TestRestoredServerRefusesALaterMemberOfTheOldCluster(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	snapshot := c.save()
	c.nonVoting = true
	b := c.join("b")
	b.stop()
	a.stop()
	c.rebuild(snapshot, a.config)
	returned, _ := c.launch(b.config)
	c.waitForExit(returned)
}
