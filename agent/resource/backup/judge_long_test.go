//go:build machine

package backup

//test:run long

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// listed returns the snapshots as the servers read them.
func (r *testMachine) listed() []*provisionrv1.Snapshot {
	var out strings.Builder
	j, list := *r.Job, &provisionrv1.ListSnapshotsResponse{}
	j.Out = &out
	r.must(j.Do(r.t.Context(), "list"))
	r.must(protojson.Unmarshal([]byte(out.String()), list))
	return list.Snapshots
}

// saveAsEarlierRelease makes a snapshot as older agents did: its contents are not verified, and no tag says which machine made it.
func (r *testMachine) saveAsEarlierRelease(options ...string) {
	repo, err := r.repository(r.t.Context())
	r.must(err)
	r.must(repo.open(r.t.Context()))
	args := []string{"backup", "--host=db-1", "--tag=pool=db,uid=u1,pruned"}
	r.must(repo.run(r.t.Context(), nil, nil, slices.Concat(args, options, r.Paths, r.accountFiles())...))
}

// addExcludedPaths adds two paths to the backup, all of whose files match backups.exclude.
func (r *testMachine) addExcludedPaths() {
	r.sh("mkdir -p cache/uploads logs; echo saved | tee cache/uploads/f logs/f.log")
	r.Paths, r.Exclude = append(r.Paths, r.dir+"/cache/uploads", r.dir+"/logs"), []string{"cache", "*.log"}
}

// restoresAllButExcludedPaths changes a file in each path and restores. Only data/f may revert, because the snapshot lacks the others.
func (r *testMachine) restoresAllButExcludedPaths() {
	r.sh("echo later | tee data/f cache/uploads/f logs/f.log")
	r.mustDo("restore")
	r.wantOutput("cat data/f cache/uploads/f logs/f.log; ls -A cache", "saved\nlater\nlater\nuploads")
}

// Paths that are excluded, missing, unreadable or contain a mount point cannot be saved. The backup fails and names each, but still
// saves the one good path.
func TestPathsThatAreNotSavedAreNamedAndBlockNoOther(t *testing.T) {
	r := newTestMachine(t)
	r.addExcludedPaths()
	r.mount("outer/inner")
	r.Paths = append(r.Paths, r.dir+"/missing", r.dir+"/outer", "/proc/self/mem")
	r.wantError("save", "has the other paths")
	for _, path := range r.Paths[1:] {
		if report := r.Report(); !strings.Contains(report.Error, path) || report.Snapshot != "" {
			t.Errorf("%s: report = %v, want the path in the error and no snapshot", path, report)
		}
	}
	r.restoresAllButExcludedPaths()
}

func TestOldSnapshotEmptiesNoPathThatItLacks(t *testing.T) {
	r := newTestMachine(t)
	r.addExcludedPaths()
	r.saveAsEarlierRelease("--exclude=cache", "--exclude=*.log")
	r.restoresAllButExcludedPaths()
}

// Only the link to wal deserves a warning. The other links lead to a system file, to nothing, and to a file that is saved.
func TestLinkToUnsavedDataIsNamed(t *testing.T) {
	r := newTestMachine(t)
	r.sh("mkdir wal; touch wal/1; ln -s ../wal /bin/sh ../nowhere data/; ln -s f data/inside")
	r.mustDo("save")
	if notes := r.Report().Notes; len(notes) != 1 || !strings.Contains(notes[0], "data/wal is a link to "+r.dir+"/wal") {
		t.Errorf("notes = %q, want one about data/wal", notes)
	}
}

// The pool retains one snapshot, and "run" prunes. The first snapshot survives anyway, because it appears to be the last of a machine
// that was replaced.
func TestLastSnapshotOfAnEarlierMachineIsKept(t *testing.T) {
	r := newTestMachine(t)
	r.saveAsEarlierRelease()
	r.mustDo("save")
	r.mustDo("run")
	all, notes := r.listed(), r.Report().Notes
	if len(all) != 2 || !strings.Contains(all[0].Kept, "earlier machine") || len(notes) != 1 || !strings.Contains(notes[0], all[0].Id) {
		t.Errorf("snapshots = %v, notes = %q; want two, the first retained and mentioned", all, notes)
	}
}

// A snapshot with far less data than the previous one is suspected of data loss. The larger one is protected from pruning, and no new
// machine starts from the smaller one until an operator accepts it.
func TestShrunkSnapshotIsSuspectUntilItIsAccepted(t *testing.T) {
	r := newTestMachine(t)
	r.sh("seq 1000 >data/f")
	r.mustDo("save")
	r.sh("echo empty >data/f")
	r.mustDo("save")
	r.mustDo("run")
	if all := r.listed(); len(all) != 2 || all[0].Kept == "" || all[1].SmallerThan != all[0].Id || r.Report().Suspect == "" {
		t.Fatalf("snapshots = %v, report = %v; want the large one retained and the small one suspect", all, r.Report())
	}
	r.replaceMachine()
	r.sh("rm data/f")
	if r.StartFrom = "db"; r.boot() == "" {
		t.Fatal("a new machine has started from the suspect snapshot")
	}
	r.mustDo("accept")
	r.boot()
	r.wantOutput("cat data/f", "empty")
	if r.mustDo("run"); r.Report().Suspect != "" {
		t.Errorf("report = %v, want no suspect snapshot", r.Report())
	}
	r.wantSnapshots(3) // The large one, the metadata snapshot that protects it, and the latest.
}

// A pool that is newer than a restored snapshot of the cluster is applied again, and gets a new UID.
func TestShrinkageIsSeenWhenTheMachineRejoinsItsPool(t *testing.T) {
	r := newTestMachine(t)
	r.sh("seq 1000 >data/f")
	r.mustDo("save")
	r.Uid = "u2"
	r.sh("echo empty >data/f")
	r.mustDo("run")
	if all := r.listed(); len(all) != 2 || all[1].SmallerThan != all[0].Id || r.Report().Suspect == "" {
		t.Errorf("snapshots = %v, report = %v; want the small one suspect", all, r.Report())
	}
}

// Without backups.keep the repository is only appended to, and shrinkage must still be detected. The metadata snapshot that records it
// must not become restic's "latest". The suspicion ends when the data is back.
func TestShrunkDumpIsSuspectWhereNothingMayBeRemoved(t *testing.T) {
	r := newTestMachine(t)
	r.Keep, r.Dump = nil, "seq 1000"
	r.mustDo("save")
	r.replaceMachine()
	r.Dump = "echo no tables"
	r.mustDo("save")
	r.wantError("restore", "far less data")
	r.wantOutput("RESTIC_PASSWORD=right restic --no-cache -r repo dump latest /dump", "no tables")
	r.Dump = "seq 900"
	if r.mustDo("save"); r.Report().Suspect != "" {
		t.Errorf("report = %v, want no suspect snapshot", r.Report())
	}
}

func TestSparseFileComesBackSparse(t *testing.T) {
	r := newTestMachine(t)
	r.sh("truncate -s 32M data/f; echo end >>data/f; touch -d 2020-02-02 data/f")
	const describe = "cksum data/f; stat -c '%a %y' data/f; test $(du -k data/f | cut -f1) -lt 2048"
	was := r.sh(describe)
	r.mustDo("save")
	r.mustDo("restore")
	r.wantOutput(describe, was)
}
