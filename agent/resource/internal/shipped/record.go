package shipped

import (
	"errors"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const recordPath = conffile.StateDir + "/package-files.json"

// record holds the watched packages by name.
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

// follow returns the record for the listed packages as they are installed now. A package without code, such as postgresql, stands for
// its dependencies.
func (r record) follow(db Database, listed []string) (record, error) {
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

// installation returns the earlier one, which may be nil, unless the package has been unpacked since.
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
		switch {
		case known && was.Ctime == ctime && ctime != missing, known && was.Ctime == ctime && was.Stays != "":
			f = was
		case !isCode(f.Path, mode):
			continue
		case ctime != missing && ctime < in.Unpacked:
			f.Ctime = ctime // dpkg has just written it, so a new machine hashes nothing.
		default:
			if _, err := f.look(db.host); err != nil {
				return nil, err
			}
			if f.Differs {
				f.Stays = foundChanged
			}
		}
		if was.Differs && !f.Differs {
			was.Repairs++
		}
		f.Repairs = was.Repairs
		in.Files = append(in.Files, f)
	}
	return in, nil
}

// lookAtAll compares all files that have been touched, and gives a reason to those that differ and have none.
func (r record) lookAtAll(h *host.Host, why reason) error {
	for _, in := range r {
		for i := range in.Files {
			f := &in.Files[i]
			touched, err := f.look(h)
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

// Accepting runs one of the manifest's commands. What that does to the files of packages is intended, and stays.
func Accepting(h *host.Host, run func() error) error {
	r, err := load(h)
	if err == nil {
		err = r.lookAtAll(h, "")
	}
	if err != nil {
		return err
	}
	failure := run()
	if err := errors.Join(r.lookAtAll(h, byCommand), conffile.SaveJSON(h, recordPath, r)); failure == nil {
		return err
	}
	return failure
}
