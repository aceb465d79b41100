package shipped

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxChecks is the approximate number of intact files that one comparison checks. Larger sets are spread over several comparisons.
	maxChecks = 1000
	// maxRepairs is how often an edited file is restored before the agent gives up. A unit may, for example, edit it at each start.
	maxRepairs = 3
	// unrepairedPath holds the result of [Unrepaired], so that proofs need not read the whole record.
	unrepairedPath = conffile.StateDir + "/package-files-unrepaired.json"
)

// Watch detects edited or removed programs and libraries of a pool's packages. It is safe for concurrent use.
type Watch struct {
	host *host.Host
	pool *agentv1.PoolComponent

	mu     sync.Mutex
	record record
	// recordStamp and databaseTime are the results of statRecord and [Changed] for which the cached record is valid.
	recordStamp  [2]int64
	databaseTime time.Time
	saves        bool
	round        int
	unrepaired   map[string]string
}

// NewWatch returns a Watch that writes nothing until [Watch.Save] is called.
func NewWatch(h *host.Host, pool *agentv1.PoolComponent) *Watch { return &Watch{host: h, pool: pool} }

// Save makes all later comparisons persist their results.
func (w *Watch) Save() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saves, w.record, w.unrepaired = true, nil, nil
}

// Forget deletes all records, so that edits made while watching is disabled are not reverted later.
func Forget(h *host.Host) error {
	return errors.Join(conffile.Remove(h, recordPath), conffile.Remove(h, unrepairedPath))
}

// Damage is a file that needs to be restored.
type Damage struct {
	Package, Version, Path string
	Removed                bool
}

func (d Damage) String() string {
	if d.Removed {
		return d.Path + " of " + d.Package + " was removed"
	}
	return d.Path + " of " + d.Package + " was edited"
}

// Unrepaired describes the files that differ from their packages for no reason in the manifest, but that the agent does not repair.
func Unrepaired(h *host.Host) ([]string, error) {
	var all map[string]string
	err := conffile.LoadJSON(h, unrepairedPath, maxList, &all)
	return slices.Sorted(maps.Values(all)), err
}

// Compare returns the files that need to be restored, sorted by package. Do not call it during a dpkg transaction.
func (w *Watch) Compare() (damage []Damage, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.refresh(); err != nil {
		w.record = nil
		return nil, err
	}
	unrepaired, readIntent := make(map[string]string), sync.OnceValues(w.readIntendedChanges)
	for _, name := range slices.Sorted(maps.Keys(w.record)) {
		for _, f := range w.record[name].Files {
			if !f.Differs || f.Stays == byCommand {
				continue
			}
			d := Damage{name, w.record[name].Version, f.Path, f.Ctime == missing}
			switch intent, err := readIntent(); {
			case err != nil:
				return nil, err
			// The difference is intended: dpkg excludes or diverts the path, or the manifest manages it.
			case intent.excluded(f.Path), intent.diverted(f.Path), intent.managed(f.Path):
			case f.Stays == foundChanged:
				unrepaired[f.Path] = d.String() + " before the agent watched it"
			case f.Repairs >= maxRepairs && !d.Removed:
				unrepaired[f.Path] = d.String() + " again after each repair"
			default:
				damage = append(damage, d)
			}
		}
	}
	if w.saves && (w.unrepaired == nil || !maps.Equal(unrepaired, w.unrepaired)) {
		if err := conffile.SaveJSON(w.host, unrepairedPath, unrepaired); err != nil {
			return nil, err
		}
		w.unrepaired = unrepaired
	}
	return damage, nil
}

// statRecord returns the size and mtime of the record's file, to detect that it was rewritten.
func (w *Watch) statRecord() [2]int64 {
	st, _ := conffile.Stat(w.host, recordPath) // A missing file reads as zero.
	return [2]int64{st.Size, Modified(w.host, recordPath).UnixNano()}
}

// refresh updates the record from dpkg's database and from this round's sample of files.
func (w *Watch) refresh() error {
	changed := false
	// Reload if nothing is cached, or if the record's file or dpkg's database has changed.
	if stored, database := w.statRecord(), Changed(w.host); w.record == nil || stored != w.recordStamp || !database.Equal(w.databaseTime) {
		earlier, loadErr := load(w.host)
		db, err := Read(w.host)
		if err := errors.Join(loadErr, err); err != nil {
			return err
		}
		if w.record, err = earlier.updated(db, w.listed()); err != nil {
			return err
		}
		w.recordStamp, w.databaseTime, changed = stored, database, !maps.Equal(earlier, w.record)
	}
	touched, err := w.recheckSample()
	if err == nil && touched {
		// Check all other files too, so that one repair covers all the damage.
		err = w.record.recheckAll(w.host, "")
	}
	needsSave := w.saves && (changed || touched)
	if err != nil || !needsSave {
		return err
	}
	err = conffile.SaveJSON(w.host, recordPath, w.record)
	w.recordStamp = w.statRecord()
	return err
}

func (w *Watch) listed() (names []string) {
	for _, p := range w.pool.GetPackages() {
		if !p.Absent {
			names = append(names, p.Name)
		}
	}
	return names
}

// recheckSample rechecks a rotating sample of the files, and reports whether any ctime has changed. The first round includes all files.
// Every round includes the files that differ and the files in bin directories.
func (w *Watch) recheckSample() (bool, error) {
	total := 0
	for _, in := range w.record {
		total += len(in.Files)
	}
	w.round++
	rounds := total/maxChecks + 1
	for _, in := range w.record {
		for i := range in.Files {
			f := &in.Files[i]
			inSample := w.round == 1 || (i+w.round)%rounds == 0
			if inSample || f.Differs || strings.Contains(f.Path, "bin/") {
				if touched, err := f.recheck(w.host); touched || err != nil {
					return touched, err
				}
			}
		}
	}
	return false, nil
}

// Spared returns the paths that must be protected while the damaged packages are reinstalled: paths with intended local changes, which
// dpkg would overwrite or recreate. It hashes all files of those packages.
func (w *Watch) Spared(damage []Damage) (paths []string, err error) {
	db, dbErr := Read(w.host)
	intent, err := w.readIntendedChanges()
	if err := errors.Join(dbErr, err); err != nil {
		return nil, err
	}
	packages, damaged := make(map[string]bool), make(map[string]bool)
	for _, d := range damage {
		packages[d.Package], damaged[d.Path] = true, true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	stays := make(map[string]bool)
	for _, in := range w.record {
		for _, f := range in.Files {
			stays[f.Path] = f.Stays != ""
		}
	}
	for name := range packages {
		files, err := db.files(name)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			_, mode, statErr := f.stat(w.host)
			_, err := f.recheck(w.host)
			if err := errors.Join(statErr, err); err != nil {
				return nil, err
			}
			spared := f.Differs
			switch {
			// A damaged file is meant to be overwritten, and dpkg does not write to a diverted path.
			case damaged[f.Path], intent.diverted(f.Path):
				continue
			case f.Ctime == missing:
				// Missing data files are restored, because they may have been removed together with a program.
				spared = !intent.excluded(f.Path) && (stays[f.Path] || intent.managed(f.Path))
			case mode&syscall.S_IFMT != syscall.S_IFDIR:
				// There is no digest to compare a link with.
				touchedLink := f.MD5 == "" && f.Ctime > db.Unpacked(name).UnixNano()
				spared = spared || touchedLink || intent.managed(f.Path)
			}
			if spared {
				paths = append(paths, f.Path)
			}
		}
	}
	return paths, nil
}
