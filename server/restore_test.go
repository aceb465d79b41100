package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
)

// testCluster is a cluster whose members run in this process.
type testCluster struct {
	t       *testing.T
	agents  string
	members map[string]*runningServer
	admin   Credentials
	// raftTimeout is the heartbeat, election and lease timeout of the members that join from now on. It is long, because an unintended
	// election during a restore would stop a member.
	raftTimeout time.Duration
	// nonVoting applies to the members that join from now on.
	nonVoting bool
}

// runningServer is a member of a testCluster, with an API connection and a function that stops it.
type runningServer struct {
	*Server
	api  *grpc.ClientConn
	stop func()
	// ended receives the result of Server.run.
	ended chan error
}

// newTestCluster returns a cluster with no members yet. It marks the test as parallel, because members mostly wait for each other.
func newTestCluster(t *testing.T) *testCluster {
	t.Parallel()
	c := &testCluster{t: t, agents: t.TempDir(), members: map[string]*runningServer{}, raftTimeout: 2 * time.Second}
	for _, name := range []string{"provisionr-agent-amd64", "provisionr-wireguard-amd64"} {
		if err := os.WriteFile(filepath.Join(c.agents, name), []byte(name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		for _, m := range c.members {
			m.stop()
		}
	})
	return c
}

// join starts a new member. The first member creates the cluster.
func (c *testCluster) join(name string) *runningServer {
	c.t.Helper()
	return c.start(c.config(name))
}

// config returns the configuration of a further member.
func (c *testCluster) config(name string) Config {
	c.t.Helper()
	config := Config{
		Name: name, DataDir: c.t.TempDir(), CacheDir: c.t.TempDir(), AgentDir: c.agents, Advertise: "127.0.0.1",
		Listen: []netip.Addr{netip.MustParseAddr("127.0.0.1")}, Logger: slog.New(slog.DiscardHandler), Version: "v1",
		Ports:     Ports{API: porttest.Reserve(c.t), Agent: porttest.Reserve(c.t), Member: porttest.Reserve(c.t), DNS: porttest.Reserve(c.t)},
		Admin:     func(admin Credentials) error { c.admin = admin; return nil },
		NonVoting: c.nonVoting,
	}
	timeout := c.raftTimeout
	config.Simulation.Raft = func(raft *consensus.Config) {
		raft.HeartbeatTimeout, raft.ElectionTimeout, raft.LeaseTimeout = timeout, timeout, timeout
	}
	for _, m := range c.members {
		config.JoinToken, config.JoinAddress = m.joinToken(c.t), m.config.hostPort(m.config.Ports.API)
		break
	}
	config.Bootstrap = len(c.members) == 0
	return config
}

func (m *runningServer) joinToken(t *testing.T) string {
	t.Helper()
	token, err := provisionrv1.NewClusterServiceClient(m.api).CreateJoinToken(t.Context(), &provisionrv1.CreateJoinTokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return token.GetToken()
}

// start runs a member until it is ready.
func (c *testCluster) start(config Config) *runningServer {
	c.t.Helper()
	return c.startAll(config)[0]
}

// startAll starts several members before it waits for any to be ready, because they may need each other for a quorum.
func (c *testCluster) startAll(configs ...Config) (started []*runningServer) {
	c.t.Helper()
	var awaits []func()
	for _, config := range configs {
		m, await := c.launch(config)
		started, awaits = append(started, m), append(awaits, await)
	}
	for _, await := range awaits {
		await()
	}
	return started
}

// launch begins to run a member; await returns when it is ready.
func (c *testCluster) launch(config Config) (m *runningServer, await func()) {
	c.t.Helper()
	ready := make(chan struct{})
	config.Ready = func() { close(ready) }
	s, release, err := open(config)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context()))
	ended := make(chan error, 1)
	go func() {
		err := s.run(ctx)
		release()
		ended <- err
	}()
	m = &runningServer{Server: s, ended: ended, stop: func() {
		delete(c.members, config.Name)
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("%s: %v", config.Name, err)
		}
	}}
	c.members[config.Name] = m
	return m, func() {
		c.t.Helper()
		select {
		case <-ready:
		case err := <-ended:
			delete(c.members, config.Name)
			c.t.Fatalf("%s: %v", config.Name, err)
		case <-time.After(30 * time.Second):
			c.t.Fatalf("%s is not ready", config.Name)
		}
		m.api = dialAPI(c.t, config.Ports.API, c.admin)
		c.eventually(config.Name+" votes as configured", func() error {
			if m.node.Status().GetVoter() == config.NonVoting {
				return errors.New("not yet")
			}
			return nil
		})
	}
}

