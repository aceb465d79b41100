package pkg

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

// This file recovers from a dpkg transaction that an older agent (feature level 5 or lower) left unfinished. Such agents could run dpkg
// without any fsync, so a power cut may have corrupted its database.

const (
	infoDir         = "/var/lib/dpkg/info"
	triggersDir     = "/var/lib/dpkg/triggers"
	alternativesDir = "/var/lib/dpkg/alternatives"
	// The marker file manDBSaved exists if an older agent removed manDBFlag, without which man-db does not index manual pages.
	manDBSaved = conffile.StateDir + "/man-db-put-off"
	manDBFlag  = "/var/lib/man-db/auto-update"
)

// journal is the record of a transaction that an older agent wrote to unsyncedPath.
type journal struct {
	Began time.Time `json:"began,omitzero"`
	// Targets are the requested packages, and Packages those with their dependencies.
	Targets  []string `json:"targets,omitempty"`
	Packages []string `json:"packages,omitempty"`
	// Before is a copy of dpkg's database, status file first. It is set if dpkg ran without syncing its database.
	Before []converge.SavedFile `json:"before,omitempty"`
}

// restoreManIndex turns man-db's indexing back on if an older agent left it off.
func (a *apt) restoreManIndex() error {
	if !conffile.Exists(a.host, manDBSaved) {
		return nil
	}
	if err := conffile.Apply(a.host, &conffile.File{Path: manDBFlag}); err != nil {
		return err
	}
	return conffile.Remove(a.host, manDBSaved)
}

// unpackedSince reports whether dpkg has written a package's list of files since the journal began.
func (a *apt) unpackedSince(name string, began time.Time) bool {
	st, err := conffile.Stat(a.host, infoDir+"/"+name+".list")
	// Allow for file times, which lag the clock by a tick.
	return err == nil && !began.IsZero() && linux.Ctime(&st).After(began.Add(-time.Second))
}

// rollBack restores the journal's copy of dpkg's database, unless someone has used the database since, and installs the targets.
func (a *apt) rollBack(ctx context.Context, j *journal) error {
	if len(j.Before) == 0 || a.usedSince(j) {
		return nil
	}
	err := errors.Join(a.removeAll(updatesPath, "*"), a.removeAll(triggersDir, "*"))
	for _, name := range j.Packages {
		// Not NAME.*, which would match the files of a package whose name begins with this one and a dot.
		for _, kind := range []string{"list", "md5sums", "conffiles", "triggers", "preinst", "postinst", "prerm", "postrm"} {
			err = errors.Join(err, a.removeAll(infoDir, name+"."+kind), a.removeAll(infoDir, name+":*."+kind))
		}
	}
	alternatives, listErr := conffile.List(a.host, alternativesDir, "*")
	for _, name := range alternatives {
		if !a.intact(alternativesDir + "/" + name) {
			err = errors.Join(err, conffile.Remove(a.host, alternativesDir+"/"+name))
		}
	}
	for _, saved := range j.Before {
		// Intact diversions, overrides and alternatives stay, because they match what maintainer scripts did on disk.
		if saved.Path == statusPath || !a.intact(saved.Path) {
			err = errors.Join(err, conffile.Restore(a.host, saved))
		}
	}
	if err := errors.Join(err, listErr); err != nil {
		return err
	}
	var targets []target
	for _, name := range j.Targets {
		targets = append(targets, target{name: name})
	}
	return a.reinstall(ctx, targets)
}

// usedSince reports whether an intact status file shows that a package outside the transaction was installed, upgraded or held.
func (a *apt) usedSince(j *journal) bool {
	before, err := parseStatus(bytes.NewReader(j.Before[0].Content))
	now, readErr := a.status.read()
	if err != nil || readErr != nil || !a.intact(statusPath) {
		return false
	}
	for name, version := range now.versions {
		if !slices.Contains(j.Packages, name) && (version != before.versions[name] || now.held[name] != before.held[name]) {
			return true
		}
	}
	return false
}

// intact reports whether a text file looks complete. A power cut leaves files empty, truncated or filled with zeros.
func (a *apt) intact(name string) bool {
	content, err := conffile.Read(a.host, name, maxNote)
	return err == nil && bytes.HasSuffix(content, []byte("\n")) && bytes.IndexByte(content, 0) < 0
}
