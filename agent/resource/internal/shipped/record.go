package shipped

import (
	"errors"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const recordPath = conffile.StateDir + "/package-files.json"

// record is the stored state of the packages whose files are watched for tampering, by package name.
type record map[string]*installation

// installation holds the programs and libraries of a package since it was last unpacked.
type installation struct {
	Version  string `json:"version"`
	Unpacked int64  `json:"unpacked"`
	Files    []file `json:"files"`
}

func load(h *host.Host) (r record, err error) {
	err = conffile.LoadJSON(h, recordPath, maxList, &r)
	return r, err
}

// updated returns a new record for the listed packages as they are currently installed. For a package without code, such as the
// metapackage postgresql, it also includes the dependencies.
func (r record) updated(db Database, listed []string) (record, error) {
	now := make(record)
	for queue := append([]string(nil), listed...); len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if _, installed := db.Packages[name]; !installed || now[name] != nil || db.Unpacked(name).IsZero() {
			continue
		}
		in, err := db.installation(name, r[name])
		if err != nil {
			return nil, err
		}
		if now[name] = in; len(in.Files) == 0 {
			queue = append(queue, db.Packages[name].Depends...)
		}
	}
	return now, nil
}

// installation returns the state of a package's code files. It reuses earlier, which may be nil, unless dpkg has unpacked the package
// again. A file that already differs when it is first seen gets a reason in Stays, which exempts it from repair.
func (db Database) installation(name string, earlier *installation) (*installation, error) {
	in := &installation{Version: db.Packages[name].Version, Unpacked: db.Unpacked(name).UnixNano()}
	before := make(map[string]file)
	if earlier != nil && earlier.Version == in.Version {
		if earlier.Unpacked == in.Unpacked {
			return earlier, nil
		}
		for _, f := range earlier.Files {
			before[f.Path] = f
		}
	}
	files, err := db.files(name)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		ctime, mode, err := f.stat(db.host)
		if err != nil {
			return nil, err
		}
		was, known := before[f.Path]
		untouched := known && was.Ctime == ctime
		switch {
		// Reinstalling did not touch the file, so keep its state. A missing file is examined again unless it is exempt from repair.
		case untouched && (ctime != missing || was.Stays != ""):
			f = was
		case !isCode(f.Path, mode):
			continue
		case ctime != missing && ctime < in.Unpacked:
			f.Ctime = ctime // dpkg has just written it, so a new machine hashes nothing.
		default:
			if _, err := f.recheck(db.host); err != nil {
				return nil, err
			}
			if f.Differs {
				f.Stays = foundChanged
			}
		}
		// Reinstalling the package has restored the file, which counts as a repair.
		if was.Differs && !f.Differs {
			was.Repairs++
		}
		f.Repairs = was.Repairs
		in.Files = append(in.Files, f)
	}
	return in, nil
}

// recheckAll rechecks every file whose ctime has changed. If such a file differs, why becomes the reason to leave it unrepaired, unless
// it already has a reason.
func (r record) recheckAll(h *host.Host, why keepReason) error {
	for _, in := range r {
		for i := range in.Files {
			f := &in.Files[i]
			touched, err := f.recheck(h)
			if err != nil {
				return err
			}
			if touched && f.Differs && f.Stays == "" {
				f.Stays = why
			}
		}
	}
	return nil
}

// Accepting calls run, which executes one of the manifest's commands, and marks the command's changes to packaged files as intended, so
// that they are not repaired.
func Accepting(h *host.Host, run func() error) error {
	r, err := load(h)
	// Record earlier changes first, so that they are not attributed to the command.
	if err == nil {
		err = r.recheckAll(h, "")
	}
	if err != nil {
		return err
	}
	failure := run()
	if err := errors.Join(r.recheckAll(h, byCommand), conffile.SaveJSON(h, recordPath, r)); failure == nil {
		return err
	}
	return failure
}
