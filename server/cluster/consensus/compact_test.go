package consensus_test

import (
	"path/filepath"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
)

// Safeguard: A server whose log was compacted has its state back after a restart.
func TestLogIsCompactedBySize(t *testing.T) {
	c := &cluster{t: t, ca: newAuthority(t), net: newNetwork(), tune: func(c *consensus.Config) {
		c.SnapshotBytes, c.SnapshotInterval = 1<<10, time.Second
	}}
	c.run(1)
	s, size := c.servers[0], uint32(0)
	c.eventually("there are two snapshots", func() bool {
		size = size%9 + 1
		s.do("", scale("p0", size))
		complete, _ := filepath.Glob(filepath.Join(s.dir, "snapshots", "*[0-9]"))
		return len(complete) >= 2
	})
	s.stop()
	log, err := raftboltdb.NewBoltStore(filepath.Join(s.dir, "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	if first, err := log.FirstIndex(); first <= 1 {
		t.Errorf("the log starts at entry %d (%v), want the first entries compacted away", first, err)
	}
	log.Close()
	s.start()
	c.eventually("the state is back", func() bool { return s.size("p0") == size })
}

func TestSnapshotsFollowTheRowsWritten(t *testing.T) {
	c := &cluster{t: t, ca: newAuthority(t), net: newNetwork(), tune: func(c *consensus.Config) {
		c.SnapshotRows, c.SnapshotInterval = 100, time.Second
	}}
	c.run(1)
	s := c.servers[0]
	var batch []*raftlogv1.Request
	for size := range uint32(100) {
		batch = append(batch, &raftlogv1.Request{Command: scale("p0", size%9+1)})
	}
	if _, err := s.node.Propose(t.Context(), batch...); err != nil {
		t.Fatal(err)
	}
	c.eventually("one entry of many commands has caused a snapshot", func() bool {
		complete, _ := filepath.Glob(filepath.Join(s.dir, "snapshots", "*[0-9]"))
		return len(complete) > 0
	})
}
