package consensus

import (
	"archive/zip"
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/e2e/support/depth"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// journalImages returns four copies of a write-ahead journal file: images[n] has n records of one block each. The journal was used and
// reset before, so its free space contains obsolete sectors.
func journalImages(t testing.TB) (images [][]byte) {
	path := filepath.Join(t.TempDir(), journalFile)
	j, err := createJournal(path)
	must(t, err)
	defer j.file.Close()
	must(t, j.append(make([]byte, 5*blockSize)))
	must(t, j.reset())
	for i := range byte(4) {
		image, err := os.ReadFile(path)
		must(t, err)
		images = append(images, image)
		must(t, j.append(bytes.Repeat([]byte{i}, 3000)))
	}
	return images
}

func TestTornRecordIsDropped(t *testing.T) {
	images := journalImages(t)
	// Any subset of the second record's eight sectors may have reached the disk.
	step := 1
	if !depth.Full() {
		step = 15 // It divides 255, so the whole record is among them.
	}
	for written := 0; written < 256; written += step {
		torn := slices.Clone(images[1])
		for i := range 8 {
			if at := 2*blockSize + i*sectorSize; written>>i&1 == 1 {
				copy(torn[at:at+sectorSize], images[2][at:])
			}
		}
		if records, err := parseJournal(torn); err != nil || len(records) != 1+written/255 {
			t.Fatalf("with sectors %08b there are %d records, %v; want 1, or 2 if all sectors were written", written, len(records), err)
		}
	}
}

func TestDamagedJournalIsRefused(t *testing.T) {
	images := journalImages(t)
	for name, damage := range map[string]func([]byte){
		"a flipped bit in the last record": func(b []byte) { b[3*blockSize+100] ^= 1 },
		"a flipped bit in the generation":  func(b []byte) { b[4] ^= 1 },
		"a zeroed last record":             func(b []byte) { clear(b[3*blockSize : 4*blockSize]) },
		"a lost write":                     func(b []byte) { copy(b, images[1][:3*blockSize]) },
	} {
		image := slices.Clone(images[3])
		damage(image)
		if records, err := parseJournal(image); err == nil {
			t.Errorf("%s went unnoticed and left %d records", name, len(records))
		}
	}
}

// FuzzParseJournal gives one block any header and a correct checksum.
func FuzzParseJournal(f *testing.F) {
	image := journalImages(f)[3]
	f.Add(uint8(4), uint32(2), uint32(4*blockSize), uint32(1<<31))
	f.Fuzz(func(t *testing.T, block uint8, generation, offset, length uint32) {
		data := slices.Clone(image)
		fillSectors(data[int(block)*blockSize:][:blockSize], recordID{generation, int(offset), int(length)}, nil)
		if records, err := parseJournal(data); err == nil && block > 3 && len(records) < 3 {
			t.Errorf("only %d records are left", len(records))
		}
	})
}

func TestLogSurvivesACrashAfterEachStep(t *testing.T) {
	dir := t.TempDir()
	l, err := openLogStore(dir)
	must(t, err)
	defer l.Close()
	model := map[uint64]*raft.Log{}
	for term, step := range []struct {
		name        string
		first, last uint64
		size        int // 0 deletes
	}{
		{name: "append", first: 1, last: 3, size: 10},
		{name: "append more", first: 4, last: 6, size: 9000},
		{name: "truncate", first: 5, last: 6},
		{name: "replace", first: 5, last: 5, size: 10},
		{name: "overflow", first: 6, last: 6, size: journalSize},
		{name: "append after overflow", first: 7, last: 7, size: 10},
		{name: "leave a gap", first: 10, last: 11, size: 10},
		{name: "compact all", first: 1, last: 11},
		{name: "append to nothing", first: 12, last: 12, size: 10},
	} {
		var entries []*raft.Log
		for i := step.first; i <= step.last; i++ {
			if delete(model, i); step.size > 0 {
				model[i] = &raft.Log{Index: i, Term: uint64(term), Data: bytes.Repeat([]byte{byte(i)}, step.size)}
				entries = append(entries, model[i])
			}
		}
		if step.size > 0 {
			must(t, l.StoreLogs(entries))
		} else {
			must(t, l.DeleteRange(step.first, step.last))
		}
		crashed := t.TempDir()
		must(t, os.CopyFS(crashed, os.DirFS(dir)))
		recovered, err := openLogStore(crashed)
		must(t, err)
		checkLog(t, step.name, l, model)
		checkLog(t, step.name+" and a crash", recovered, model)
		must(t, recovered.Close())
	}
}

func checkLog(t *testing.T, after string, l *logStore, want map[uint64]*raft.Log) {
	t.Helper()
	first, err := l.FirstIndex()
	must(t, err)
	last, err := l.LastIndex()
	must(t, err)
	if len(want) > 0 && (want[first] == nil || want[last] == nil) {
		t.Fatalf("after %s the log spans %d to %d", after, first, last)
	}
	for i := range uint64(20) {
		var got raft.Log
		found := l.GetLog(i, &got) == nil && first <= i && i <= last
		if found != (want[i] != nil) || found && (got.Term != want[i].Term || !bytes.Equal(got.Data, want[i].Data)) {
			t.Fatalf("after %s entry %d is wrong: found %t, term %d", after, i, found, got.Term)
		}
	}
}

// releasedEntry returns an entry of the log in testdata/crashed-1c7d63c.txt.
func releasedEntry(index uint64) *raft.Log {
	data := bytes.Repeat([]byte{byte(index)}, 1000)
	return &raft.Log{Index: index, Term: 2, Data: data, Extensions: checksum(data)}
}

// An earlier release wrote the files in testdata and crashed. Entries 1 to 3 are in bolt, and 4 to 9 only in the journal. All must be
// recovered.
func TestLogOfACrashedReleaseOpensWhole(t *testing.T) {
	text, err := os.ReadFile("testdata/crashed-1c7d63c.txt")
	must(t, err)
	_, encoded, _ := strings.Cut(string(text), "\n")
	archive, err := base64.StdEncoding.DecodeString(encoded)
	must(t, err)
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	must(t, err)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, files))
	s, err := openStorage(dir, 0, hclog.NewNullLogger(), nil)
	must(t, err)
	defer s.Close()
	want := map[uint64]*raft.Log{}
	for i := range uint64(9) {
		want[i+1] = releasedEntry(i + 1)
	}
	checkLog(t, "the upgrade", s.logs.logStore, want)
}
