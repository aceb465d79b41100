package pkg

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	archivesDir = "/var/cache/apt/archives"
	emptyMD5    = "d41d8cd98f00b204e9800998ecf8427e"
	// maxEmptied bounds the configuration files that are tested for lost content.
	maxEmptied = 1 << 20
)

// repair completes an interrupted dpkg transaction. If the transaction ran without fsync and began in an earlier boot, repair assumes a
// power cut and reinstalls all of its packages, because the files that their scripts wrote cannot be verified.
func (a *apt) repair(ctx context.Context) error {
	var note unsyncedNote
	if err := conffile.LoadJSON(a.host, unsyncedPath, maxNote, &note); err != nil {
		return err
	}
	powerCut := conffile.Exists(a.host, unsyncedPath) && (note.Boot == "" || note.Boot != bootID(a.host))
	if powerCut {
		if err := a.rollBack(ctx, &note.journal); err != nil {
			return err
		}
	}
	// apt-get refuses to run until dpkg has done this.
	configureErr := a.run(ctx, "complete the interrupted package transaction",
		host.Command{Path: "dpkg", Args: []string{"--force-confdef", "--force-confold", "--configure", "-a"}, Timeout: a.limits.configure})
	toReinstall, err := a.damaged(ctx, &note, powerCut)
	if err != nil {
		return errors.Join(configureErr, err)
	}
	// dpkg's failure matters only if no reinstallation follows that could fix it.
	if len(toReinstall) == 0 {
		err = configureErr
	} else {
		err = a.reinstall(ctx, toReinstall)
	}
	if err != nil {
		return err
	}
	return a.endUnsynced()
}

// damaged returns the packages to reinstall: the packages that dpkg did not finish unpacking and, after a power cut, every package that
// the transaction unpacked. A package with an apt hold keeps its version, unless the pool's package lock sets the versions.
func (a *apt) damaged(ctx context.Context, note *unsyncedNote, powerCut bool) ([]target, error) {
	answer, err := a.commandOutput(ctx, "list the packages", "dpkg-query", "--show", "--showformat",
		`${Package}\t${binary:Package}\t${Version}\t${db:Status-Want}\t${db:Status-Status}\t${Conffiles}\r`)
	if err != nil {
		return nil, err
	}
	var toReinstall []target
	for record := range strings.SplitSeq(answer, "\r") {
		f := strings.SplitN(record, "\t", 6)
		if len(f) < 6 {
			continue
		}
		name, qualified, version, selection, state, conffiles := f[0], f[1], f[2], f[3], f[4], f[5]
		present := state != "not-installed" && state != "config-files"
		mayBeDamaged := powerCut && present && note.Had[name] != version
		// note.Had has the versions from before the transaction. Older agents did not record it, so then file times decide.
		unpacked := mayBeDamaged && (note.Had != nil || a.unpackedSince(qualified, note.Began))
		if unpacked {
			if err := a.removeEmptied(conffiles); err != nil {
				return nil, err
			}
		}
		// A version that cannot be configured must not keep the machine from returning to the locked one.
		superseded := a.lock.replaces(name, version) && (state == "unpacked" || state == "half-configured")
		// An empty version leaves the choice to apt, or to the lock.
		if selection != "hold" || a.lock != nil {
			version = ""
		}
		if unpacked || superseded || state == "half-installed" {
			toReinstall = append(toReinstall, target{name: qualified, version: version})
		}
	}
	return toReinstall, nil
}

// removeEmptied removes the configuration files, given as lines of path and MD5, that lost their content. dpkg reinstalls missing ones
// (--force-confmiss) but keeps modified ones.
func (a *apt) removeEmptied(conffiles string) error {
	for line := range strings.Lines(conffiles) {
		path, sum, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || sum == emptyMD5 {
			continue
		}
		// Keep the file unless it is known to be empty or all zeros.
		if content, err := conffile.Read(a.host, path, maxEmptied); err != nil || len(bytes.Trim(content, "\x00")) > 0 {
			continue
		}
		if err := conffile.Remove(a.host, path); err != nil {
			return err
		}
	}
	return nil
}

// reinstall reinstalls packages. If that fails, it downloads them again, since the cached archives may be damaged or the lists old.
func (a *apt) reinstall(ctx context.Context, targets []target) error {
	if err := a.updateIfStale(ctx); err != nil {
		return err
	}
	c := &change{install: targets}
	options := slices.Concat(synced, []string{"--reinstall", "--fix-broken", "--allow-change-held-packages", "-o", "Dpkg::Options::=--force-confmiss"})
	if err := a.runAptGet(ctx, c, options...); err == nil {
		return nil
	}
	for _, t := range targets {
		name, _, _ := strings.Cut(t.name, ":")
		if err := a.removeAll(archivesDir, name+"_*.deb"); err != nil {
			return err
		}
	}
	if err := a.update(ctx); err != nil {
		return err
	}
	return a.runAptGet(ctx, c, options...)
}

// removeAll removes the files of a directory that match a pattern.
func (a *apt) removeAll(dir, pattern string) error {
	files, err := conffile.List(a.host, dir, pattern)
	for _, file := range files {
		err = errors.Join(err, conffile.Remove(a.host, dir+"/"+file))
	}
	return err
}