// waitForExit waits until a member ends by itself.
func (c *testCluster) waitForExit(m *runningServer) {
	c.t.Helper()
	select {
	case err := <-m.ended:
		if err != nil {
			c.t.Errorf("%s ended: %v", m.config.Name, err)
		}
		m.ended <- nil
		m.stop()
	case <-time.After(30 * time.Second):
		c.t.Errorf("%s does not end", m.config.Name)
	}
}

// leader returns the member that leads.
func (c *testCluster) leader() (leader *runningServer) {
	c.t.Helper()
	c.eventually("a leader", func() error {
		for _, m := range c.members {
			if m.node.IsLeader() {
				leader = m
				return nil
			}
		}
		return errors.New("none leads")
	})
	return leader
}

// makeLeader transfers the leadership to a member.
func (c *testCluster) makeLeader(name string) {
	c.t.Helper()
	c.eventually(name+" leads", func() error {
		if leader, err := c.leader().node.Transfer(c.t.Context(), name); leader != name {
			return fmt.Errorf("%q leads: %w", leader, err)
		}
		return nil
	})
}

func (c *testCluster) eventually(what string, condition func() error) {
	c.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(30 * time.Second)
	for {
		err := condition()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			c.t.Fatalf("not in time: %s: %v", what, err)
		}
	}
}

// save returns a snapshot of the current state.
func (c *testCluster) save() []byte {
	c.t.Helper()
	var saved bytes.Buffer
	if err := c.leader().node.SaveSnapshot(&saved); err != nil {
		c.t.Fatal(err)
	}
	return saved.Bytes()
}

// waitUntilHealthy waits until all members give the same signed DNS response, each can sign certificates, and exactly these members
// have the current data key.
func (c *testCluster) waitUntilHealthy(what string) {
	c.t.Helper()
	c.eventually(what, func() error {
		var same []byte
		for name, m := range c.members {
			answer, err := querySigned(m.config.Ports.DNS)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if same != nil && !bytes.Equal(same, answer) {
				return fmt.Errorf("%s answers other octets:\n%x\n%x", name, answer, same)
			}
			same = answer
			key, err := pki.NewKey()
			if err != nil {
				return err
			}
			if _, err := m.ca.IssueServer("other", key.Public(), nil); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			sealed := m.store.Read().SealedKey()
			holders := slices.Sorted(maps.Keys(sealed.GetWrapped()))
			if !slices.Equal(holders, slices.Sorted(maps.Keys(c.members))) || sealed.GetOldest() != sealed.GetNewest() {
				return fmt.Errorf("%s: %v have the data keys %d to %d", name, holders, sealed.GetOldest(), sealed.GetNewest())
			}
		}
		return nil
	})
}

// waitForEvent waits for an event that has the given reason and contains all of the words.
func (c *testCluster) waitForEvent(reason string, words ...string) {
	c.t.Helper()
	c.eventually("event "+reason, func() error {
		var all []string
		for e := range c.leader().store.Read().Events(0) {
			text := e.GetReason() + " " + e.GetMessage()
			if e.GetReason() == reason && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) }) {
				return nil
			}
			all = append(all, text)
		}
		return errors.New(strings.Join(all, "\n"))
	})
}

// querySigned asks for www.lab.example with DNSSEC; an answer without a signature is an error.
func querySigned(port uint16) ([]byte, error) {
	const doFlag = 1 << 15
	name := dnsmessage.MustNewName("www.lab.example.")
	query := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: 7},
		Questions: []dnsmessage.Question{{Name: name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}},
		Additionals: []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName("."), Type: dnsmessage.TypeOPT, Class: 1232, TTL: doFlag},
			Body:   &dnsmessage.OPTResource{},
		}},
	}
	packed, err := query.Pack()
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Second)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...)); err != nil {
		return nil, err
	}
	var size [2]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	answer := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(conn, answer); err != nil {
		return nil, err
	}
	var m dnsmessage.Message
	if err := m.Unpack(answer); err != nil {
		return nil, err
	}
	const rrsig = dnsmessage.Type(46)
	if !slices.ContainsFunc(m.Answers, func(r dnsmessage.Resource) bool { return r.Header.Type == rrsig }) {
		return nil, fmt.Errorf("no signature: %s", m.GoString())
	}
	return answer, nil
}

