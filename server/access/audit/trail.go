package audit

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/api/auditchain"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Daily quotas in bytes, counted since the server started. A caller that reaches its quota gets a final record with the
// outcome quotaExceeded. Its further calls that day appear only in the server's log.
const (
	callerQuota = 64 << 20
	// anonymousQuota is shared by all unauthenticated callers.
	anonymousQuota = 1 << 20
	quotaExceeded  = "audit-quota-exceeded"
)

var errQuota = errors.New("the caller has used up its quota of records until midnight UTC")

const (
	fileSuffix = ".jsonl"
	fileLayout = time.DateOnly + fileSuffix
	day        = 24 * time.Hour
)

// Trail is the audit trail of one server. It is safe for concurrent use.
type Trail struct {
	dir, server string
	days        int
	log         *slog.Logger

	mu     sync.Mutex
	today  string
	file   *os.File
	buffer bytes.Buffer
	// head is the hash of the last record, while file is open.
	head string
	// used is the number of bytes written today, by caller name.
	used map[string]int
	err  error
}

// New returns the trail of a server in dir, which the first record creates. Records are kept for at least that many days.
func New(dir, server string, days int, log *slog.Logger) *Trail {
	return &Trail{dir: dir, server: server, days: days, log: log}
}

// Append sets the time and server of a record and stores it. A failure is reported by [Trail.Err] instead of failing the call,
// so that a full disk does not lock out the administrator who has to repair it.
func (t *Trail) Append(r *provisionrv1.AuditRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordResult(t.write(r))
}

// Commit is like Append, but waits until the record is on the disk, and fails if it is not.
func (t *Trail) Commit(r *provisionrv1.AuditRecord) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.write(r)
	if err == nil {
		err = t.file.Sync()
	}
	t.recordResult(err)
	return err
}

func (t *Trail) recordResult(err error) {
	if errors.Is(err, errQuota) {
		return // It says nothing about the disk.
	}
	if err != nil && t.err == nil {
		t.log.Error("cannot write the audit trail", "err", err)
	}
	t.err = err
}

func (t *Trail) write(r *provisionrv1.AuditRecord) error {
	r.Time, r.Server = timestamppb.Now(), t.server
	if err := t.openFile(r.GetTime().AsTime().Format(fileLayout)); err != nil {
		return err
	}
	caller, quota := r.GetCaller().GetName(), callerQuota
	if caller == "" {
		quota = anonymousQuota
	}
	if t.used[caller] >= quota {
		return errQuota
	}
	if err := t.writeLine(r); err != nil || t.used[caller] < quota {
		return err
	}
	return t.writeLine(&provisionrv1.AuditRecord{Time: r.Time, Server: r.Server, Caller: r.Caller, Outcome: quotaExceeded})
}

func (t *Trail) writeLine(r *provisionrv1.AuditRecord) error {
	r.Previous = t.head
	line, err := t.encode(r)
	if err != nil {
		return err
	}
	n, err := t.file.Write(line)
	t.used[r.GetCaller().GetName()] += n
	if err != nil {
		// Reopening terminates the partial line.
		return errors.Join(err, t.closeFile())
	}
	t.head = auditchain.Hash(line[:len(line)-1])
	return nil
}

// openFile makes the named file the current one. A new day resets the quotas and deletes expired files.
func (t *Trail) openFile(name string) (err error) {
	if name != t.today {
		t.today, t.used = name, map[string]int{}
		if err := errors.Join(t.closeFile(), t.deleteExpired()); err != nil {
			t.log.Warn("cannot rotate the audit trail", "err", err)
		}
	}
	if t.file != nil {
		return nil
	}
	if err := os.MkdirAll(t.dir, 0o700); err != nil {
		return err
	}
	names, err := t.files(time.Time{})
	t.head = ""
	for i := len(names) - 1; i >= 0 && t.head == "" && err == nil; i-- {
		// If the clock was set back, continue the newest file, so that the order of the files remains that of the chain.
		name = max(name, names[i])
		t.head, err = t.headOf(names[i])
	}
	if err != nil {
		return err
	}
	if t.file, err = os.OpenFile(filepath.Join(t.dir, name), os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o600); err != nil {
		return err
	}
	if err := terminateLastLine(t.file); err != nil {
		return errors.Join(err, t.closeFile())
	}
	return nil
}

// terminateLastLine keeps a record that was cut off by a power loss or a full disk from corrupting the next one.
func terminateLastLine(f *os.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	var last [1]byte
	if _, err := f.ReadAt(last[:], info.Size()-1); err != nil || last[0] == '\n' {
		return err
	}
	_, err = f.WriteString("\n")
	return err
}

// deleteExpired deletes the files of past days except the newest t.days. It counts files instead of comparing dates, so that a clock
// that jumps ahead cannot erase the trail.
func (t *Trail) deleteExpired() error {
	names, err := t.files(time.Time{})
	names = slices.DeleteFunc(names, func(name string) bool { return name >= t.today })
	for _, name := range names[:max(0, len(names)-t.days)] {
		err = errors.Join(err, os.Remove(filepath.Join(t.dir, name)))
	}
	return err
}

// files returns the names of the files that may hold records at or after a time, oldest first.
func (t *Trail) files(since time.Time) (names []string, err error) {
	entries, err := os.ReadDir(t.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if date, err := time.Parse(fileLayout, e.Name()); err == nil && date.Add(day).After(since) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Err returns why the latest record could not be written, or nil.
func (t *Trail) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// Close flushes the trail to disk.
func (t *Trail) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closeFile()
}

func (t *Trail) closeFile() error {
	f := t.file
	if f == nil {
		return nil
	}
	t.file = nil
	return errors.Join(f.Sync(), f.Close())
}
