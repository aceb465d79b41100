package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/aptsources"
)

const (
	// trialDir is the scratch directory for testing sources. apt's unprivileged user must be able to enter it.
	trialDir     = "/var/lib/apt/provisionr"
	trialDirDnf  = "/var/cache/dnf/provisionr"
	aptList      = "/etc/apt/sources.list"
	trialTimeout = 5 * time.Minute
)

type file = conffile.File

// installReadable writes the source and key files of the pool's repositories, and deletes obsolete files. One bad source can break the
// package manager, so it first tests each repository in a scratch directory, and then all sources together. A repository that fails its
// test keeps its current files, and is named in the error.
func (r *sources) installReadable(ctx context.Context) error {
	var failed []error
	var files []file
	refused := make(map[string]bool)
	for _, w := range r.wanted {
		err := w.err
		// A pool with a package lock installs from the servers, and its repositories may be gone, so they are not tested.
		if err == nil && !r.locked {
			err = r.testRepository(ctx, w)
		}
		if err == nil {
			files = append(files, w.files()...)
			continue
		}
		if w.overlappingSource != "" {
			err = fmt.Errorf("%w; %s reads the archive too", err, w.overlappingSource)
		}
		refused[w.repo.Name] = true
		failed = append(failed, fmt.Errorf("repository %s stays as it was: %w", w.repo.Name, err))
	}
	for _, f := range r.files {
		if f.Absent && !refused[r.owner(f.Path)] {
			files = append(files, f)
		}
	}
	if err := r.checkCompatible(ctx, files); err != nil {
		return errors.Join(append(failed, err)...)
	}
	// Order the writes so that every source has its key, and an old source is removed before its replacement appears.
	slices.SortStableFunc(files, func(a, b file) int { return r.writeOrder(a) - r.writeOrder(b) })
	return errors.Join(append(failed, conffile.NewSet(r.host, "repository", files...).Apply(nil))...)
}

func (r *sources) writeOrder(f file) int {
	switch isKey := path.Dir(f.Path) == r.layout.keys; {
	case isKey && !f.Absent:
		return 0
	case isKey:
		return 3
	case f.Absent:
		return 1
	}
	return 2
}

// owner returns the name of the repository that a file of ours belongs to.
func (r *sources) owner(name string) string {
	base := strings.TrimSuffix(path.Base(name), path.Ext(name))
	if path.Dir(name) == r.layout.keys {
		return strings.TrimPrefix(base, keyPrefix)
	}
	return base
}

// testRepository tests a repository in isolation with its own key. One already in use is skipped, so that other changes need no network.
func (r *sources) testRepository(ctx context.Context, w *wantedRepo) (err error) {
	if installed, err := r.isInstalled(w); err != nil || installed {
		return err
	}
	dir := trialDir
	if r.layout == dnfLayout {
		dir = trialDirDnf
	}
	defer func() { err = errors.Join(err, conffile.RemoveAll(r.host, dir)) }()
	key, source := w.key, w.source
	key.Path, source.Path = dir+"/"+path.Base(key.Path), dir+"/"+path.Base(source.Path)
	if err := errors.Join(conffile.RemoveAll(r.host, dir), conffile.Apply(r.host, &key)); err != nil {
		return err
	}
	if r.layout == dnfLayout {
		return r.tryDnf(ctx, w, source, key.Path)
	}
	source.Content = []byte(header + stanza(w.repo.Uris, w.repo.Suites, w.repo.Components, " "+key.Path))
	if err := conffile.Apply(r.host, &source); err != nil {
		return err
	}
	return packager.TryAlone(ctx, r.host, source.Path, dir+"/lists", trialTimeout)
}

// tryDnf tests a repository with signed metadata, and without only if it has no signature. An invalid signature is an error.
func (r *sources) tryDnf(ctx context.Context, w *wantedRepo, source file, key string) error {
	for _, signed := range []bool{true, false} {
		source.Content, w.source.Content = renderDnf(w.repo, key, signed), renderDnf(w.repo, w.key.Path, signed)
		if err := conffile.Apply(r.host, &source); err != nil {
			return err
		}
		err := packager.TryDnf(ctx, r.host, w.repo.Name, path.Dir(source.Path), trialTimeout)
		if !signed || !packager.Unsigned(err) {
			return err
		}
	}
	return nil
}

// isInstalled reports whether the repository's key is installed and the current sources cover all of it.
func (r *sources) isInstalled(w *wantedRepo) (bool, error) {
	if key, err := conffile.ReadOptional(r.host, w.key.Path, maxKey); err != nil || !bytes.Equal(key, w.key.Content) {
		return false, err
	}
	source, err := conffile.ReadOptional(r.host, w.source.Path, maxFile)
	// Comparing the file is enough, except for an existing apt source that differs. That may only mean that components have moved
	// between it and the machine's other sources, which is checked below.
	if err != nil || len(source) == 0 || bytes.Equal(source, w.source.Content) || r.layout == dnfLayout {
		return err == nil && bytes.Equal(source, w.source.Content), err
	}
	others, err := r.foreignSources()
	if err != nil {
		return false, err
	}
	allSources := append(others, aptsources.Parse(w.source.Path, string(source))...)
	for _, uri := range w.repo.Uris {
		for _, suite := range w.repo.Suites {
			p := part{uri: uri, suite: suite}
			if !covered(&p, allSources) || len(uncoveredComponents(w.repo, &p, allSources)) > 0 {
				return false, nil
			}
		}
	}
	return true, nil
}

// checkCompatible calls testTogether, and adds the sources that share an archive to its error.
func (r *sources) checkCompatible(ctx context.Context, files []file) error {
	err := testTogether(ctx, r.host, r.layout, files)
	if err == nil {
		return nil
	}
	var beside []string
	for _, w := range r.wanted {
		if w.overlappingSource != "" {
			beside = append(beside, fmt.Sprintf("%s reads an archive of %s", w.source.Path, w.overlappingSource))
		}
	}
	return errs.New(errs.KindOf(err), "the repositories stay as they were: %w; %s", err, strings.Join(beside, ", ")).WithHint("%s", errs.HintOf(err))
}

// testTogether tests whether apt would accept its sources with the files in place. If two conflict, apt reads none.
func testTogether(ctx context.Context, h *host.Host, l layout, files []file) (err error) {
	if l == dnfLayout || len(files) == 0 {
		return nil
	}
	defer func() { err = errors.Join(err, conffile.RemoveAll(h, trialDir)) }()
	if err := conffile.RemoveAll(h, trialDir); err != nil {
		return err
	}
	names, err := conffile.List(h, l.sources, "*")
	if err != nil {
		return err
	}
	// Build the future directory of sources in trialDir: links to the files that stay, then copies of the new files.
	for _, name := range names {
		there := l.sources + "/" + name
		if !slices.ContainsFunc(files, func(f file) bool { return f.Path == there }) {
			if err := conffile.ApplyLink(h, trialDir+"/"+name, there, nil); err != nil {
				return err
			}
		}
	}
	list := aptList
	for _, f := range files {
		switch {
		case f.Absent:
			continue
		case f.Path == aptList:
			// Without an extension, apt does not also read it as part of the directory.
			f.Path = trialDir + "/list"
			list = f.Path
		case path.Dir(f.Path) == l.sources:
			f.Path = trialDir + "/" + path.Base(f.Path)
		default:
			continue
		}
		if err := conffile.Apply(h, &f); err != nil {
			return err
		}
	}
	return packager.TryTogether(ctx, h, list, trialDir)
}
