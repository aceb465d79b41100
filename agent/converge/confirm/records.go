package confirm

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

// Where records are kept, below the host's root.
const (
	Dir           = "/var/lib/provisionr-agent"
	undoPath      = Dir + "/undo.json"
	confirmedPath = Dir + "/confirmed.json"
	lockPath      = Dir + "/undo.lock"
)

// Pending is the undo record of a change that could make the machine unreachable and is not confirmed yet. Fingerprint identifies the
// configuration that the change applies.
type Pending struct {
	Resource    string        `json:"resource"`
	Fingerprint string        `json:"fingerprint"`
	Began       time.Time     `json:"began"`
	Undo        converge.Undo `json:"undo"`
	// Undos counts the failed attempts to undo it.
	Undos int `json:"undos,omitempty"`
}

// decisions contains the last confirmed and the last rejected fingerprint of each resource.
type decisions struct {
	Confirmed map[string]string   `json:"confirmed,omitempty"`
	Rejected  map[string]Rejected `json:"rejected,omitempty"`
}

// Rejected describes a configuration that was rolled back.
type Rejected struct {
	Fingerprint string `json:"fingerprint"`
	Why         string `json:"why"`
	// Until is when it may be tried again.
	Until time.Time `json:"until"`
}

// inForce reports whether the rejection has not expired. An expiry more than rejectedFor away is ignored, because it means that the
// clock has been set back.
func (r Rejected) inForce() bool {
	left := time.Until(r.Until)
	return left > 0 && left <= rejectedFor
}

// records reads and writes the files in Dir. Callers must hold the file lock (see lock) while they change them.
type records struct{ host *host.Host }

// lock provides mutual exclusion between the agent and the watchdog.
func (r records) lock() (release func(), err error) { return r.host.Lock(lockPath) }

// pending returns the unconfirmed change, or nil.
func (r records) pending() (*Pending, error) { return readRecord[*Pending](r.host, undoPath) }

func (r records) readDecisions() (decisions, error) {
	v, err := readRecord[decisions](r.host, confirmedPath)
	if v.Confirmed == nil {
		v.Confirmed = make(map[string]string)
	}
	if v.Rejected == nil {
		v.Rejected = make(map[string]Rejected)
	}
	return v, err
}

// readRecord decodes a JSON file. It returns the zero value for a missing or corrupt file. That is safe: without the decisions, each
// change is confirmed again, and a corrupt undo record is useless and must not block a change that would fix the machine.
func readRecord[T any](h *host.Host, name string) (T, error) {
	var record, none T
	data, err := h.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return none, fmt.Errorf("cannot read %s: %w", name, err)
	}
	if json.Unmarshal(data, &record) != nil {
		return none, nil
	}
	return record, nil
}

func (r records) write(name string, what any) error {
	data, err := json.Marshal(what)
	if err != nil {
		return fmt.Errorf("cannot encode %s: %w", name, err)
	}
	return r.host.WriteFile(name, data, host.Attributes{Mode: 0o600})
}

// forget removes an earlier confirmation of the same change, which would otherwise keep it from being undone after a crash.
func (r records) forget(p *Pending) error {
	v, err := r.readDecisions()
	if err != nil || p.Fingerprint == "" || v.Confirmed[p.Resource] != p.Fingerprint {
		return err
	}
	delete(v.Confirmed, p.Resource)
	return r.write(confirmedPath, v)
}

// recordDecision records the pending change as confirmed, or as rejected if rejected is not nil. Only then does it remove the undo
// record.
func (r records) recordDecision(p *Pending, rejected *Rejected) error {
	v, err := r.readDecisions()
	if err != nil {
		// An unreadable file must not block recovery, so everything is confirmed again.
		v = decisions{Confirmed: make(map[string]string), Rejected: make(map[string]Rejected)}
	}
	if rejected == nil {
		v.Confirmed[p.Resource] = p.Fingerprint
		delete(v.Rejected, p.Resource)
	} else {
		v.Rejected[p.Resource] = *rejected
	}
	if err := r.write(confirmedPath, v); err != nil {
		return err
	}
	return r.host.Remove(undoPath)
}

// restore puts a file back as it was. Modes are those of chmod(2).
func restore(h *host.Host, f converge.SavedFile) error {
	if f.Absent {
		return h.Remove(f.Path)
	}
	root, err := h.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	name := path.Clean("/" + f.Path)[1:]
	if f.Link != "" {
		temp := name + ".undo"
		if err := root.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := root.Symlink(f.Link, temp); err != nil {
			return err
		}
		return root.Rename(temp, name)
	}
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	mode := fs.FileMode(f.Mode) & fs.ModePerm
	for bit, special := range map[uint32]fs.FileMode{syscall.S_ISUID: fs.ModeSetuid, syscall.S_ISGID: fs.ModeSetgid, syscall.S_ISVTX: fs.ModeSticky} {
		if f.Mode&bit != 0 {
			mode |= special
		}
	}
	if mode == 0 {
		mode = 0o600
	}
	return host.WriteFile(root, name, f.Content, host.Attributes{Mode: mode, Owner: &host.Owner{UID: f.UID, GID: f.GID}})
}
