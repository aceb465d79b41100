package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// Each server writes an audit trail: an append-only log with one file per day. A backup uploads the bytes that are not saved yet as
// encrypted pieces, named trails/CLUSTER_WRITER_SERVER_DAY_ID_RECIPIENTS_START_END_CHECKSUM. WRITER is the server that makes the
// backup, SERVER owns the trail, and START and END are byte offsets. Pieces belong to no single archive, so the trail of a lost server
// remains after the archives from that time are deleted.
const (
	trailsDir = "trails/"
	// trailCatalogFile is the file in an archive that holds its trailCatalog as JSON.
	trailCatalogFile = "audit-trails.json"
	// listTimeout bounds how long one silent server delays a backup.
	listTimeout = 5 * time.Second
)

// Trails are the audit trails of a cluster's servers.
type Trails interface {
	Servers() []string
	List(ctx context.Context, server string) ([]*memberv1.AuditFile, error)
	// Read returns the next bytes of a day's file, and at most partSize.
	Read(ctx context.Context, server, day string, offset int64) ([]byte, error)
}

// trailCatalog maps each server to its audit files at the time of a backup. A nil slice means that listing them failed, and an empty
// slice that the server has none.
type trailCatalog map[string][]*memberv1.AuditFile

// trailFile identifies one day of one trail.
type trailFile struct{ server, day, id string }

// piece is a stored range of a trail's file.
type piece struct {
	storedObject
	// recipients is a checksum of the keys that it is encrypted for.
	recipients string
	start, end int64
}

// parsePieces returns the pieces of each file, ordered by their start. It ignores other names.
func parsePieces(names []string) map[trailFile][]piece {
	files := map[trailFile][]piece{}
	for _, name := range names {
		var cluster, writer string
		f, p, words := trailFile{}, piece{storedObject: storedObject{name: name}}, strings.ReplaceAll(path.Base(name), "_", " ")
		_, err := fmt.Sscan(words, &cluster, &writer, &f.server, &f.day, &f.id, &p.recipients, &p.start, &p.end, &p.checksum)
		if err == nil && len(p.checksum) == 2*checksumBytes && p.start >= 0 {
			files[f] = append(files[f], p)
		}
	}
	for _, pieces := range files {
		slices.SortFunc(pieces, func(a, b piece) int { return cmp.Compare(a.start, b.start) })
	}
	return files
}

// listTrails asks every server for its audit files. It is not an error if a server is down, because a later backup catches up.
func (s *Scheduler) listTrails(ctx context.Context, source Source) (catalog trailCatalog, failed error) {
	if source.Trails == nil {
		return nil, nil
	}
	catalog = trailCatalog{}
	for _, server := range source.Trails.Servers() {
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		files, err := source.Trails.List(ctx, server)
		cancel()
		catalog[server] = nil
		switch {
		case err == nil:
			catalog[server] = append([]*memberv1.AuditFile{}, files...)
		case slices.Contains([]errs.Kind{errs.Unavailable, errs.Timeout}, errs.KindOf(errs.FromRPC(err))):
			s.log.Warn("the backup lacks a server's latest audit records", "server", server, "err", err)
		default:
			failed = errors.Join(failed, fmt.Errorf("server %s: %w", server, err))
		}
	}
	return catalog, failed
}

// saveTrails stores the records that the destination lacks, and deletes those that have expired.
func (s *Scheduler) saveTrails(ctx context.Context, source Source, catalog trailCatalog) (failed error) {
	if len(catalog) == 0 {
		return nil
	}
	names, err := s.store.list(ctx, trailsDir+source.prefix())
	if err != nil {
		return err
	}
	saved := parsePieces(names)
	for server, files := range catalog {
		if len(files) == 0 {
			continue
		}
		// Spot-check the stored pieces of one random day.
		checked := trailFileOf(server, files[rand.IntN(len(files))])
		saved[checked], err = s.withoutDamaged(ctx, saved[checked])
		for _, file := range files {
			if err == nil {
				err = s.saveTrailFile(ctx, source, server, file, saved[trailFileOf(server, file)])
			}
		}
		if err == nil {
			err = s.pruneTrail(ctx, source, server, files, saved)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("server %s: %w", server, err))
		}
	}
	return failed
}

func trailFileOf(server string, file *memberv1.AuditFile) trailFile {
	return trailFile{server, file.GetDay(), file.GetId()}
}

// withoutDamaged reads pieces back, and deletes the damaged ones so that they are stored again.
func (s *Scheduler) withoutDamaged(ctx context.Context, pieces []piece) (intact []piece, err error) {
	for _, p := range pieces {
		if err = s.verify(ctx, p.storedObject); errors.Is(err, errChecksum) {
			s.log.Warn("replacing a damaged file of the backups", "err", err)
			err = s.store.remove(ctx, p.name)
		} else {
			intact = append(intact, p)
		}
		if err != nil {
			return nil, err
		}
	}
	return intact, nil
}

// saveTrailFile uploads the rest of a day's file, starting at the first byte that is not yet saved for the current recipients' keys.
func (s *Scheduler) saveTrailFile(ctx context.Context, source Source, server string, file *memberv1.AuditFile, saved []piece) error {
	recipients := checksumOf(fmt.Append(nil, slices.Sorted(slices.Values(s.config.Recipients))))
	var start int64
	for _, p := range saved {
		if p.recipients == recipients && p.start <= start {
			start = max(start, p.end)
		}
	}
	for start < file.GetSize() {
		data, err := source.Trails.Read(ctx, server, file.GetDay(), start)
		if err != nil || len(data) == 0 {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		end := min(start+int64(len(data)), file.GetSize())
		var out bytes.Buffer
		encrypted, err := age.Encrypt(&out, s.recipients...)
		if err != nil {
			return err
		}
		_, err = encrypted.Write(data[:end-start])
		if err := errors.Join(err, encrypted.Close(), ctx.Err()); err != nil {
			return err
		}
		name := fmt.Sprintf("%s_%s_%s_%s_%d_%d", server, file.GetDay(), file.GetId(), recipients, start, end)
		if err := s.putChecked(ctx, trailsDir+source.prefix()+name, out.Bytes()); err != nil {
			return err
		}
		start = end
	}
	return nil
}

// pruneTrail deletes the saved days of a server's trail that had already expired when the oldest retained backup was made. present
// lists the files that the server still has. Retention counts days that have records instead of comparing dates, so that neither a
// wrong clock nor an emptied disk erases the copy.
//
// For example, if TrailDays is 30, the server has 31 files and daysOfBackups is 8, then the 8 saved days before the server's first file
// are retained. If the server has only one file, 38 are.
func (s *Scheduler) pruneTrail(ctx context.Context, source Source, server string, present []*memberv1.AuditFile, saved map[trailFile][]piece) error {
	if source.KeepAll != nil && source.KeepAll() {
		return nil
	}
	var days []string
	for file := range saved {
		if file.server == server && file.day < present[0].GetDay() {
			days = append(days, file.day)
		}
	}
	days = slices.Compact(slices.Sorted(slices.Values(days)))
	daysOfBackups := int(s.config.Interval.Hours()*float64(s.config.Keep)/24) + 1
	keep := max(0, source.TrailDays+1-len(present)) + daysOfBackups
	expired := days[:max(0, len(days)-keep)]
	for file, pieces := range saved {
		if file.server != server || !slices.Contains(expired, file.day) {
			continue
		}
		for _, p := range pieces {
			if err := s.store.remove(ctx, p.name); err != nil {
				return err
			}
		}
	}
	return nil
}