// The data key encrypts the cluster's secrets and signing keys, and the state stores one encrypted ("wrapped") copy of it for each
// server. A snapshot has copies only for the servers that were members when it was taken.
//
// After a restore, a server that joined later must get the key again, whichever server leads. A server that was removed since must get
// neither its member record nor the key back.
func TestRestoreOlderThanMember(t *testing.T) {
	c := newTestCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c.join("a")
	// Create a DNSSEC zone. A server needs the data key to sign it, so waitUntilHealthy can use it to check each server.
	_, err := provisionrv1.NewManifestServiceClient(c.members["a"].api).Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{
		{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{
			ApiVersion: "provisionr/v1", Kind: "Zone", Metadata: &provisionrv1.Metadata{Name: "lab"},
			Spec: &provisionrv1.ZoneSpec{Domain: "lab.example", Dnssec: "presigned", Records: []*provisionrv1.StaticRecord{{Name: "www", Addresses: []string{"10.9.0.1"}}}},
		}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	c.join("b")
	c.waitUntilHealthy("before the snapshot")
	snapshotOfTwo := c.save()
	c.join("c")
	c.waitUntilHealthy("three members")
	snapshotOfThree := c.save()

	// Restore through a follower, as an operator might.
	via := c.members["a"]
	if via.node.IsLeader() {
		via = c.members["b"]
	}
	if err := via.node.RestoreSnapshot(ctx, bytes.NewReader(snapshotOfTwo)); err != nil {
		t.Fatal(err)
	}
	if m := via.store.Read().Member("c"); m == nil {
		t.Error("the third member has no record after the restore")
	}
	c.waitUntilHealthy("the first restore")
	c.waitForEvent("SnapshotRestored", "remain: c")
	c.waitForEvent("DataKeyWrapped", "for server c")
	// The remaining stages run only in the full test suite.
	if !depth.Full() {
		return
	}

	c.makeLeader("c")
	c.waitUntilHealthy("the third member leads")
	if _, err := provisionrv1.NewClusterServiceClient(c.members["c"].api).CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{}); err != nil {
		t.Error(err)
	}
	if err := c.leader().node.RestoreSnapshot(ctx, bytes.NewReader(snapshotOfTwo)); err != nil {
		t.Fatal(err)
	}
	c.waitUntilHealthy("a restore by one that the snapshot does not know")

	// Remove the third member, and restore a snapshot that includes it.
	c.makeLeader("b")
	before := c.members["a"].store.Read().SealedKey().GetNewest()
	_, err = provisionrv1.NewClusterServiceClient(c.members["a"].api).RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: "c"})
	if err != nil {
		t.Fatal(err)
	}
	c.members["c"].stop()
	c.waitUntilHealthy("the third member is removed")
	if err := c.leader().node.RestoreSnapshot(ctx, bytes.NewReader(snapshotOfThree)); err != nil {
		t.Fatal(err)
	}
	c.waitUntilHealthy("a restore that knows of a removed member")
	c.waitForEvent("DataKeyReplaced", "known to", " c, which is not a member")
	s := c.leader().store.Read()
	if key := s.SealedKey(); s.Member("c") != nil || key.GetWrapped()["c"] != nil || key.GetNewest() <= before {
		t.Errorf("the removed member has a record or the key: %v, data key %d after %d", s.Member("c"), key.GetNewest(), before)
	}

	// Remove the leader too. The last member must work alone.
	c.makeLeader("a")
	_, err = provisionrv1.NewClusterServiceClient(c.members["b"].api).RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: "a"})
	if err != nil {
		t.Fatal(err)
	}
	c.members["a"].stop()
	if _, err := provisionrv1.NewClusterServiceClient(c.members["b"].api).CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{}); err != nil {
		t.Error(err)
	}
	c.waitUntilHealthy("one member")
}
