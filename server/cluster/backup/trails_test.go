package backup

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/api/auditchain"
	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// oneTrail is a fake Trails with the audit trail of a single server, s2. A trail has one file per day, and each record contains the
// hash of the previous record, forming a chain.
type oneTrail struct {
	// days maps a date to the content of its file, head is the hash of the last record, and err is the error that List returns.
	days map[string]string
	head string
	err  error
	// sent counts the bytes that were read.
	sent int
}

func (*oneTrail) Servers() []string { return []string{"s2"} }

func (o *oneTrail) List(context.Context, string) (files []*memberv1.AuditFile, err error) {
	for _, day := range slices.Sorted(maps.Keys(o.days)) {
		first, _, _ := strings.Cut(o.days[day], "\n")
		files = append(files, &memberv1.AuditFile{Day: day, Id: checksumOf([]byte(first)), Size: int64(len(o.days[day]))})
	}
	return files, o.err
}

func (o *oneTrail) Read(_ context.Context, _, day string, offset int64) ([]byte, error) {
	o.sent += len(o.days[day][offset:])
	return []byte(o.days[day][offset:]), nil
}

// recordAndBackUp lets time pass, adds a record and makes a backup. The server keeps only the present day.
func (o *oneTrail) recordAndBackUp(t *testing.T, s *Scheduler, after time.Duration) {
	<-time.After(after)
	day, line := time.Now().UTC().Format(time.DateOnly), fmt.Sprintf(`{"time":%q,"previous":%q}`, time.Now().Format(time.RFC3339), o.head)
	o.days, o.head = map[string]string{day: o.days[day] + line + "\n"}, auditchain.Hash([]byte(line))
	audited := source
	audited.Trails, audited.TrailDays = o, 2
	must(s.backUpIfDue(t.Context(), audited))
}

// expectTrails unpacks the audit trails of the newest backup and compares a summary with want. For example, "s2=3 gaps=1" means that
// the chain named s2 has three records, and that there is one warning about missing records.
func expectTrails(t *testing.T, dir, key, want string) {
	t.Helper()
	newest := must(os.ReadFile(slices.Max(must(filepath.Glob(filepath.Join(dir, "*.age"))))))
	trails, gaps := unpackTrails(must(Decrypt(bytes.NewReader(newest), strings.NewReader(key))), source.Cluster, dir, "")
	got := ""
	for _, trail := range trails {
		got += fmt.Sprintf("%s=%d ", trail.Name, must(trail.Summary, trail.Err).Records)
	}
	if got += fmt.Sprint("gaps=", len(gaps)); got != want {
		t.Errorf("got %s, want %s; the gaps are %q", got, want, gaps)
	}
}

// Safeguard: Audit records stay in the backups until they expire, even if a new server takes the name of theirs.
func TestTrailsOutliveTheirServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, successor := t.TempDir(), new(oneTrail)
		s, key := newHourlyScheduler(dir)
		new(oneTrail).recordAndBackUp(t, s, 0)
		successor.recordAndBackUp(t, s, time.Hour)
		for range 3 {
			successor.recordAndBackUp(t, s, 24*time.Hour)
		}
		// The first server named s2 wrote one record. Its successor of the same name started a second chain, s2.2. A day later, the
		// first day's records have expired, so only the successor's chain remains and is named s2.
		expectTrails(t, dir, key, "s2=1 s2.2=4 gaps=0")
		successor.recordAndBackUp(t, s, 24*time.Hour)
		expectTrails(t, dir, key, "s2=4 gaps=0")
	})
}

// A backup that cannot reach a server reports a gap. The next backup fills it, without reading any byte twice.
func TestTrailCatchesUpAndIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, trail := t.TempDir(), new(oneTrail)
		s, key := newHourlyScheduler(dir)
		trail.recordAndBackUp(t, s, 0)
		trail.err = errs.New(errs.Unavailable, "it is down")
		trail.recordAndBackUp(t, s, time.Hour)
		expectTrails(t, dir, key, "s2=1 gaps=1")
		trail.err = nil
		trail.recordAndBackUp(t, s, time.Hour)
		expectTrails(t, dir, key, "s2=3 gaps=0")
		if size := len(trail.days["2000-01-01"]); trail.sent != size {
			t.Errorf("%d bytes were sent for a trail of %d", trail.sent, size)
		}
	})
}

func TestTrailIsStoredAgainAfterDamageOrForANewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, trail := t.TempDir(), new(oneTrail)
		s, key := newHourlyScheduler(dir)
		trail.recordAndBackUp(t, s, 0)
		if err := os.Truncate(must(filepath.Glob(filepath.Join(dir, trailsDir, "*")))[0], 10); err != nil {
			t.Fatal(err)
		}
		expectTrails(t, dir, key, "gaps=1")
		trail.recordAndBackUp(t, s, time.Hour)
		expectTrails(t, dir, key, "s2=2 gaps=0")
		s, key = newHourlyScheduler(dir)
		trail.recordAndBackUp(t, s, time.Hour)
		expectTrails(t, dir, key, "s2=3 gaps=0")
	})
}
