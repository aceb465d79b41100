package spec

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/machine/job"
	"github.com/provisionr/provisionr/internal/manifest/schedule"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// LocalRepository is the default one. A local provider mounts a directory of its host there.
	LocalRepository = "/var/backups/provisionr"
	// DrillLabel is on the pool of a drill, and names the pool whose backup it restores.
	DrillLabel = "provisionr-drill-of"
	// BackupsAnnotation marks what the servers make for backups: a workflow with its pool's name, a drill's pool with its run's UID.
	BackupsAnnotation = "provisionr/backups"
	// BackupTimer names the timer of backups that need no turn.
	BackupTimer = string(job.Backup)
)

// BackupWorkflow returns the name of a pool's workflow for save, restore or drill.
func BackupWorkflow(pool, verb string) string { return "backups-" + pool + "-" + verb }

// DrillPool returns the name of the pool that has the temporary machine of another's drill.
func DrillPool(pool string) string { return pool + "-drill" }

// BackupCommand returns the command that works on a machine's backups.
func BackupCommand(args ...string) []string {
	return append([]string{"/usr/local/lib/provisionr/provisionr-agent", "backup"}, args...)
}

// BackedUp reports whether a pool makes backups.
func BackedUp(p *provisionrv1.PoolSpec) bool {
	return p.GetBackups() != nil && p.GetBackups().GetDrill().GetOf() == ""
}

// Backups returns a copy of a pool's backups with their defaults, or nil.
func Backups(p *provisionrv1.PoolSpec) *provisionrv1.Backups {
	b := proto.CloneOf(p.GetBackups())
	if b == nil {
		return nil
	}
	b.Repository, b.Schedule = cmp.Or(b.Repository, LocalRepository), cmp.Or(b.Schedule, "0 3 * * *")
	b.MaxAge, b.Timeout = cmp.Or(b.MaxAge, durationpb.New(30*time.Hour)), cmp.Or(b.Timeout, durationpb.New(6*time.Hour))
	if b.Keep == nil && !b.AppendOnly {
		b.Keep = &provisionrv1.Retention{Last: 10, Daily: 7, Weekly: 4, Monthly: 6}
	}
	return b
}

// Kept returns the counts of a retention that are not zero, by the names of their fields.
func Kept(r *provisionrv1.Retention) map[string]uint32 {
	counts := map[string]uint32{}
	for field, value := range r.ProtoReflect().Range {
		counts[field.JSONName()] = uint32(value.Uint())
	}
	return counts
}

// Intervals returns the shortest and the longest time between two runs of a valid schedule, as far as its first 2,000 runs show.
func Intervals(text string) (shortest, longest time.Duration) {
	s, _ := schedule.Parse(text, "")
	at := s.Next(time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)) // A Friday, so that a weekend comes soon.
	for i, end := 0, at.AddDate(1, 0, 0); i < 2000 && at.Before(end) && !at.IsZero(); i++ {
		next := s.Next(at)
		shortest, longest, at = min(cmp.Or(shortest, next.Sub(at)), next.Sub(at)), max(longest, next.Sub(at)), next
	}
	return shortest, longest
}
