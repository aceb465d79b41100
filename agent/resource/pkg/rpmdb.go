package pkg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	rpmversion "github.com/knqyf263/go-rpm-version"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// rpmCopy caches the list of installed packages. Its first line is the cache key.
	rpmCopy    = conffile.StateDir + "/rpm-packages"
	maxRPMCopy = 16 << 20
)

// rpm's database directories, and the files of its sqlite, ndb and Berkeley DB formats.
var (
	rpmDirs  = []string{"/usr/lib/sysimage/rpm", "/var/lib/rpm"}
	rpmFiles = []string{"rpmdb.sqlite", "rpmdb.sqlite-wal", "Packages.db", "Packages"}
)

// rpmDB caches the parsed output of rpm.
type rpmDB struct {
	key  string
	last *installed
}

// packages returns the installed packages. It runs rpm only if the database has changed, and caches the output across restarts.
func (d *dnf) packages(ctx context.Context) (*installed, error) {
	key, err := d.key()
	if err != nil {
		return nil, err
	}
	if d.db.last != nil && d.db.key == key {
		return d.db.last, nil
	}
	if key == "" {
		return parseRPM(nil), nil // nothing was ever installed
	}
	content, err := conffile.ReadOptional(d.host, rpmCopy, maxRPMCopy)
	if err != nil {
		return nil, err
	}
	first, rest, _ := bytes.Cut(content, []byte("\n"))
	if string(first) != key {
		if rest, err = d.queryRPM(ctx); err != nil {
			return nil, err
		}
		// The query may have changed the database files through an sqlite checkpoint.
		if key, err = d.key(); err != nil {
			return nil, err
		}
		content = append([]byte(key+"\n"), rest...)
		if err := conffile.Apply(d.host, &conffile.File{Path: rpmCopy, Content: content, Mode: 0o600}); err != nil {
			return nil, err
		}
	}
	d.db = rpmDB{key, parseRPM(rest)}
	return d.db.last, nil
}

// queryRPM lists the packages. The output is too long for a host.Result, so it goes through a file.
func (d *dnf) queryRPM(ctx context.Context) ([]byte, error) {
	const raw = conffile.StateDir + "/rpm-query"
	if err := d.host.MkdirAll(conffile.StateDir, 0o700); err != nil {
		return nil, err
	}
	path := raw
	if root := d.rootArgs(""); root != nil {
		path = root[0] + raw
	}
	script := `out=$1; shift; exec rpm "$@" >"$out"`
	args := append([]string{"-c", script, "sh", path}, d.rootArgs("--root=")...)
	args = append(args, "-qa", "--qf", `%{NAME}\t%{EPOCHNUM}:%{VERSION}-%{RELEASE}\t[%{PROVIDENAME} ]\n`)
	r, err := d.host.Commands.Run(ctx, host.Command{Path: "sh", Args: args})
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot ask rpm for the packages: %w", err)
	}
	if r.Exit != 0 {
		return nil, errs.New(errs.Internal, "cannot ask rpm for the packages: exit %d: %s", r.Exit, command.Tail(r))
	}
	content, err := conffile.Read(d.host, raw, maxRPMCopy)
	if err != nil {
		return nil, err
	}
	return content, conffile.Remove(d.host, raw)
}

// key returns a cache key that changes with rpm's database files. It is empty if there is no database.
func (d *dnf) key() (string, error) {
	var b strings.Builder
	for _, name := range rpmDirs {
		dir, _, err := conffile.Parent(d.host, name+"/x", false)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", err
		}
		for _, file := range rpmFiles {
			info, err := dir.Stat(file)
			if err != nil || info.Size() == 0 {
				continue
			}
			if st, ok := info.Sys().(*syscall.Stat_t); ok {
				fmt.Fprintf(&b, "%d %d %d.%09d;", st.Ino, st.Size, info.ModTime().Unix(), info.ModTime().Nanosecond())
			}
		}
		if err := dir.Close(); err != nil {
			return "", err
		}
	}
	return b.String(), nil
}

// parseRPM reads lines of name, epoch:version-release, and provided names.
func parseRPM(content []byte) *installed {
	in := &installed{versions: make(map[string]string), provided: make(map[string]bool)}
	for line := range strings.Lines(string(content)) {
		f := strings.SplitN(strings.TrimRight(line, "\n"), "\t", 3)
		// rpm lists imported signing keys as packages named gpg-pubkey.
		if len(f) != 3 || f[0] == "" || f[0] == "gpg-pubkey" {
			continue
		}
		version := strings.TrimPrefix(f[1], "0:")
		// Some packages, such as kernels, are installed in several versions. Use the highest.
		if old, twice := in.versions[f[0]]; !twice || compareRPM(version, old) > 0 {
			in.versions[f[0]] = version
		}
		for name := range strings.FieldsSeq(f[2]) {
			// Skip provided files, libraries and modules.
			if !strings.ContainsAny(name, "/()") {
				in.provided[name] = true
			}
		}
	}
	return in
}

// compareRPM orders versions of the form [epoch:]version-release.
func compareRPM(a, b string) int { return rpmversion.NewVersion(a).Compare(rpmversion.NewVersion(b)) }
