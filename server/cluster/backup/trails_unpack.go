package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/api/auditchain"
)

// AuditDir is the folder of an unpacked backup that holds each audit trail as NAME.jsonl.
const AuditDir = "audit"

// UnpackedTrail is one hash chain of audit records.
type UnpackedTrail struct {
	// Name is the server's. A later server of the same name has a chain of its own, named SERVER.2 and so on.
	Name    string
	Summary auditchain.Summary
	// Err says why the chain could not be verified or written, or is nil.
	Err error
}

// savedTrails reads the audit trails that are stored beside a backup. Each server has one file per day, which is stored as encrypted
// byte ranges (pieces). Only one day of one server is in memory at a time.
type savedTrails struct {
	dir    string
	parts  storedParts
	pieces map[trailFile][]piece
}

// unpackTrails verifies all of a cluster's audit records in the backup directory from, including records that are newer than the
// archive. Unless out is empty, it also writes them below the directory out. gaps are messages for the operator that describe missing
// records.
func unpackTrails(archive Archive, cluster, from, out string) (trails []UnpackedTrail, gaps []string) {
	var catalog trailCatalog
	names, err := directory(from).list(context.Background(), trailsDir+cluster+"_")
	if err := errors.Join(err, json.Unmarshal(archive.Files[trailCatalogFile], &catalog)); err != nil {
		return nil, []string{"cannot read the audit trails: " + err.Error()}
	}
	saved := savedTrails{from, storedParts{keys: archive.keys}, parsePieces(names)}
	chains, sizes := saved.chains()
	for _, name := range slices.Sorted(maps.Keys(chains)) {
		summary, err := saved.unpack(chains[name], name, out)
		trails = append(trails, UnpackedTrail{name, summary, err})
	}
	lacking := map[string][]string{}
	expect := func(file trailFile, size int64) {
		if sizes[file] < size {
			lacking[file.server] = append(lacking[file.server], file.day)
		}
	}
	for file, pieces := range saved.pieces {
		expect(file, pieces[len(pieces)-1].end)
	}
	for server, files := range catalog {
		if files == nil {
			gaps = append(gaps, "server "+server+" did not hand over its latest audit records for this backup")
		}
		for _, file := range files {
			expect(trailFileOf(server, file), file.GetSize())
		}
	}
	for server, days := range lacking {
		gaps = append(gaps, fmt.Sprintf("audit records of server %s between %s and %s are missing, damaged or for another key; "+
			"copy the folder `trails` from the backups' destination to %s", server, slices.Min(days), slices.Max(days), from))
	}
	slices.Sort(gaps)
	return trails, gaps
}

// content returns a file up to the first byte that no intact piece has.
func (s savedTrails) content(file trailFile) (data []byte) {
	for _, p := range s.pieces[file] {
		if have := int64(len(data)); p.start <= have && have < p.end {
			if plain, err := s.parts.decrypt(filepath.Join(s.dir, p.name)); err == nil && int64(len(plain)) == p.end-p.start {
				data = append(data, plain[have-p.start:]...)
			}
		}
	}
	return data
}

// chains groups the daily files into hash chains, oldest file first. A file whose first record has no previous hash starts a new chain.
// sizes has the number of readable bytes of each file.
func (s savedTrails) chains() (chains map[string][]trailFile, sizes map[trailFile]int64) {
	type record struct {
		Time     time.Time
		Previous string
	}
	first := map[trailFile]record{}
	chains, sizes = map[string][]trailFile{}, map[trailFile]int64{}
	for file := range s.pieces {
		data := s.content(file)
		sizes[file] = int64(len(data))
		for line := range bytes.Lines(data) {
			if r := (record{}); json.Unmarshal(line, &r) == nil {
				first[file] = r
				break
			}
		}
	}
	byAge := func(a, b trailFile) int {
		return cmp.Or(strings.Compare(a.day, b.day), first[a].Time.Compare(first[b].Time))
	}
	count := map[string]int{}
	for _, file := range slices.SortedFunc(maps.Keys(first), byAge) {
		name := file.server
		if count[name] == 0 || first[file].Previous == "" {
			count[name]++
		}
		if count[name] > 1 {
			name = fmt.Sprintf("%s.%d", name, count[name])
		}
		chains[name] = append(chains[name], file)
	}
	return chains, sizes
}

// unpack verifies a chain. Unless out is empty it also writes all of it, even if it is broken.
func (s savedTrails) unpack(files []trailFile, name, out string) (auditchain.Summary, error) {
	if out != "" {
		if err := os.MkdirAll(filepath.Join(out, AuditDir), 0o700); err != nil {
			return auditchain.Summary{}, err
		}
		f, err := os.OpenFile(filepath.Join(out, AuditDir, name+".jsonl"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			_, err = io.Copy(f, &chainReader{saved: s, files: files})
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			return auditchain.Summary{}, err
		}
	}
	return auditchain.Verify(&chainReader{saved: s, files: files}, "")
}

// chainReader reads files one after the other, and ends each with a newline.
type chainReader struct {
	saved  savedTrails
	files  []trailFile
	unread []byte
}

func (r *chainReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		if len(r.files) == 0 {
			return 0, io.EOF
		}
		r.unread = append(bytes.TrimSuffix(r.saved.content(r.files[0]), []byte("\n")), '\n')
		r.files = r.files[1:]
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
