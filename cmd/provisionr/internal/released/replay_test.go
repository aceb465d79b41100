package released

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/testing/protocmp"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const snapshotFile = "snapshot"

// saveState returns a folder with a snapshot of the member's state.
func (m *member) saveState() (dir string) {
	m.Helper()
	dir = m.TempDir()
	m.runWithStdin("", "cluster", "snapshot", "save", filepath.Join(dir, snapshotFile))
	if err := os.RemoveAll(filepath.Join(dir, snapshotFile+".audit")); err != nil {
		m.Fatal(err)
	}
	return dir
}

// checkReplayedState checks that the server m, which was started on an earlier release's data and has replayed its Raft log, has
// exactly the state that the release recorded. Otherwise, servers of two releases would diverge in one cluster.
func (m *member) checkReplayedState(recording *txtar.Archive) {
	m.Helper()
	if !slices.ContainsFunc(recording.Files, func(f txtar.File) bool { return f.Name == stateFolder }) {
		return // The oldest recording has no snapshot.
	}
	dir := m.TempDir()
	unpack(m.T, recording, stateFolder, dir)
	want, got := m.rows(dir), m.rows(m.saveState())
	last := want[0].GetHeader().GetVersion().GetIndex()
	// Ignore the effects of starting the server. It records its own addresses, which changes the DNS zones' index, and adds events and
	// requests after the last recorded log index. The snapshot's header and end marker differ too.
	got[1].GetCluster().ZoneIndex = want[1].GetCluster().GetZoneIndex()
	changedByStart := func(r *raftlogv1.SnapshotRecord) bool {
		frame := r.GetHeader() != nil || r.GetEnd() != 0
		added := cmp.Or(r.GetAppliedRequest().GetVersion(), r.GetObject().GetEvent().GetVersion()).GetIndex() > last
		return frame || added || r.GetObject().GetMember() != nil
	}
	want, got = slices.DeleteFunc(want, changedByStart), slices.DeleteFunc(got, changedByStart)
	if diff := gocmp.Diff(want, got, protocmp.Transform()); diff != "" {
		m.Errorf("the log gives another state (-want +got):\n%s", diff)
	}
}

// rows returns the records of the snapshot in dir. Record 0 is the header, and record 1 is the cluster object.
func (m *member) rows(dir string) (rows []*raftlogv1.SnapshotRecord) {
	m.Helper()
	data, err := os.ReadFile(filepath.Join(dir, snapshotFile))
	if err != nil {
		m.Fatal(err)
	}
	for in := bytes.NewReader(data); in.Len() > 0; {
		row := &raftlogv1.SnapshotRecord{}
		if err := protodelim.UnmarshalFrom(in, row); err != nil {
			m.Fatal(err)
		}
		rows = append(rows, row)
	}
	return rows
}
